package kafka

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// A client that does not read its responses holds memory until WriteTimeout: its unsent response, and the requests that
// are queued behind that response. A few such clients can exhaust a budget, and many of them can take turns to keep it
// exhausted. A request that waits for a budget therefore closes the connections that have stalled for StallTimeout. No
// connection is closed early while the budgets have room, because a consumer may pause between two polls.

// evictInterval is how often a waiting request calls evictStalled.
func (s *Server) evictInterval() time.Duration { return max(s.cfg.StallTimeout/4, 1) }

// evictStalled closes the stalled connections. Only one of the waiting requests does the work in each interval.
func (s *Server) evictStalled() {
	now, interval := s.now(), s.evictInterval()
	if at := s.evictAt.Load(); int64(now) < at || !s.evictAt.CompareAndSwap(at, int64(now+interval)) {
		return
	}
	var stalled []*conn
	s.mu.Lock()
	for c := range s.conns {
		if since := time.Duration(c.sending.Load()); since > 0 && now-(since-1) >= s.cfg.StallTimeout {
			stalled = append(stalled, c)
		}
	}
	s.mu.Unlock()
	for _, c := range stalled {
		reset(c.nc) // otherwise the kernel would keep the unsent bytes
		c.kill(closedNoReader)
	}
}

// limitUnsent applies Config.UnsentBytesMax to a connection. Unlike a small send buffer, the limit does not reduce the
// throughput to a distant client. Errors are ignored, because the connection also works without the limit.
func limitUnsent(t *net.TCPConn, bytes int) {
	if bytes == 0 {
		return
	}
	if raw, err := t.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
		})
	}
}
