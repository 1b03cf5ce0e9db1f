package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/pprof"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// The service has one method, which streams messages from the client. The server sends only headers and the final
// status.
const (
	serviceName = "dyno.Raft"
	method      = "/" + serviceName + "/Stream"
)

var streamDesc = grpc.StreamDesc{
	StreamName: "Stream", ClientStreams: true, ServerStreams: true,
	Handler: func(srv any, stream grpc.ServerStream) error { return srv.(*Transport).serve(stream) },
}

// loggedRefusalsMax bounds the number of nodes whose last handshake error is stored to suppress repeated log lines.
const loggedRefusalsMax = 1024

// slot serializes the inbound streams of one node and lane (traffic class), so that only one stream is read at a time.
// A slot outlives its streams.
type slot struct {
	token   chan struct{} // a lock (capacity 1) that a stream must hold to call Receive
	current *inbound      // the newest stream; guarded by Transport.mu
}

// inbound is one stream from a peer. The stream's gRPC handler only waits, and a separate goroutine, Transport.receive,
// does the reading. This split lets the receiver end the stream, because gRPC unblocks a read only when the handler
// returns.
//
// A newer stream of the same node and lane replaces the old one. No message of the old stream is delivered after the
// first message of the new one:
//
//  1. Transport.install makes the new stream current and closes the old stream's stop channel.
//  2. The old stream's reader checks its stop channel before each Receive, and releases the slot's token only after
//     its last Receive has returned.
//  3. The new stream answers the handshake and starts reading only once it has the token.
//
// So calls of Receive for one node and lane never overlap. When a stream has the token, each older stream has either
// released the token or not acquired it yet. In the second case, the older stream's stop channel was closed when the
// newer stream was installed, so by step 2 the older stream never calls Receive.
type inbound struct {
	hello
	slot *slot
	stop chan struct{} // closed when a newer stream replaces this stream
	done chan struct{} // closed when the reader goroutine exits
	err  error         // why the reader exited; valid after the done channel is closed
}

// serve is the gRPC handler of one inbound stream.
func (t *Transport) serve(stream grpc.ServerStream) error {
	in, err := t.admit(stream.Context())
	if err == nil {
		defer t.wg.Done()
		t.counts.streams.Add(1)
		defer t.counts.streams.Add(-1)
		err = t.read(in, stream)
		t.cfg.Log.Debug("inbound stream closed", "node", t.cfg.Node, "peer", in.from, "lane", in.lane, "err", err)
	}
	trailer, err := refusal(err)
	stream.SetTrailer(trailer)
	return err
}

// admit checks the handshake of a stream and makes it the current stream of its node and traffic class. On success, the
// caller must call t.wg.Done.
func (t *Transport) admit(ctx context.Context) (in *inbound, err error) {
	md, _ := metadata.FromIncomingContext(ctx)
	h, err := readHello(md)
	if err == nil {
		err = h.accept(t.cfg.ClusterID, t.cfg.Node)
	}
	if err == nil {
		in, err = t.install(h)
	}
	t.counts.refused(err)
	if t.isNewRefusal(h.from, err) {
		t.cfg.Log.Warn("peer was refused", "node", t.cfg.Node, "peer", h.from, "lane", h.lane, "err", err)
	}
	return in, err
}

// install makes a stream the current stream of its node and traffic class. It fails with ErrStreamLimit,
// transport.ErrClosed or errNotStarted.
func (t *Transport) install(h hello) (*inbound, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return nil, transport.ErrClosed
	}
	if t.handler == nil {
		return nil, errNotStarted
	}
	key := linkKey{h.from, h.lane}
	p := t.slots[key]
	if p == nil {
		if len(t.slots) >= t.cfg.StreamsMax {
			return nil, fmt.Errorf("%w: the limit is %d streams", ErrStreamLimit, t.cfg.StreamsMax)
		}
		p = &slot{token: make(chan struct{}, 1)}
		t.slots[key] = p
	}
	in := &inbound{hello: h, slot: p, stop: make(chan struct{}), done: make(chan struct{})}
	if p.current != nil {
		close(p.current.stop)
		t.counts.replaced.Add(1)
	}
	p.current = in
	t.wg.Add(1)
	return in, nil
}

// isNewRefusal records the result of a node's handshake. It reports whether err is a refusal of a different kind than
// the node's previous refusal.
func (t *Transport) isNewRefusal(from ids.NodeID, err error) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch err {
	case transport.ErrClosed, errNotStarted: // not caused by the peer
		return false
	case nil:
		delete(t.loggedRefusals, from)
		return false
	}
	kind := kindOf(err)
	if t.loggedRefusals[from] == kind {
		return false
	}
	if len(t.loggedRefusals) >= loggedRefusalsMax {
		clear(t.loggedRefusals)
	}
	t.loggedRefusals[from] = kind
	return true
}

// read waits until older streams of the same node and traffic class have stopped delivering. It then answers the
// handshake, starts the reader goroutine, and waits for the stream to end.
func (t *Transport) read(in *inbound, stream grpc.ServerStream) error {
	defer t.leave(in)
	ctx := stream.Context()
	select {
	case in.slot.token <- struct{}{}:
	case <-in.stop:
		return ErrReplaced
	case <-ctx.Done():
		return ctx.Err()
	case <-t.ctx.Done():
		return transport.ErrClosed
	}
	if err := stream.SendHeader(t.hello(in.from, in.lane).metadata()); err != nil {
		<-in.slot.token
		return err
	}
	t.cfg.Log.Debug("inbound stream opened", "node", t.cfg.Node, "peer", in.from, "lane", in.lane)
	t.heardFrom(in.from)
	t.wg.Go(func() { t.receive(in, stream) })
	select {
	case <-in.done:
		return in.err
	case <-in.stop:
		return ErrReplaced
	case <-t.ctx.Done():
		return transport.ErrClosed
	}
}

// leave unregisters a stream that has ended, unless a newer stream has replaced it.
func (t *Transport) leave(in *inbound) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if in.slot.current == in {
		in.slot.current = nil
	}
}

// receive delivers messages to the handler until the stream ends, and then unlocks the stream's slot. The flow-control
// window provides backpressure: nothing is read while Receive runs, and the peer can send at most WindowBytes more.
func (t *Transport) receive(in *inbound, stream grpc.ServerStream) {
	defer close(in.done)
	defer func() { <-in.slot.token }()
	pprof.SetGoroutineLabels(pprof.WithLabels(t.ctx, pprof.Labels("raft-transport-reader", label(in.from, in.lane))))
	counts := &t.counts.lanes[in.lane]
	var msg incoming
	for {
		if err := stream.RecvMsg(&msg); err != nil {
			in.err = t.recvError(in, msg.err, err)
			t.reportDown(in, msg.err)
			return
		}
		select {
		case <-in.stop:
			return
		case <-t.ctx.Done():
			return
		default:
		}
		t.handler.Receive(in.from, msg.batch)
		counts.received.Add(uint64(len(msg.batch)))
		counts.receivedFrames.Add(1)
		counts.receivedBytes.Add(uint64(msg.bytes))
		clear(msg.batch)
	}
}

// recvError returns the error that ends a stream after RecvMsg failed, or nil for a clean end.
func (t *Transport) recvError(in *inbound, malformed, err error) error {
	switch {
	case malformed != nil:
		t.counts.malformed.Add(1)
		t.cfg.Log.Warn("peer sent a malformed message, stream closed",
			"node", t.cfg.Node, "peer", in.from, "lane", in.lane, "err", malformed)
		return malformed
	case errors.Is(err, io.EOF):
		return nil
	}
	return err
}

// reportDown calls Observer.Down when a peer's stream for control traffic ends. A live peer ends that stream only if
// this node responded too late. The peer's next control stream waits until this stream has finished, so Down is never
// reported after a message from the restarted peer.
func (t *Transport) reportDown(in *inbound, malformed error) {
	if in.lane != transport.Control || malformed != nil {
		return
	}
	select {
	case <-in.stop: // a newer stream has replaced this stream
	case <-t.ctx.Done():
	default:
		if o, ok := t.handler.(transport.Observer); ok {
			o.Down(in.from)
		}
	}
}

// hello returns this node's handshake message for a stream with another node.
func (t *Transport) hello(to ids.NodeID, lane transport.Lane) hello {
	return hello{cluster: t.cfg.ClusterID, from: t.cfg.Node, to: to, lane: lane}
}
