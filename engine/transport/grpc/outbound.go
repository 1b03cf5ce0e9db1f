package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/pprof"
	"strconv"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"dyno/engine/ids"
	"dyno/engine/internal/dialtarget"
	"dyno/engine/transport"
)

// outbound is one open stream to a peer, on its own connection. Only the link's writer goroutine opens it, sends on it
// and closes it.
//
// This package dials the connection itself and hands it to gRPC exactly once. So every attempt calls Config.Addr, fails
// with the dialler's own error, and uses the link's backoff instead of gRPC's.
type outbound struct {
	raw    net.Conn
	client *grpc.ClientConn
	stream grpc.ClientStream
	cancel context.CancelFunc
	since  time.Time
	msg    outgoing
	gone   chan struct{} // outbound.watch closes it when the stream has ended
	err    error         // why the stream ended; valid after the gone channel is closed
}

// open dials a node and performs the handshake. It blocks for at most DialTimeout. It fails with ErrNoAddress,
// ErrUnreachable or a handshake error.
func (t *Transport) open(to ids.NodeID, lane transport.Lane) (*outbound, error) {
	addr, ok := t.cfg.Addr(to)
	if !ok {
		return nil, ErrNoAddress
	}
	ctx, done := context.WithTimeout(t.ctx, t.cfg.DialTimeout)
	defer done()
	raw, err := t.cfg.Dial(dialtarget.With(ctx, to), addr)
	if err != nil {
		return nil, fmt.Errorf("%w: dial %s: %w", ErrUnreachable, addr, err)
	}
	o := &outbound{raw: raw, gone: make(chan struct{})}
	o.msg.packer.pool = &t.scratch
	if o.client, err = t.client(raw); err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %s: %w", ErrUnreachable, addr, err), raw.Close())
	}
	var life context.Context
	life, o.cancel = context.WithCancel(t.ctx)
	stop := context.AfterFunc(ctx, o.cancel) // the deadline applies only to the handshake
	if err = o.handshake(life, t.hello(to, lane), t.codecName()); err == nil && !stop() {
		err = ctx.Err()
	}
	if err != nil {
		stop()
		close(o.gone)
		o.close()
		return nil, fmt.Errorf("node %d at %s: %w", to, addr, handshakeError(ctx, err))
	}
	o.since = time.Now()
	go o.watch(to, lane)
	return o, nil
}

// handshakeError returns the error unchanged if the peer refused the stream, and wraps other errors in ErrUnreachable.
// If ctx has expired, it reports the timeout instead of the error that the timeout caused.
func handshakeError(ctx context.Context, err error) error {
	for _, typed := range []error{ErrForeignCluster, ErrWrongNode, ErrVersion, ErrOtherTransport, ErrStreamLimit} {
		if errors.Is(err, typed) {
			return err
		}
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%w: handshake: %w", ErrUnreachable, context.Cause(ctx))
	}
	return fmt.Errorf("%w: handshake: %w", ErrUnreachable, err)
}

// client creates a gRPC client on an established connection.
func (t *Transport) client(raw net.Conn) (*grpc.ClientConn, error) {
	once := make(chan net.Conn, 1) // holds the connection until gRPC takes it
	once <- raw
	return grpc.NewClient("passthrough:///peer",
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			select {
			case c := <-once:
				return c, nil
			default:
				return nil, errors.New("connection has already been used; gRPC must not redial")
			}
		}),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(),
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0),
		grpc.WithMaxHeaderListSize(headersBytesMax),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           grpcbackoff.DefaultConfig, // without a backoff, gRPC redials in a loop until Close
			MinConnectTimeout: 2 * t.cfg.DialTimeout,     // never fires, because Transport.open has a shorter deadline
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: t.cfg.PingEvery, Timeout: t.cfg.PingTimeout}),
	)
}

// handshake opens the stream and waits for the server's answer. No message is sent before the answer arrives. If the
// server refuses the stream, the messages are therefore still in the queue.
func (o *outbound) handshake(ctx context.Context, h hello, codec string) error {
	var err error
	ctx = metadata.NewOutgoingContext(ctx, h.metadata())
	o.stream, err = o.client.NewStream(ctx, &streamDesc, method, grpc.CallContentSubtype(codec))
	if err != nil {
		return err
	}
	header, err := o.stream.Header()
	if err == nil && len(header[keyVersion]) == 0 {
		// The peer refused the stream or is not a dyno node. The gRPC status has the reason.
		if err = o.stream.RecvMsg(&incoming{}); err == nil {
			err = fmt.Errorf("%w: the response has no handshake headers", ErrVersion)
		}
		return readRefusal(o.stream.Trailer(), err)
	}
	if err != nil {
		return err
	}
	got, err := readHello(header)
	if err != nil {
		return err
	}
	return h.checkAnswer(got)
}

// watch runs on its own goroutine and waits for the stream to end. The server sends no messages on the stream, so the
// read blocks until then. The close method also makes the goroutine exit.
func (o *outbound) watch(to ids.NodeID, lane transport.Lane) {
	defer close(o.gone)
	pprof.SetGoroutineLabels(pprof.WithLabels(o.stream.Context(),
		pprof.Labels("raft-transport-watch", label(to, lane))))
	err := o.stream.RecvMsg(&incoming{})
	if err == nil {
		err = fmt.Errorf("%w: server sent a message", ErrMalformed)
	}
	o.err = fmt.Errorf("%w: %w", ErrStreamLost, readRefusal(o.stream.Trailer(), err))
}

// send passes a batch to gRPC as one message and returns the message's size. If the peer is not reading, send blocks
// until the stream ends. It does not retain batch.
func (o *outbound) send(batch []transport.Envelope) (bytes int, err error) {
	o.msg.batch = batch
	err = o.stream.SendMsg(&o.msg)
	o.msg.batch = nil
	return o.msg.bytes, err
}

// reasonWait is how long the writer waits for the stream's final status after a failed send.
const reasonWait = 100 * time.Millisecond

// reason returns why the stream ended, or ErrStreamLost if that is not known within reasonWait.
func (o *outbound) reason() error {
	timer := time.NewTimer(reasonWait)
	defer timer.Stop()
	select {
	case <-o.gone:
		return o.err
	case <-timer.C:
		return ErrStreamLost
	}
}

// close closes the stream and its connection, and waits for the watch goroutine to exit. It closes the connection
// first, because gRPC would block on a peer that has stopped reading.
func (o *outbound) close() {
	o.cancel()
	_ = o.raw.Close() // it may already be closed, and no data needs flushing
	_ = o.client.Close()
	<-o.gone
}

func label(node ids.NodeID, lane transport.Lane) string {
	return strconv.Itoa(int(node)) + " " + lane.String()
}
