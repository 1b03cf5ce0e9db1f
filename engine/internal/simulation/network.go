package simulation

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dyno/internal/sleep"
)

// network carries bytes between hosts as TCP does: in order and with a delay. While a link is cut, nothing is
// delivered. The data arrives when the link heals, unless the connection has timed out by then.
//
// mu guards all fields, and is never held while blocking.
type network struct {
	mu        sync.Mutex
	seed      uint64
	delay     time.Duration // approximate maximum one-way latency
	listeners map[string]*listener
	pipes     []*pipe
	cuts      map[[2]int]bool // links that are cut, keyed by source and destination host
	ports     int
	trace     *trace

	// shaping.go sets these fields.
	slow        map[int]*slowLink
	paused      map[int]bool
	misdirected map[[2]int]int
}

// retransmitTimeout is how long data may wait on a cut link before its connection breaks.
const retransmitTimeout = 5 * time.Second

func newNetwork(seed uint64, t *trace) *network {
	return &network{
		seed: seed, delay: time.Millisecond,
		listeners: map[string]*listener{}, cuts: map[[2]int]bool{}, ports: 40_000, trace: t,
		slow: map[int]*slowLink{}, paused: map[int]bool{}, misdirected: map[[2]int]int{},
	}
}

// host is the network endpoint of one process. It implements engine.Network for a node, and clients dial from it. After
// the kill method is called, the host can neither listen nor connect.
type host struct {
	net  *network
	id   int
	dead bool // guarded by network.mu
	// evicted is set if the group member on this host may have been removed from its group: either the host was cut off
	// for longer than the session timeout, or the coordinator rejected the member's ID or generation.
	evicted atomic.Bool
}

func (n *network) host(id int) *host { return &host{net: n, id: id} }

func ipOf(id int) net.IP { return net.IPv4(127, 0, 0, byte(id)) }

func hostOf(addr string) (int, error) {
	h, _, err := net.SplitHostPort(addr)
	ip := net.ParseIP(h).To4()
	if err != nil || ip == nil {
		return 0, fmt.Errorf("invalid address %q: want an IPv4 address and a port", addr)
	}
	return int(ip[3]), nil
}

// Listen implements engine.Network.
func (h *host) Listen(addr string) (net.Listener, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.net.listeners[addr] != nil || h.dead {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRINUSE}
	}
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	p, err := strconv.Atoi(port)
	if err != nil {
		return nil, err
	}
	l := &listener{host: h, name: addr, addr: &net.TCPAddr{IP: ipOf(h.id), Port: p}, conns: make(chan net.Conn, 128),
		closed: make(chan struct{})}
	h.net.listeners[addr] = l
	return l, nil
}

// Dial implements engine.Network.
func (h *host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, err := hostOf(addr)
	if err != nil {
		return nil, err
	}
	if reached := h.resolve(to); reached != to {
		_, port, _ := net.SplitHostPort(addr)
		to, addr = reached, net.JoinHostPort(ipOf(reached).String(), port)
	}
	for {
		pause, cut := h.net.dialDelay(h, to)
		if !sleep.For(ctx, pause) {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
		}
		if !cut {
			return h.net.connect(h, to, addr)
		}
	}
}

// dialDelay returns how long a connection attempt takes, and whether the link is cut in either direction.
func (n *network) dialDelay(h *host, to int) (time.Duration, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.dead && h.id < firstClient { // a killed node may keep trying for minutes, which only wastes CPU time
		return 30 * time.Second, false
	}
	if n.cuts[[2]int{h.id, to}] || n.cuts[[2]int{to, h.id}] {
		return 200 * time.Millisecond, true
	}
	return n.delay / 2, false
}

func (n *network) connect(h *host, to int, addr string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[addr]
	if l == nil || h.dead || len(l.conns) == cap(l.conns) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	}
	n.ports++
	here, there := &net.TCPAddr{IP: ipOf(h.id), Port: n.ports}, l.addr
	out, in := newPipe(n, h.id, to, n.ports), newPipe(n, to, h.id, -n.ports)
	out.back, in.back, out.dialled = in, out, true
	n.pipes = append(n.pipes, out, in)
	l.conns <- &conn{in: out, out: in, local: there, remote: here, host: l.host}
	return &conn{in: in, out: out, local: here, remote: there, host: h}, nil
}

// kill closes the host's listeners, resets its connections, and prevents new ones.
func (h *host) kill() {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	h.dead = true
	for name, l := range n.listeners {
		if l.host == h {
			delete(n.listeners, name)
			l.end()
		}
	}
	for _, f := range n.pipes {
		if f.from == h.id || f.to == h.id {
			f.fail(syscall.ECONNRESET)
		}
	}
	n.sweep()
}

// cut stops delivery from one host to another if its boolean argument is true, and otherwise resumes delivery.
func (n *network) cut(from, to int, off bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if off {
		n.cuts[[2]int{from, to}] = true
		return
	}
	delete(n.cuts, [2]int{from, to})
	for _, f := range n.pipes {
		if f.from == from && f.to == to {
			f.schedule()
		}
	}
}

// sweep removes failed pipes from the network.
func (n *network) sweep() {
	left := n.pipes[:0]
	for _, f := range n.pipes {
		if f.err == nil {
			left = append(left, f)
		}
	}
	clear(n.pipes[len(left):])
	n.pipes = left
}

// listener implements net.Listener for a simulated address.
type listener struct {
	host   *host
	name   string
	addr   *net.TCPAddr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: net.ErrClosed}
	}
}

func (l *listener) end() { l.once.Do(func() { close(l.closed) }) }

// Close implements net.Listener.
func (l *listener) Close() error {
	n := l.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[l.name] == l {
		delete(n.listeners, l.name)
	}
	l.end()
	for {
		select {
		case c := <-l.conns:
			c.(*conn).reset()
		default:
			return nil
		}
	}
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }

const defaultDelay = time.Millisecond

// heal restores all cut links.
func (n *network) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cuts)
	for _, f := range n.pipes {
		f.schedule()
	}
}

// setDelay sets the maximum one-way latency.
func (n *network) setDelay(most time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = most
}
