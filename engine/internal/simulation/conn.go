package simulation

import (
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// pipe is one direction of a connection. It is guarded by network.mu.
type pipe struct {
	net      *network
	from, to int
	back     *pipe      // the opposite direction
	dialled  bool       // the sender has opened the connection
	rng      *rand.Rand // one per pipe, so that the order of simultaneous closes does not affect the run
	wake     sync.Cond  // wakes the reader
	sent     []chunk    // chunks in flight, in order
	arrived  net.Buffers
	err      error // the error that broke this direction
	closed   bool  // the writer has closed; the reader gets io.EOF after the remaining data
	timer    *time.Timer
	since    time.Time // when the retransmit timeout began: at the last delivery, or the first send after idling
}

type chunk struct {
	due    time.Time
	data   []byte // nil marks the end of the stream
	queued bool   // the due time includes the wait at the slow links
}

func newPipe(n *network, from, to, number int) *pipe {
	h := &pipe{net: n, from: from, to: to, rng: rand.New(rand.NewPCG(n.seed, uint64(number)))}
	h.wake.L = &n.mu
	return h
}

// send queues data for delivery after a random delay, preserving order.
func (h *pipe) send(data []byte) {
	due := time.Now().Add(h.linkDelay() + h.net.delay/10 + time.Duration(h.rng.Int64N(int64(h.net.delay))))
	if k := len(h.sent); k > 0 && due.Before(h.sent[k-1].due) {
		due = h.sent[k-1].due
	}
	h.sent = append(h.sent, chunk{due: due, data: data})
	if len(h.sent) == 1 {
		h.since = time.Now()
		h.schedule()
	}
}

// schedule arranges for the deliver method to run when the oldest chunk is due. If the link is cut, the method runs
// when the connection times out instead.
func (h *pipe) schedule() {
	if len(h.sent) == 0 || h.err != nil {
		return
	}
	wait := time.Until(h.sent[0].due)
	if h.net.cuts[[2]int{h.from, h.to}] {
		wait = time.Until(h.since.Add(retransmitTimeout))
	}
	if h.timer == nil {
		h.timer = time.AfterFunc(max(0, wait), h.deliver)
		return
	}
	h.timer.Reset(max(0, wait))
}

// deliver passes to the reader all chunks whose delay has elapsed. It fails the connection if the link has been cut for
// too long.
func (h *pipe) deliver() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	now := time.Now()
	if h.net.paused[h.from] || h.net.paused[h.to] {
		return
	}
	if h.net.cuts[[2]int{h.from, h.to}] {
		if len(h.sent) > 0 && now.Sub(h.since) >= retransmitTimeout {
			h.fail(syscall.ETIMEDOUT)
			h.back.fail(syscall.ETIMEDOUT) // otherwise a gRPC client keeps reading, and retries its write forever
			return
		}
		h.schedule()
		return
	}
	for h.queueAtLinks(now); len(h.sent) > 0 && !h.sent[0].due.After(now) && h.err == nil; h.queueAtLinks(now) {
		if h.sent[0].data == nil {
			h.closed = true
		} else {
			h.arrived = append(h.arrived, h.sent[0].data)
		}
		h.net.trace.sent(h.from, h.to, h.sent[0].data)
		h.sent[0] = chunk{}
		h.sent = h.sent[1:]
		h.since = now
	}
	h.wake.Broadcast()
	h.schedule()
}

// fail makes the pipe return err from now on, and drops its buffered data.
func (h *pipe) fail(err error) {
	if h.err == nil {
		h.err, h.sent, h.arrived = err, nil, nil
		h.wake.Broadcast()
	}
}

// conn is one end of a connection. Only the fields readDeadline, readTimer and closed change after creation.
type conn struct {
	in, out       *pipe
	local, remote *net.TCPAddr
	host          *host
	readDeadline  time.Time // guarded by network.mu
	readTimer     *time.Timer
	closed        bool
}

func (c *conn) opError(op string, err error) error {
	if no, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, no) // clients retry after syscall errors
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	c.in.net.mu.Lock()
	defer c.in.net.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.opError("read", net.ErrClosed)
		case !c.readDeadline.IsZero() && !time.Now().Before(c.readDeadline):
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case c.in.err != nil:
			return 0, c.opError("read", c.in.err)
		case len(c.in.arrived) > 0:
			n, _ := c.in.arrived.Read(p) // io.EOF only means that no more data has arrived
			return n, nil
		case c.in.closed:
			return 0, io.EOF
		case len(p) == 0:
			return 0, nil
		}
		c.in.wake.Wait()
	}
}

// Write implements net.Conn. It never blocks, because the send buffer is unbounded.
func (c *conn) Write(p []byte) (int, error) {
	c.in.net.mu.Lock()
	defer c.in.net.mu.Unlock()
	switch {
	case c.closed:
		return 0, c.opError("write", net.ErrClosed)
	case c.out.err != nil:
		// As in TCP, the reset that fails a write also ends reading. A gRPC client retries until its read fails.
		c.in.fail(syscall.ECONNRESET)
		return 0, c.opError("write", c.out.err)
	case len(p) > 0:
		c.out.send(append([]byte(nil), p...))
	}
	return len(p), nil
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.in.net.mu.Lock()
	defer c.in.net.mu.Unlock()
	if c.closed {
		return c.opError("close", net.ErrClosed)
	}
	c.closed = true
	if c.out.err == nil {
		c.out.send(nil)
	}
	c.in.fail(syscall.EPIPE) // make the peer's later writes fail
	if c.readTimer != nil {
		c.readTimer.Stop()
	}
	c.in.net.sweep()
	return nil
}

// reset aborts a connection that was never accepted. The caller must hold network.mu.
func (c *conn) reset() {
	c.in.fail(syscall.ECONNRESET)
	c.out.fail(syscall.ECONNRESET)
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetWriteDeadline implements net.Conn. It does nothing, because writes never block.
func (c *conn) SetWriteDeadline(time.Time) error { return nil }

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.net.mu.Lock()
	defer c.in.net.mu.Unlock()
	c.readDeadline = t
	if c.readTimer != nil {
		c.readTimer.Stop()
		c.readTimer = nil
	}
	if wait := time.Until(t); !t.IsZero() && wait > 0 && !c.closed {
		c.readTimer = time.AfterFunc(wait, c.wakeReader)
	}
	c.in.wake.Broadcast()
	return nil
}

func (c *conn) wakeReader() {
	c.in.net.mu.Lock()
	defer c.in.net.mu.Unlock()
	c.in.wake.Broadcast()
}
