package tcp

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// socketOf returns the TCP connection underlying nc, or nil if nc does not expose one.
func socketOf(nc net.Conn) *net.TCPConn {
	for {
		switch c := nc.(type) {
		case *net.TCPConn:
			return c
		case interface{ NetConn() net.Conn }: // implemented by tls.Conn and similar wrappers
			nc = c.NetConn()
		default:
			return nil
		}
	}
}

// tune sets the socket options for low latency and for detecting dead peers. It is best effort: the write and handshake
// deadlines work without these options.
func tune(nc net.Conn, keepAlive, unacknowledged time.Duration) {
	c := socketOf(nc)
	if c == nil {
		return
	}
	_ = c.SetNoDelay(true) // Go's default, set explicitly because latency depends on it
	_ = c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive / 3, Count: 3})
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unacknowledged.Milliseconds()))
		})
	}
}

// closeNow closes a connection without blocking. It closes the underlying socket first, because a graceful TLS close
// can block on a peer that has stopped reading.
func closeNow(nc net.Conn) {
	if c := socketOf(nc); c != nil {
		_ = c.Close()
	}
	_ = nc.Close()
}
