package replay

import (
	"encoding/binary"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
	"dyno/engine/transport/tcp"
)

// conn is an in-memory client connection to one node's Kafka server. The server uses it as a net.Conn. The replay calls
// the send method to make a whole burst of requests readable at once, and the collect method to get the responses.
type conn struct {
	net.Conn // nil; the server calls only the methods defined below

	mu      sync.Mutex
	changed sync.Cond // signalled when request bytes arrive or reads start to fail
	// guarded by mu
	in  []byte // request bytes that the server has not read yet
	out []byte // response bytes not yet collected; preallocated before counting starts
	end error  // once set, Read returns this error

	// Only the goroutine that drives the workload uses these fields.
	given    []*burst // groups of pipelined requests whose responses have not been collected
	requests int64    // total number of requests sent
}

// responseBytesMax is the number of response bytes that a conn can buffer without allocating.
const responseBytesMax = 8 << 20

func newConn() *conn {
	c := &conn{out: make([]byte, 0, responseBytesMax), given: make([]*burst, 0, leaders)}
	c.changed.L = &c.mu
	return c
}

// send makes a burst of requests readable by the server. The burst's bytes must not change until the server has
// responded.
func (c *conn) send(b *burst) {
	c.given = append(c.given, b)
	c.requests += int64(len(b.requests))
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.in) == 0 {
		c.in = b.frames
	} else { // the server's reader is waiting for a timer
		c.in = slices.Concat(c.in, b.frames)
	}
	c.changed.Signal()
}

// unanswered returns the number of requests without a complete response.
func (c *conn) unanswered() (n int) {
	for _, b := range c.given {
		n += len(b.requests)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for out := c.out; len(out) >= 4; n-- {
		size := 4 + int(binary.BigEndian.Uint32(out))
		if size > len(out) {
			break
		}
		out = out[size:]
	}
	return n
}

// collect returns the requests that were sent and the response bytes that the server has written since the previous
// call. Both slices are valid until the next call of the send method.
func (c *conn) collect() (given []*burst, out []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	given, out = c.given, c.out
	c.given, c.out = c.given[:0], c.out[:0]
	return given, out
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	beforeIO("request")
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.in) == 0 && c.end == nil {
		c.changed.Wait()
	}
	if c.end != nil {
		return 0, c.end
	}
	n := copy(p, c.in)
	c.in = c.in[n:]
	return n, nil
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	beforeIO("response")
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out = append(c.out, p...)
	return len(p), nil
}

// Close implements net.Conn.
func (c *conn) Close() error { return c.stop(net.ErrClosed) }

// SetReadDeadline implements net.Conn. A deadline in the past makes reads fail. A future deadline is ignored.
func (c *conn) SetReadDeadline(t time.Time) error {
	if t.IsZero() || t.After(time.Now()) {
		return nil
	}
	return c.stop(os.ErrDeadlineExceeded)
}

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return &net.TCPAddr{} }

// SetWriteDeadline implements net.Conn. It does nothing, because writes never block.
func (c *conn) SetWriteDeadline(time.Time) error { return nil }

// stop makes all reads fail with err.
func (c *conn) stop(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end = err
	c.changed.Signal()
	return nil
}

// listener is a net.Listener that returns a single connection.
type listener struct {
	net.Listener // nil; the server never calls Addr
	conns        chan net.Conn
}

func newListener(c net.Conn) *listener {
	l := &listener{conns: make(chan net.Conn, 1)}
	l.conns <- c
	return l
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	if c := <-l.conns; c != nil {
		return c, nil
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener. The server calls it only once.
func (l *listener) Close() error {
	close(l.conns)
	return nil
}

// endpoint is one node's end of the network. For each other node, it has one message queue (a tcp.Lockstep) per traffic
// class (a transport.Lane). Sent messages stay in their queue until the replay delivers them.
type endpoint struct {
	handler  transport.Handler // set by Start, before anything is delivered
	received tcp.Delivered     // used only by the goroutine that drives the workload

	mu    sync.Mutex
	lanes [][transport.Lanes]*tcp.Lockstep // queues by receiving node; guarded by mu, except during a delivery
}

func newEndpoint(nodes int) *endpoint {
	e := &endpoint{lanes: make([][transport.Lanes]*tcp.Lockstep, nodes)}
	for to := range e.lanes {
		for lane := range e.lanes[to] {
			e.lanes[to][lane] = tcp.NewLockstep()
		}
	}
	return e
}

// waiting returns the message queue for the given receiver and traffic class, or nil if that queue is empty. The caller
// can deliver the messages without the lock, because no node sends during a delivery: all goroutines are idle, and the
// receiver's worker is paused.
func (e *endpoint) waiting(to ids.NodeID, lane transport.Lane) *tcp.Lockstep {
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.lanes[to-1][lane]; l.Waiting() > 0 {
		return l
	}
	return nil
}

// receive delivers to this node the messages that another node has queued in l.
func (e *endpoint) receive(from ids.NodeID, l *tcp.Lockstep) error {
	d, err := l.Deliver(func(batch []transport.Envelope) { e.handler.Receive(from, batch) })
	e.received.Messages += d.Messages
	e.received.Frames += d.Frames
	e.received.Bytes += d.Bytes
	return err
}

// Start implements transport.Transport.
func (e *endpoint) Start(h transport.Handler) { e.handler = h }

// Send implements transport.Transport.
func (e *endpoint) Send(to ids.NodeID, lane transport.Lane, batch []transport.Envelope) {
	beforeIO("message")
	e.mu.Lock()
	defer e.mu.Unlock()
	e.lanes[to-1][lane].Send(batch)
}

// Close implements transport.Transport. It does nothing.
func (e *endpoint) Close() error { return nil }
