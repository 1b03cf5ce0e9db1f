package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"dyno/engine/internal/socket"
	"dyno/engine/partition"
	"dyno/internal/access"
	"dyno/internal/mutant"
	"dyno/internal/stages"
	"dyno/internal/tlsconn"
	"dyno/internal/waits"
)

// conn is one client connection. It has a reader goroutine and a writer goroutine.
//
//	reader: socket → slab → frames → Produce to the log, calls to the ring
//	writer: head of the ring → wait for its outcome or run it → reply → socket
//
// The reader never waits for a response, and the writer waits only for the oldest pending request. The protocol
// requires responses in request order, so a slow request delays the later responses. It does not delay the appends of
// later Produce requests. The reader pauses at the limits in Config, and TCP backpressure then slows the client.
//
// conn_close.go describes how a connection ends.
type conn struct {
	srv *Server
	nc  net.Conn

	endpoint    *Endpoint
	who         atomic.Pointer[access.Identity] // anonymous until the client has logged in
	wait        loginWait
	pausedUntil atomic.Int64 // when the throttle time ends, measured from server start; 0 if there is none

	ring *ring
	eof  chan struct{} // closed when the reader exits; this ends any waiting Fetch
	dead chan struct{} // closed by the kill method
	// ctx is the context for Backend calls. It is cancelled when the connection is killed.
	ctx    context.Context
	cancel context.CancelFunc

	// awaited is the Produce request that the writer goroutine is waiting for. The wake channel, of capacity 1, is
	// signalled when that request completes. See awaitProduce and enqueue.
	awaited atomic.Pointer[produce]
	wake    chan struct{}
	wakeBy  atomic.Int64 // when the Produce timeout timer fires, measured from server start; 0 if not set

	cause     atomic.Int32 // 0 while the connection is open, then 1 + the reason for closing it
	killed    atomic.Bool
	dismissed atomic.Bool  // the reader must exit; see outdated.go
	answered  atomic.Int64 // when the last response was written, measured from server start; 0 if never
	sending   atomic.Int64 // 1 + when the write in progress began, measured from server start; 0 if there is none

	rd struct { // the reader goroutine owns these fields until it exits
		slab
		socket   io.Reader
		at       time.Duration // time of the last read that returned bytes
		begun    time.Duration // time when the first byte of the incomplete frame arrived
		deadline time.Duration // the socket's current read deadline
		room     chan struct{} // capacity 1; wakes the reader when a memory budget has room again
		taken    int           // bytes of the main budget and of PartialBytesMax reserved for the incomplete frame
		admitted account       // the account that had room when the current frame was admitted
		heaviest account       // the heaviest account of the last Produce request that was charged
		refused  []byte        // the frame that could not be decoded
		produced bool          // a Produce request has begun to arrive
		counted  int           // the size of the read buffer in counters.readBufferBytes
		session  session
		sampler  stages.Sampler
	}
	wr struct { // only the writer goroutine uses these fields
		out
		timer    *time.Timer   // timer for Fetch waits; created on first use
		alarm    *time.Timer   // timer for Produce timeouts; stays set between requests
		fetched  int64         // bytes of memory budget reserved for the unsent Fetch response
		pace     pace          // how quickly the last Fetch responses were read and sent
		reserved time.Duration // when the bytes in fetched were reserved
		room     chan struct{} // capacity 1; signalled when the Fetch memory budget has room; created lazily
		deadline time.Duration // the socket's current write deadline
		socket   interface{ WriteBuffers([][]byte) error }
		client   string // client id of the request that is being answered
		grant    grant  // the rights for the request that is being answered

		traces []*stages.Trace // the sampled requests whose responses are buffered

		buffers      partition.Buffers // hold batches of the unsent Fetch response
		fetchSession *fetchSession
		lookups      lookups
	}
}

// connBytes is the heap of an idle connection without its read buffer.
const connBytes = 14 << 10

func newConn(s *Server, nc net.Conn, e *Endpoint) *conn {
	c := &conn{
		srv: s, nc: nc, endpoint: e,
		ring: newRing(s.cfg.InflightMax, s.cfg.InflightBytesMax),
		eof:  make(chan struct{}), dead: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	if e.TLS != nil {
		secure := tlsconn.Server(nc, e.TLS)
		c.nc = secure
		c.rd.socket = secure
		c.wr.socket = secure
	} else {
		c.rd.socket, c.wr.socket = socket.NewReader(nc), socket.NewWriter(nc)
	}
	c.who.Store(&access.Identity{User: access.Anonymous, Host: access.HostOf(fmt.Sprint(nc.RemoteAddr()))})
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	c.rd.slab = slab{size: slabBytesMin, waste: slabBytesMin, max: s.cfg.SlabBytes}
	c.rd.sampler = stages.NewSampler(s.count.accepted.Load())
	c.rd.room = make(chan struct{}, 1)
	c.wr.alarm = time.NewTimer(time.Hour)
	c.wr.alarm.Stop()
	if mutant.KeepGoroutine.On() {
		go func() { <-s.ctx.Done() }()
	}
	return c
}

// read is the connection's reader goroutine. It reads frames from the socket and passes their requests to the writer.
func (c *conn) read() {
	defer c.srv.wg.Done()
	pprof.SetGoroutineLabels(pprof.WithLabels(c.ctx, pprof.Labels("dyno", "kafka reader")))
	waits.Take(waits.Connection)
	defer func() {
		c.srv.partial.release(int64(c.rd.taken))
		c.srv.budget.release(int64(c.rd.taken))
		c.countReadBuffer(0)
		c.endLoginWait()
		close(c.eof)
		c.ring.close()
	}()
	if !c.handshake() {
		return
	}
	for {
		served := false
		for ; ; served = true {
			f, ok, err := c.rd.frame(c.limit)
			if err != nil {
				c.closeFor(frameCloseReason(err))
				return
			}
			if !ok {
				break
			}
			if !c.request(f) || !c.bareLogin() {
				return
			}
			waits.Take(waits.Connection)
			c.pause()
		}
		if served {
			c.rd.begun = c.srv.now() // start the next frame's timeout only after the earlier frames are handled
		}
		if !c.fill() {
			return
		}
	}
}

const groupFrameBytesMax = 16 << 20

// limit returns the maximum frame size for a request with the given API key and version.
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

var errNotServed = errors.New("unsupported API key or version")

// fill reads once from the socket into the read buffer. It returns false if the reader goroutine must exit.
func (c *conn) fill() bool {
	before := c.rd.moved
	buf := c.nextSpace()
	if buf == nil {
		return false
	}
	if c.rd.moved != before {
		c.srv.count.slabMoved.Add(c.rd.moved - before)
	}
	if !c.rd.own { // the budget for requests counts a dedicated buffer
		c.countReadBuffer(len(c.rd.buf))
	}
	for {
		c.setReadDeadline()
		if c.srv.draining.Load() || c.dismissed.Load() {
			c.closeFor(closedDrain)
			return false
		}
		n, err := c.rd.socket.Read(buf)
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

func (c *conn) countReadBuffer(bytes int) {
	if bytes != c.rd.counted {
		c.srv.count.readBufferBytes.Add(int64(bytes - c.rd.counted))
		c.rd.counted = bytes
	}
	if report := c.srv.cfg.OnReadBuffer; c.rd.fresh > 0 && report != nil {
		report(c.rd.fresh)
	}
	c.rd.fresh = 0
}

// nextSpace returns the buffer for the next read, or nil if the reader goroutine must exit. It reserves the memory of a
// large frame first.
func (c *conn) nextSpace() []byte {
	n := c.rd.claim()
	if n == 0 || c.rd.taken > 0 {
		return c.rd.space()
	}
	head := c.rd.buf[c.rd.r+prefixBytes : c.rd.w]
	if len(head) < targetBytes && isProduce(head) && c.srv.budget.underPressure(int64(n)) {
		return c.rd.headSpace(prefixBytes + targetBytes)
	}
	if n = weight(head, n); !c.pauseBefore(head) || !c.reserve(head, n, &c.srv.partial) {
		c.closeFor(closedDrain) // no effect if the connection already has a reason for closing
		return nil
	}
	c.rd.taken = n
	c.rd.begun = c.srv.now() // restart the frame's timeout, because the broker caused the delay
	return c.rd.space()
}

// setReadDeadline sets the socket's read deadline, using FrameTimeout if part of a frame has arrived and IdleTimeout
// otherwise. Because setting a deadline costs a timer update, the current deadline is kept if it is only slightly too
// early (by at most an eighth of the timeout).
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
