package tcp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/pprof"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/dialtarget"
	"dyno/engine/internal/socket"
	"dyno/engine/transport"
)

// outbound is a dialled connection. It carries one lane (traffic class) to one peer. The lane's writer goroutine owns
// it, unless that goroutine has lent it to a sender.
type outbound struct {
	t           *Transport
	nc          net.Conn
	writev      func([][]byte) error // writes several slices to nc at once; nil if nc cannot do that
	tryWriter   socket.TryWriter     // nil if each write to nc may have to wait
	unsent      []byte               // what writeWithoutWaiting has left
	triedAt     time.Time            // when a sender last wrote
	tryErr      error                // why writeWithoutWaiting has failed
	frameMax    int                  // the peer's FrameBytesMax
	connectedAt time.Time
	deadline    time.Time     // the write deadline currently set on the socket
	broken      chan struct{} // closed when the watch goroutine exits
	readErr     error         // set by the watch goroutine before it exits
}

// dial connects to a node and performs the handshake, within HandshakeTimeout. It fails with ErrNoAddress, a handshake
// error or a network error.
func (t *Transport) dial(to ids.NodeID, lane transport.Lane) (*outbound, error) {
	addr, ok := t.cfg.Addr(to)
	if !ok {
		return nil, ErrNoAddress
	}
	deadline := time.Now().Add(t.cfg.HandshakeTimeout)
	ctx, cancel := context.WithDeadline(t.ctx, deadline)
	defer cancel()
	nc, err := t.cfg.Dial(dialtarget.With(ctx, to), addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	if !t.track(nc) {
		return nil, transport.ErrClosed
	}
	tune(nc, t.cfg.KeepAlive, t.cfg.WriteTimeout)
	_ = nc.SetDeadline(deadline)
	frameMax, err := handshake(nc, hello{cluster: t.cfg.ClusterID, from: t.cfg.Node, to: to, lane: lane})
	if err != nil {
		t.closeConn(nc)
		return nil, fmt.Errorf("handshake with %s: %w", addr, err)
	}
	_ = nc.SetDeadline(time.Time{})
	if frameMax == frameBytesMaxMax { // see Config.LargeSnapshots
		frameMax = max(frameMax, t.cfg.frameMax(lane))
	}
	c := &outbound{t: t, nc: nc, frameMax: frameMax, connectedAt: time.Now(), broken: make(chan struct{})}
	if wrapper, ok := nc.(interface{ Unwrap() net.Conn }); ok { // such a wrapper passes writes on unchanged
		nc = wrapper.Unwrap()
	}
	c.tryWriter = socket.NewTryWriter(nc)
	switch nc := nc.(type) {
	case *net.TCPConn:
		c.writev = socket.NewWriter(nc).WriteBuffers
	case interface{ WriteBuffers([][]byte) error }:
		c.writev = nc.WriteBuffers
	}
	t.count.outbound.Add(1)
	go c.watch()
	return c, nil
}

// watch blocks in a read until the peer closes the connection. The peer never sends data on it. Without this read, the
// first messages after a peer's restart would be written to a dead socket and be lost unnoticed.
func (c *outbound) watch() {
	defer close(c.broken)
	pprof.SetGoroutineLabels(pprof.WithLabels(c.t.ctx, pprof.Labels("dyno", "transport watcher")))
	var b [1]byte
	_, c.readErr = c.nc.Read(b[:])
}

// close closes the connection and waits for the watch goroutine to exit.
func (c *outbound) close() {
	c.t.closeConn(c.nc)
	<-c.broken
	c.t.count.outbound.Add(-1)
}

// stalled reports whether a closed connection broke because the peer stopped reading. err is the write error. The
// timeout comes either from the write deadline or from TCP_USER_TIMEOUT. The kernel reports TCP_USER_TIMEOUT only once,
// to either the writer or the watch goroutine, so the errors of both are checked.
func (c *outbound) stalled(err error) bool {
	for _, err := range []error{err, c.readErr} {
		if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
			return true
		}
	}
	return false
}

// connected reports whether the peer still has the connection open.
func (c *outbound) connected() bool {
	select {
	case <-c.broken:
		return false
	default:
		return true
	}
}

// write writes the encoded slices (pieces), about writeBytesMax bytes at a time. If the connection cannot write several
// slices at once, it writes the pieces one by one. There are few pieces in that case, because the encoder copies all
// data into one buffer.
func (c *outbound) write(pieces [][]byte) error {
	for len(pieces) > 0 {
		n, bytes := 1, len(pieces[0])
		for c.writev != nil && n < len(pieces) && bytes < writeBytesMax {
			bytes += len(pieces[n])
			n++
		}
		c.extendDeadline()
		var err error
		if c.writev != nil {
			err = c.writev(pieces[:n])
		} else {
			_, err = c.nc.Write(pieces[0])
		}
		if err != nil {
			return err
		}
		c.t.count.writes.Add(1)
		c.t.count.sentBytes.Add(uint64(bytes))
		pieces = pieces[n:]
	}
	return nil
}

// writeWithoutWaiting is like write, but keeps the bytes that the socket does not accept for writeUnsent.
func (c *outbound) writeWithoutWaiting(pieces [][]byte) error {
	for _, piece := range pieces {
		if len(c.unsent) == 0 {
			c.extendDeadline()
			n, err := c.tryWriter.TryWrite(piece)
			if err != nil {
				return err
			}
			c.t.count.writes.Add(1)
			c.t.count.sentBytes.Add(uint64(n))
			piece = piece[n:]
		}
		c.unsent = append(c.unsent, piece...)
	}
	return nil
}

// writeUnsent finishes what writeWithoutWaiting has begun, or returns the error of that call.
func (c *outbound) writeUnsent() error {
	if c.tryErr != nil || len(c.unsent) == 0 {
		return c.tryErr
	}
	pieces := [][]byte{c.unsent}
	c.unsent = nil
	return c.write(pieces)
}

// extendDeadline keeps the write deadline between 7/8 of WriteTimeout and WriteTimeout from now. Setting a deadline
// updates a timer, so it is not done for every write.
func (c *outbound) extendDeadline() {
	limit := c.t.cfg.WriteTimeout
	now := time.Now()
	if c.deadline.Sub(now) < limit-limit/8 {
		c.deadline = now.Add(limit)
		_ = c.nc.SetWriteDeadline(c.deadline)
	}
}
