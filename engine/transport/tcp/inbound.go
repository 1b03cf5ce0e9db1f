package tcp

import (
	"errors"
	"fmt"
	"net"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// inbound is an accepted connection. It carries one lane (traffic class) from one peer. Its reader goroutine owns it.
type inbound struct {
	t     *Transport
	nc    net.Conn
	route route
	slab  slab
	dec   decoder

	slabBytes atomic.Int64  // the size of the slab's buffers during the current read
	stopped   atomic.Bool   // set when the connection is replaced; stops delivery
	done      chan struct{} // closed when the reader has delivered its last frame
}

// route identifies one traffic class from one peer. Each route has at most one active connection.
type route struct {
	from ids.NodeID
	lane transport.Lane
}

// serve is the reader goroutine of an accepted connection.
func (t *Transport) serve(nc net.Conn) {
	defer t.count.inbound.Add(-1)
	defer t.closeConn(nc)
	pprof.SetGoroutineLabels(pprof.WithLabels(t.ctx, pprof.Labels("dyno", "transport reader")))
	tune(nc, t.cfg.KeepAlive, t.cfg.WriteTimeout)
	_ = nc.SetDeadline(time.Now().Add(t.cfg.HandshakeTimeout))
	h, err := readHello(nc)
	if err == nil {
		err = t.cfg.check(h)
	}
	if err != nil {
		t.refuse(nc, h, err)
		return
	}
	frameMax := t.cfg.frameMax(h.lane)
	in := &inbound{t: t, nc: nc, route: route{h.from, h.lane}, slab: newSlab(frameMax), done: make(chan struct{})}
	t.replace(in)
	defer t.leave(in)
	_ = nc.SetDeadline(time.Now().Add(t.cfg.HandshakeTimeout))
	ok := answer{version: version, code: codeOK, node: t.cfg.Node, frameMax: uint32(min(frameMax, frameBytesMaxMax))}
	if _, err := nc.Write(ok.append(nil)); err != nil {
		return
	}
	_ = nc.SetDeadline(time.Time{})
	t.count.accepted.Add(1)
	t.heardFrom(h.from)
	in.ended(in.read())
}

// ended handles the end of a connection. It calls Observer.Down if the peer closed the connection for control traffic.
// A live peer closes that connection only if this node has stopped reading for the peer's WriteTimeout. The next
// control connection waits for this reader to exit, so Down is never reported after a message from the restarted peer.
func (in *inbound) ended(err error) {
	t := in.t
	switch {
	case t.ctx.Err() != nil:
	case err != nil:
		t.count.brokenFrame(err)
		t.logs.warn("closing peer connection", err, "node", t.cfg.Node, "peer", in.route.from, "lane", in.route.lane)
	case in.route.lane == transport.Control && !in.stopped.Load():
		if o, ok := t.handler.(transport.Observer); ok {
			o.Down(in.route.from)
		}
	}
}

// refuse counts and logs a rejected handshake, and sends the refusal if the peer speaks this protocol.
func (t *Transport) refuse(nc net.Conn, h hello, err error) {
	if t.ctx.Err() != nil {
		return
	}
	t.count.refuse(err)
	if errors.Is(err, errClosedEarly) {
		return // the peer only checked whether the port is open
	}
	t.logs.warn("peer connection refused", err, "node", t.cfg.Node, "from", nc.RemoteAddr(), "peer", h.from)
	if c := codeOf(err); c != codeOK {
		a := answer{version: version, code: c, node: t.cfg.Node, frameMax: uint32(t.cfg.FrameBytesMax)}
		_, _ = nc.Write(a.append(nil))
	}
}

// replace makes the given connection the active connection for its peer and traffic class, and waits for the previous
// connection's reader to exit. That reader may itself be waiting for its predecessor, so the done channels are closed
// in order.
func (t *Transport) replace(in *inbound) {
	t.mu.Lock()
	old := t.inbounds[in.route]
	t.inbounds[in.route] = in
	t.mu.Unlock()
	if old != nil {
		old.stopped.Store(true)
		t.count.replaced.Add(1)
		closeNow(old.nc)
		<-old.done
	}
}

func (t *Transport) leave(in *inbound) {
	t.mu.Lock()
	if t.inbounds[in.route] == in {
		delete(t.inbounds, in.route)
	}
	t.mu.Unlock()
	close(in.done)
}

// read delivers frames until the connection ends. It returns an error only for an invalid frame, not for a closed or
// broken connection.
func (in *inbound) read() error {
	for {
		if ok, err := in.deliver(); !ok {
			return err
		}
		space := in.slab.space()
		if size := int64(len(in.slab.buf) + len(in.slab.big)); size != in.slabBytes.Load() {
			in.slabBytes.Store(size)
		}
		n, err := in.nc.Read(space)
		if n > 0 {
			in.slab.filled(n)
			in.t.count.reads.Add(1)
			in.t.count.receivedBytes.Add(uint64(n))
			continue
		}
		if err != nil {
			return nil
		}
	}
}

// deliver passes the complete frames in the read buffer to the handler. The result ok is false if the reader must stop.
func (in *inbound) deliver() (ok bool, err error) {
	for !in.stopped.Load() && in.t.ctx.Err() == nil {
		f, err := in.slab.frame()
		if err != nil || f == nil {
			return err == nil, err
		}
		if err := in.dec.decode(f); err != nil {
			return false, fmt.Errorf("frame of %d bytes: %w", len(f), err)
		}
		if in.dec.aliasesFrame {
			in.slab.keep()
		}
		in.t.count.receivedFrames.Add(1)
		in.t.count.receivedMessages.Add(uint64(len(in.dec.batch)))
		in.t.handler.Receive(in.route.from, in.dec.batch)
		in.dec.release()
	}
	return false, nil
}
