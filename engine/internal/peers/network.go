package peers

import (
	"context"
	"net"
	"syscall"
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

// tcpUserTimeout is how long sent data may stay unacknowledged. With the system's default, a dead connection would be
// kept for minutes, even if the peer had restarted by then.
const tcpUserTimeout = 5 * time.Second

// Dial implements Network.
func (SystemNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { // best effort
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(tcpUserTimeout.Milliseconds()))
		})
	}}
	return d.DialContext(ctx, "tcp", addr)
}
