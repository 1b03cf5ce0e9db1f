package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"runtime/pprof"
	"sync/atomic"
	"time"
)

// conn is one client connection with its two goroutines.
//
//	reader: socket → slab → frames → Produce to the log, calls to the ring
//	writer: head of the ring → wait for its outcome or run it → reply → socket
//
// The reader never waits for an answer and the writer never for a request but
// the next one in order, so a slow answer holds up the replies behind it (the
// protocol wants them in order) but not the work behind it. The reader stops
// for the limits of Config; TCP tells the client.
//
// The connection is ended by the reader, which closes the ring (client gone, drain, a frame
// that cannot be answered): the writer answers what is in it and closes the
// socket. Or the writer, or Server.Close, by kill: everything at once.
type conn struct {
	srv *Server
	nc  net.Conn

	ring *ring
	eof  chan struct{} // closed by the reader when it ends: stop long polls
	dead chan struct{} // closed by kill
	// ctx is for Backend calls; it ends with dead.
	ctx    context.Context
	cancel context.CancelFunc

	// awaited is the Produce the writer waits for; wake has capacity 1. See
	// awaitProduce and enqueue.
	awaited atomic.Pointer[produce]
	wake    chan struct{}
	wakeBy  atomic.Int64 // when wr.alarm fires, as srv.now; 0: it is not set

	cause    atomic.Int32 // 1 + the first reason to end, 0 before
	killed   atomic.Bool
	answered atomic.Int64 // when something was last written to the client, as srv.now; 0: never

	rd struct { // owner: reader
		slab
		at       time.Duration // of the last read that brought bytes
		begun    time.Duration // the read that brought the first byte of the frame not whole yet
		deadline time.Duration // set on the socket
		room     chan struct{} // capacity 1; sender: the budget that is waited for
		taken    int           // from the broker's budget for the frame not whole yet
		claimed  int           // from that of such frames
		refused  []byte        // the frame that could not be decoded
	}
	wr struct { // owner: writer
		out
		timer    *time.Timer   // of a Fetch; nil until one waits
		alarm    *time.Timer   // of the timeouts of Produce; it stays set from one request to the next
		fetched  int64         // of the reply to a Fetch not written yet, in the broker's budget
		room     chan struct{} // capacity 1; sender: that budget; nil until waited for
		deadline time.Duration // set on the socket
		step     net.Buffers   // of what is being written
		client   string        // the client's name for itself, in the request that is being answered
	}
}

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{
		srv: s, nc: s.wrap(nc),
		ring: newRing(s.cfg.InflightMax, s.cfg.InflightBytesMax),
		eof:  make(chan struct{}), dead: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	c.rd.slab = slab{size: slabBytesMin, max: s.cfg.SlabBytes}
	c.rd.room = make(chan struct{}, 1)
	c.wr.alarm = time.NewTimer(time.Hour)
	c.wr.alarm.Stop()
	return c
}

// closeFor keeps the first reason for the connection's end.
func (c *conn) closeFor(closeReason reason) { c.cause.CompareAndSwap(0, 1+int32(closeReason)) }

func (c *conn) closeReason() reason { return reason(max(c.cause.Load()-1, 0)) }

// kill ends the connection at once. It is idempotent; any goroutine may call
// it.
func (c *conn) kill(closeReason reason) {
	c.closeFor(closeReason)
	if c.killed.CompareAndSwap(false, true) {
		c.srv.count.closed[c.closeReason()].Add(1)
		close(c.dead)
		c.cancel()
		if c.srv.draining.Load() && c.rests() {
			reset(c.nc)
		}
		_ = c.nc.Close()
	}
}

// restAfter is how long ago the last reply left where nothing is on its way to the client any more.
const restAfter = 50 * time.Millisecond

// rests says that the client has nothing to read.
func (c *conn) rests() bool {
	last := time.Duration(c.answered.Load())
	return last == 0 || c.srv.now()-last >= restAfter
}

// reset makes Close end nc with a reset instead of an end of stream. A client that has just
// connected to a stopping node takes a reset for a lost connection and retries. It takes an end
// of stream for a broker that it cannot talk to (such as one that wants TLS), and fails its
// requests. A client that does not look at a connection between its requests, such as franz-go, can
// write the next one behind an end of stream, and must then wait before it tries again: it cannot
// know that nobody read it. Behind a reset it cannot write, and takes a new connection at once.
func reset(nc net.Conn) {
	if t, ok := nc.(*tls.Conn); ok {
		nc = t.NetConn()
	}
	if t, ok := nc.(*net.TCPConn); ok {
		_ = t.SetLinger(0)
	}
}

// stopReading makes the reader end; what it has read is still answered.
func (c *conn) stopReading() {
	c.closeFor(closedDrain)
	_ = c.nc.SetReadDeadline(time.Unix(1, 0))
	signal(c.rd.room)
	signal(c.ring.popped)
}

// read is the reader goroutine.
func (c *conn) read() {
	defer c.srv.wg.Done()
	pprof.SetGoroutineLabels(pprof.WithLabels(c.ctx, pprof.Labels("dyno", "kafka reader")))
	defer func() {
		c.srv.budget.release(int64(c.rd.taken))
		c.srv.partial.release(int64(c.rd.claimed))
		close(c.eof)
		c.ring.close()
	}()
	if !c.handshake() {
		return
	}
	for {
		served := false
		for ; ; served = true {
			f, ok, err := c.rd.frame(c.srv.limit)
			if err != nil {
				c.closeFor(whyNotFrame(err))
				return
			}
			if !ok {
				break
			}
			if !c.request(f) {
				return
			}
		}
		if served {
			c.rd.begun = c.srv.now() // a frame that has begun behind them waited for this reader
		}
		if !c.fill() {
			return
		}
	}
}

// handshake makes the TLS handshake, within the time of one frame.
func (c *conn) handshake() bool {
	t, ok := c.nc.(*tls.Conn)
	if !ok {
		return true
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.srv.cfg.FrameTimeout)
	defer cancel()
	if err := t.HandshakeContext(ctx); err != nil {
		c.closeFor(closedHandshake)
		return false
	}
	return true
}

const groupFrameBytesMax = 16 << 20

// limit is the largest frame of a request with this key and version.
func (s *Server) limit(key, version int16) (int, error) {
	switch {
	case !served(key, version):
		return 0, errNotServed
	case key == keyProduce:
		return s.cfg.FrameBytesMax, nil
	case key == keyJoinGroup || key == keySyncGroup:
		return min(max(groupFrameBytesMax, s.cfg.PlainFrameBytesMax), s.cfg.FrameBytesMax), nil
	}
	return s.cfg.PlainFrameBytesMax, nil
}

var errNotServed = errors.New("api key or version not served")

func whyNotFrame(err error) reason {
	switch {
	case errors.Is(err, errNotServed):
		return closedVersion
	case errors.Is(err, errFrameTooLarge):
		return closedTooLarge
	}
	return closedGarbage
}

// fill reads once from the socket; false ends the reader.
func (c *conn) fill() bool {
	if n := c.rd.claim(); n > 0 && c.rd.taken == 0 {
		n = weight(c.rd.buf[c.rd.r+prefixBytes:], n)
		if !c.claim(n) || !c.take(n) {
			c.closeFor(closedDrain)
			return false
		}
		c.rd.begun = c.srv.now() // the wait was not the client's
	}
	before := c.rd.moved
	buf := c.rd.space()
	if c.rd.moved != before {
		c.srv.count.slabMoved.Add(c.rd.moved - before)
	}
	for {
		c.setReadDeadline()
		if c.srv.draining.Load() {
			c.closeFor(closedDrain)
			return false
		}
		n, err := c.nc.Read(buf)
		c.srv.count.reads.Add(1)
		if n > 0 {
			c.srv.count.bytesIn.Add(int64(n))
			c.rd.at = c.srv.now()
			if !c.rd.partial() {
				c.rd.begun = c.rd.at
			}
			c.rd.w += n
			return true
		}
		if c.readFailed(err) {
			return false
		}
	}
}

// readFailed says whether the reader must end after err.
func (c *conn) readFailed(err error) bool {
	switch {
	case err == nil:
		return false
	case c.srv.draining.Load():
		c.closeFor(closedDrain)
	case errors.Is(err, os.ErrDeadlineExceeded) && c.rd.partial():
		c.closeFor(closedSlow)
	case errors.Is(err, os.ErrDeadlineExceeded) && c.ring.busy() > 0:
		return false
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.closeFor(closedIdle)
	case errors.Is(err, io.EOF):
		c.closeFor(closedByClient)
	default:
		c.closeFor(closedNetwork)
	}
	return true
}

// setReadDeadline keeps the socket's deadline within an eighth of the one that
// holds: the frame's, if one has begun, or the idle one. Setting it costs a
// timer, so not every read does.
func (c *conn) setReadDeadline() {
	d := c.srv.cfg.IdleTimeout
	want := c.srv.now() + d
	if c.rd.partial() {
		d = c.srv.cfg.FrameTimeout
		want = c.rd.begun + d
	}
	if have := c.rd.deadline; have <= want && have >= want-d/8 && have > 0 {
		return
	}
	c.rd.deadline = want
	_ = c.nc.SetReadDeadline(c.srv.start.Add(want))
}

// admit waits until the limits let a request of n bytes in. It returns false
// where the connection ends first.
func (c *conn) admit(n int) bool {
	for first := true; c.ring.full(n); first = false {
		if first {
			c.srv.count.waitedRequests.Add(1)
		}
		select {
		case <-c.ring.popped:
		case <-c.dead:
			return false
		}
		if c.srv.draining.Load() {
			return false
		}
	}
	if !c.take(n) {
		return false
	}
	c.rd.taken = 0 // the request's from now on
	c.srv.partial.release(int64(c.rd.claimed))
	c.rd.claimed = 0
	return true
}

// claim waits until the budget of frames that are not whole yet holds the n bytes
// of the one that has begun, so that announced lengths alone leave room in the broker's budget
// for other connections. It returns false where the connection ends first.
func (c *conn) claim(n int) bool {
	if !c.srv.partial.try(int64(n)) {
		c.srv.count.waitedPartialBytes.Add(1)
		if !c.await(&c.srv.partial, int64(n)) {
			return false
		}
	}
	c.rd.claimed = n
	return true
}

// take waits until the broker's budget holds n bytes for the frame being read.
// A big frame takes all of its bytes before a slab is made for it: if it took
// them as they come, several half-read frames could hold the whole budget and
// wait for each other. It returns false where the connection ends first.
func (c *conn) take(n int) bool {
	more := int64(n - c.rd.taken)
	if more <= 0 {
		return true
	}
	if !c.srv.budget.try(more) {
		c.srv.count.waitedBrokerBytes.Add(1)
		if !c.await(&c.srv.budget, more) {
			return false
		}
	}
	c.rd.taken = n
	return true
}

// takeAcks0 waits until the budget of acks=0 holds n bytes. It returns false
// where the connection ends first.
func (c *conn) takeAcks0(n int64) bool {
	if c.srv.acks0.try(n) {
		return true
	}
	c.srv.count.waitedAcks0.Add(1)
	return c.await(&c.srv.acks0, n)
}

// await takes n bytes from a budget that had no room for them.
func (c *conn) await(b *budget, n int64) bool {
	b.wait(c.rd.room)
	defer b.leave(c.rd.room)
	for !b.try(n) {
		if c.srv.draining.Load() {
			return false
		}
		select {
		case <-c.rd.room:
		case <-c.dead:
			return false
		}
	}
	return true
}

// timeout turns a client's milliseconds into a duration within bounds.
func (s *Server) timeout(ms int32) time.Duration {
	return min(max(time.Duration(ms)*time.Millisecond, 0), s.cfg.TimeoutMax)
}
