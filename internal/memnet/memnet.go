// Package memnet is an in-memory TCP network for tests and for the latency check of the gate.
// A goroutine that waits for this network is durably blocked in the sense of testing/synctest, so that servers and
// clients can run on the simulated clock.
//
// The network opens no socket and asks no name server. The errors are those of package net. A write blocks while the
// connection's window is full.
//
// On a plain Network, bytes arrive at once, every IP address is local, and the only host name is localhost. A Switch
// connects hosts through links that take time and have faults.
package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"syscall"
)

const (
	firstPort = 32768 // of the ports that the network allocates
	portCount = 1<<16 - firstPort
	backlog   = 1024 // connections that a listener holds until they are accepted; further connections are refused
)

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Network connects listeners and dialers. The zero value is ready for use. A Network must not be shared between
// synctest bubbles.
type Network struct {
	mu        sync.Mutex
	listeners map[netip.AddrPort]*listener
	allocated int // ports so far
}

// Listen listens on addr. Port 0 allocates a port. An empty or unspecified host stands for all addresses.
func (n *Network) Listen(addr string) (net.Listener, error) {
	local, err := resolve(addr)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if local.Port() == 0 {
		local = n.allocate(local.Addr())
	}
	if n.inUse(local) {
		return nil, opError("listen", local, os.NewSyscallError("bind", syscall.EADDRINUSE))
	}
	if n.listeners == nil {
		n.listeners = map[netip.AddrPort]*listener{}
	}
	l := &listener{network: n, addr: local, pending: make(chan *conn, backlog)}
	n.listeners[local] = l
	return l, nil
}

// ListenOn is Listen with the signature of net.Listen.
func (n *Network) ListenOn(_, addr string) (net.Listener, error) { return n.Listen(addr) }

// Dial connects to addr. As with TCP, the connection is established before the listener accepts it.
func (n *Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	remote, err := resolve(addr)
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if remote.Addr().IsUnspecified() {
		remote = netip.AddrPortFrom(loopback, remote.Port())
	}
	return n.connect(loopback, remote, newStream(new(sync.Mutex)), newStream(new(sync.Mutex)))
}

// connect hands one end of two new streams to the listener at remote, and returns the other end.
func (n *Network) connect(from netip.Addr, remote netip.AddrPort, up, down *stream) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[remote]
	if l == nil {
		l = n.listeners[netip.AddrPortFrom(netip.IPv6Unspecified(), remote.Port())]
	}
	if l == nil || len(l.pending) == backlog {
		return nil, refused(remote)
	}
	local := n.allocate(from)
	l.pending <- &conn{local: remote, remote: local, in: up, out: down}
	return &conn{local: local, remote: remote, in: down, out: up}, nil
}

// DialContext is Dial with the signature of net.Dialer.DialContext.
func (n *Network) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	return n.Dial(ctx, addr)
}

// allocate returns the next port of ip that has no listener.
func (n *Network) allocate(ip netip.Addr) (addr netip.AddrPort) {
	for range portCount {
		addr = netip.AddrPortFrom(ip, uint16(firstPort+n.allocated%portCount))
		n.allocated++
		if !n.inUse(addr) {
			break
		}
	}
	return addr
}

func (n *Network) inUse(addr netip.AddrPort) bool {
	for used := range n.listeners {
		anyHost := used.Addr().IsUnspecified() || addr.Addr().IsUnspecified()
		if used == addr || anyHost && used.Port() == addr.Port() {
			return true
		}
	}
	return false
}

// resolve parses addr. Like package net on a dual-stack host, it maps every unspecified host to "::".
func resolve(addr string) (netip.AddrPort, error) {
	host, service, err := net.SplitHostPort(addr)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return netip.AddrPort{}, &net.AddrError{Err: "invalid port", Addr: service}
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "" || ip.IsUnspecified():
		ip = netip.IPv6Unspecified()
	case host == "localhost":
		ip = loopback
	case err != nil:
		return netip.AddrPort{}, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return netip.AddrPortFrom(ip, uint16(port)), nil
}

func opError(op string, addr netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: err}
}

func refused(addr netip.AddrPort) error {
	return opError("dial", addr, os.NewSyscallError("connect", syscall.ECONNREFUSED))
}

type listener struct {
	network *Network
	addr    netip.AddrPort
	pending chan *conn // filled and closed under network.mu
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	if c, ok := <-l.pending; ok {
		return c, nil
	}
	return nil, opError("accept", l.addr, net.ErrClosed)
}

// Close frees the address, and closes the connections that were not accepted.
func (l *listener) Close() error {
	l.network.mu.Lock()
	open := l.network.listeners[l.addr] == l
	if open {
		delete(l.network.listeners, l.addr)
		close(l.pending)
	}
	l.network.mu.Unlock()
	if !open {
		return opError("close", l.addr, net.ErrClosed)
	}
	for c := range l.pending {
		_ = c.Close()
	}
	return nil
}
