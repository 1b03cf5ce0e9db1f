package main

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"dyno/bench/internal/simtime/probe/wire"
)

// network holds the listeners by their addresses. It opens no socket.
type network map[string]*listener

// host is one process on its own machine. It implements engine.Network. Its connections share its bandwidth.
type host struct {
	net  network
	rng  *rand.Rand
	link server
	sent traffic
	open []io.Closer
	dead bool
	// distance is added to the time of each packet that the host sends.
	distance time.Duration
	// frozen keeps the host's connections open, but loses all that they send and receive.
	frozen bool
	rate   float64 // replaces wire.LinkRate if it is set
	isNode bool
	// isolatedUntil delays what the host exchanges with other nodes.
	isolatedUntil time.Time
}

// isolate returns when the host can reach the other nodes again.
func (h *host) isolate(d time.Duration) {
	h.isolatedUntil = time.Now().Add(d)
	time.Sleep(d)
}

// resetPeers closes the connections to other nodes.
func (h *host) resetPeers() {
	for _, open := range h.open {
		if c, ok := open.(*conn); ok && c.peer.host.isNode {
			_ = c.Close() // always nil
		}
	}
}

// backlog limits the connections that wait for Accept. A dial beyond the limit is refused.
const backlog = 256

func (h *host) Listen(addr string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	l := &listener{host: h, addr: net.TCPAddrFromAddrPort(at), conns: make(chan net.Conn, backlog)}
	h.net[addr], h.open = l, append(h.open, l)
	return l, nil
}

// namePrefix turns an IP address into the host name that resolves to it.
const namePrefix = "host-"

func (h *host) LookupHost(_ context.Context, name string) ([]string, error) {
	return []string{strings.TrimPrefix(name, namePrefix)}, nil
}

func (h *host) Dial(_ context.Context, addr string) (net.Conn, error) {
	time.Sleep(jitter(h.rng, wire.RoundTrip))
	l := h.net[strings.TrimPrefix(addr, namePrefix)]
	if l == nil || l.closed || h.dead || len(l.conns) == backlog {
		return nil, opError("dial", os.NewSyscallError("connect", syscall.ECONNREFUSED))
	}
	here := &conn{host: h, addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 40_000 + len(l.host.open)}}
	there := &conn{host: l.host, addr: l.addr, peer: here}
	here.peer, h.open, l.host.open = there, append(h.open, here), append(l.host.open, there)
	l.conns <- there
	return here, nil
}

// kill closes the listeners and connections, as the kernel does for a process that has died.
func (h *host) kill() {
	h.dead = true
	for _, c := range h.open {
		_ = c.Close() // always nil
	}
}

func opError(op string, err error) error { return &net.OpError{Op: op, Net: "tcp", Err: err} }

type listener struct {
	host   *host
	addr   net.Addr
	conns  chan net.Conn
	closed bool
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	if c := <-l.conns; c != nil {
		return c, nil
	}
	return nil, opError("accept", net.ErrClosed)
}

func (l *listener) Close() error {
	if !l.closed {
		l.closed = true
		close(l.conns)
	}
	return nil
}

// conn is one end of a connection.
type conn struct {
	host           *host
	addr           net.Addr
	peer           *conn
	reader, writer waiter
	arrived        net.Buffers
	unread         int       // the bytes that this end has written and its peer has not read
	sent, due      time.Time // when the last write leaves the host, and when it arrives
	closed, ended  bool      // this end is closed; the peer's close has arrived
}

// waiter blocks a read or a write until it is woken or its deadline has passed.
type waiter struct {
	mu       sync.Mutex
	cond     sync.Cond
	deadline time.Time
}

func (w *waiter) expired() bool { return !w.deadline.IsZero() && !time.Now().Before(w.deadline) }

func (w *waiter) wait() {
	if !w.deadline.IsZero() {
		defer time.AfterFunc(time.Until(w.deadline), w.cond.Broadcast).Stop()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cond.L = &w.mu
	w.cond.Wait()
}

func (w *waiter) setDeadline(t time.Time) error {
	w.deadline = t
	w.cond.Broadcast()
	return nil
}

func (c *conn) Read(p []byte) (int, error) {
	for ; !c.closed; c.reader.wait() {
		switch {
		case c.reader.expired():
			return 0, opError("read", os.ErrDeadlineExceeded)
		case len(c.arrived) > 0 || len(p) == 0:
			n, _ := c.arrived.Read(p) // io.EOF only means that no more data has arrived
			c.peer.unread -= n
			c.peer.writer.cond.Broadcast()
			return n, nil
		case c.ended:
			return 0, io.EOF
		}
	}
	return 0, opError("read", net.ErrClosed)
}

// window grows with the distance, as the buffers of TCP do.
func (c *conn) window() int { return wire.Window + int(c.host.distance.Seconds()*wire.LinkRate) }

// segmentBytes is the maximum size of one delivery. A larger write is split.
const segmentBytes = 64 << 10

func (c *conn) Write(p []byte) (n int, _ error) {
	c.host.sent.add(len(p))
	for n < len(p) {
		switch {
		case c.closed:
			return n, opError("write", net.ErrClosed)
		case c.ended:
			return n, opError("write", os.NewSyscallError("write", syscall.EPIPE))
		case c.writer.expired():
			return n, opError("write", os.ErrDeadlineExceeded)
		case c.unread >= c.window():
			c.writer.wait()
		default:
			data := bytes.Clone(p[n:min(len(p), n+segmentBytes)])
			n, c.unread = n+len(data), c.unread+len(data)
			c.send(len(data), func() {
				c.peer.arrived = append(c.peer.arrived, data)
				c.peer.reader.cond.Broadcast()
			})
		}
	}
	return n, nil
}

const packetBytes = 1500

// send calls arrive when the given number of bytes has reached the peer. The calls keep their order. As with fair
// queueing in Linux, a packet of a connection without a backlog does not wait for other connections.
func (c *conn) send(bytes int, arrive func()) {
	duration := transferTime(bytes, cmp.Or(c.host.rate, wire.LinkRate))
	sent := c.host.link.reserve(duration)
	if now := time.Now(); bytes <= packetBytes && !c.sent.After(now) {
		sent = now.Add(duration)
	}
	c.sent = later(c.sent, sent)
	if c.host.isNode && c.peer.host.isNode { // TCP sends the bytes again
		sent = later(sent, later(c.host.isolatedUntil, c.peer.host.isolatedUntil))
	}
	c.due = later(c.due.Add(1), sent.Add(c.host.distance+jitter(c.host.rng, wire.RoundTrip/2)))
	if !c.host.frozen && !c.peer.host.frozen {
		time.AfterFunc(time.Until(c.due), arrive)
	}
}

func (c *conn) Close() error {
	c.closed = true
	c.wake()
	c.send(0, func() {
		c.peer.ended = true
		c.peer.wake()
	})
	return nil
}

func (c *conn) wake() {
	c.reader.cond.Broadcast()
	c.writer.cond.Broadcast()
}

func (c *conn) LocalAddr() net.Addr                { return c.addr }
func (c *conn) RemoteAddr() net.Addr               { return c.peer.addr }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.reader.setDeadline(t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.writer.setDeadline(t) }

func (c *conn) SetDeadline(t time.Time) error {
	c.reader.deadline, c.writer.deadline = t, t
	c.wake()
	return nil
}
