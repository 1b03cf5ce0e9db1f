package peers

import (
	"context"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// Network provides a node's listeners for clients, peers and operators, and its connections to peers.
type Network interface {
	Listen(addr string) (net.Listener, error)
	// Dial connects to addr. It gives up and returns an error when ctx ends.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// SystemNetwork is the TCP stack of the operating system.
type SystemNetwork struct{}

// Listen implements Network.
func (SystemNetwork) Listen(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

// Dial implements Network.
func (SystemNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", addr)
	if err == nil {
		watchSocket(c)
	}
	return c, err
}

// LookupHost returns the IP addresses of a host.
func (SystemNetwork) LookupHost(ctx context.Context, name string) ([]string, error) {
	return net.DefaultResolver.LookupHost(ctx, name)
}

const (
	// tcpUserTimeout is how long sent data and keep-alive probes may stay unacknowledged. With the system's default, a
	// dead connection would be kept for minutes, and would retransmit only rarely after its link has returned.
	tcpUserTimeout = 5 * time.Second
	// keepAliveIdle is how long a connection may be silent before the kernel probes it. An idle connection over a dead
	// link thus closes as early as a busy one, and does not swallow the next message.
	keepAliveIdle = 3 * time.Second
)

// watchSocket makes the kernel close a TCP connection whose link drops all packets. It is best effort.
func watchSocket(nc net.Conn) {
	c, ok := nc.(*net.TCPConn)
	if !ok {
		return
	}
	_ = c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAliveIdle, Interval: time.Second})
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(tcpUserTimeout.Milliseconds()))
		})
	}
}
