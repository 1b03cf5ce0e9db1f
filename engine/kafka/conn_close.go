package kafka

import (
	"errors"
	"io"
	"net"
	"os"
	"time"

	"dyno/internal/tlsconn"
)

// A connection ends in one of two ways. If the client disconnects, the server shuts down or a frame is invalid, the
// reader closes the request queue (the ring). The writer then answers the queued requests and closes the socket.
// Alternatively, the writer or Server.Close calls the kill method, which stops both goroutines immediately.

// closeFor records why the connection is closing. Only the first reason is kept.
func (c *conn) closeFor(closeReason reason) { c.cause.CompareAndSwap(0, 1+int32(closeReason)) }

func (c *conn) closeReason() reason { return reason(max(c.cause.Load()-1, 0)) }

// kill closes the connection immediately. It is idempotent and safe to call from any goroutine.
func (c *conn) kill(closeReason reason) {
	c.closeFor(closeReason)
	if c.killed.CompareAndSwap(false, true) {
		c.srv.count.closed[c.closeReason()].Add(1)
		close(c.dead)
		c.cancel()
		if c.srv.draining.Load() && c.isQuiet() {
			reset(c.nc)
		}
		_ = c.nc.Close()
	}
}

// quietAfter is how long after the last socket write we assume that all responses have reached the client.
const quietAfter = 50 * time.Millisecond

// isQuiet reports whether the client should have received all responses by now.
func (c *conn) isQuiet() bool {
	last := time.Duration(c.answered.Load())
	return last == 0 || c.srv.now()-last >= quietAfter
}

// reset makes a later Close of nc send a TCP RST instead of a FIN. This helps clients in two ways when a node stops.
//
// A client that has just connected treats a reset as a lost connection and retries. It treats EOF as a sign of an
// incompatible broker, such as one that requires TLS, and fails its requests.
//
// Some clients, such as franz-go, do not watch idle connections, and may write their next request after a FIN. Such a
// client cannot know that the broker never read the request, so it must back off before retrying. After a reset the
// write fails, and the client reconnects immediately.
func reset(nc net.Conn) {
	if t, ok := nc.(*tlsconn.Conn); ok {
		nc = t.NetConn()
	}
	if t, ok := nc.(*net.TCPConn); ok {
		_ = t.SetLinger(0)
	}
}

// stopReading makes the connection's reader goroutine exit. Requests that were already read are still answered.
func (c *conn) stopReading() {
	c.closeFor(closedDrain)
	_ = c.nc.SetReadDeadline(time.Unix(1, 0))
	signal(c.rd.room)
	signal(c.ring.popped)
}

func frameCloseReason(err error) reason {
	switch {
	case errors.Is(err, errNotServed):
		return closedVersion
	case errors.Is(err, errNotLoggedIn):
		return closedNotLoggedIn
	case errors.Is(err, errFrameTooLarge):
		return closedTooLarge
	}
	return closedGarbage
}

// readFailed handles an error from a socket read, and reports whether the reader goroutine must exit.
func (c *conn) readFailed(err error) bool {
	switch {
	case err == nil:
		return false
	case c.srv.draining.Load(), c.dismissed.Load():
		c.closeFor(closedDrain)
	case errors.Is(err, os.ErrDeadlineExceeded) && c.rd.partial():
		c.closeFor(closedSlow)
	case errors.Is(err, os.ErrDeadlineExceeded) && c.ring.length() > 0:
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

func writeCloseReason(err error) reason {
	if t, ok := err.(net.Error); ok && t.Timeout() {
		return closedNoReader
	}
	return closedNetwork
}

// cleanup closes the socket, waits for the reader goroutine, and releases the memory reservations of the requests that
// are still queued.
func (c *conn) cleanup() {
	c.kill(closedByClient)
	<-c.eof
	c.srv.closeLog.write(c.srv.cfg.Log, c.closeReason(), c.nc, c.offendingRequest())
	for {
		e, ok, _ := c.ring.first()
		if !ok {
			break
		}
		if e.prod == nil {
			c.srv.budget.release(int64(e.bytes))
		}
		c.ring.pop()
	}
	c.releaseFetched()
	c.closeSession()
	if c.wr.timer != nil {
		c.wr.timer.Stop()
	}
	c.wr.alarm.Stop()
	c.srv.unregister(c)
}

// offendingRequest returns the bytes received of the request that caused the connection to close, if there is such a
// request. The connection's reader goroutine must have exited.
func (c *conn) offendingRequest() []byte {
	why := c.closeReason()
	if c.rd.session.bare { // The bytes may be a password.
		return nil
	}
	if c.rd.refused != nil || why == closedNoReader || why == closedUnacked {
		return c.rd.refused
	}
	return c.rd.buf[min(c.rd.r+prefixBytes, c.rd.w):c.rd.w]
}
