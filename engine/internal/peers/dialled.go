package peers

import (
	"net"
	"slices"
	"sync"
)

// dialledConns holds the open connections that this node has dialled. A machine that vanishes closes no connection. If
// its node starts elsewhere, the node's first greeting closes the connections to the former process, which would
// otherwise swallow messages until each of them times out.
type dialledConns struct {
	mu   sync.Mutex
	open []*dialledConn
}

// dialledConn is a connection whose peer has sent a greeting.
type dialledConn struct {
	net.Conn
	peer greeting
	set  *dialledConns
}

func (d *dialledConns) add(c net.Conn, peer greeting) net.Conn {
	conn := &dialledConn{c, peer, d}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open = append(d.open, conn)
	return conn
}

// closeOlderThan closes the connections to earlier processes on the peer's data directory. Those processes have ended,
// because a directory has a lock.
func (d *dialledConns) closeOlderThan(peer greeting) {
	var stale []*dialledConn
	d.mu.Lock()
	for _, c := range d.open {
		if c.peer.Node == peer.Node && c.peer.Directory == peer.Directory && c.peer.Incarnation < peer.Incarnation {
			stale = append(stale, c)
		}
	}
	d.mu.Unlock()
	for _, c := range stale {
		_ = c.Close()
	}
}

// Close implements net.Conn.
func (c *dialledConn) Close() error {
	c.set.mu.Lock()
	c.set.open = slices.DeleteFunc(c.set.open, func(o *dialledConn) bool { return o == c })
	c.set.mu.Unlock()
	return c.Conn.Close()
}

// NetConn returns the underlying connection, so that its owner can set socket options.
func (c *dialledConn) NetConn() net.Conn { return c.Conn }

// Unwrap returns the connection to which writes pass unchanged, so that the transport can use writev.
func (c *dialledConn) Unwrap() net.Conn { return c.Conn }
