package kafka

import "time"

// Config.FetchBrokerBytesMax is the memory budget for all Fetch responses of the broker. Before reading, a Fetch
// reserves its maximum response size. It then shrinks the reservation to the bytes that it read, and releases those
// bytes after the response is written. A connection must not wait for room in the budget while it holds a reservation.
// It therefore first flushes its earlier responses, and a waiting Fetch discards its batches before it reads again.
//
// While the budget is exhausted, responses are limited to a fair share, so that many consumers get a turn, and so that
// small reservations cannot keep a large reservation waiting forever. Clients that do not read their responses are
// disconnected; see slow_clients.go.
//
// A consumer holds its reservation for long if its link is slow, or if it reads old records from a slow disk. Such
// consumers together may use only half of the budget. With the consumers whose pace is not known yet, they may use
// three quarters. The rest stays free for the fast consumers.

// pace classifies a consumer by how long its last responses with records have held their memory.
type pace int8

const (
	paceFast    pace = iota - 1 // the last response took less than slowFetch
	paceUnknown                 // the connection is new, or one slow response has followed a fast response
	paceSlow

	slowFetch = 250 * time.Millisecond
	// fastShare divides the budget to give the part that only fast consumers may use. A part of the same size is closed
	// to the slow consumers, so that new consumers get their turn.
	fastShare = 4
)

// fairShare returns the size limit of a response while the budget is exhausted. It is also the smallest reservation,
// because a Fetch reads its first batch whole, however few bytes it asks for.
func (s *Server) fairShare() int64 { return max(1, min(1<<20, s.cfg.FetchBrokerBytesMax/32)) }

// maxReplyBytes returns the largest response size that f's limits allow. If the first batch exceeds these limits, the
// excess is charged to the budget after the batch has been read.
func (f *fetch) maxReplyBytes() int64 {
	n := 0
	for _, p := range f.active {
		n += max(int(p.max), 0)
		if n >= f.maxBytes {
			return int64(f.maxBytes)
		}
	}
	return int64(n)
}

// readFetch reads the active partitions after reserving room in the budget for Fetch responses. It waits for room
// until the given deadline. If the wait times out or the connection closes, f gets no batches, as if there were no new
// records. The client then fetches again.
func (c *conn) readFetch(f *fetch, end time.Duration) (bytes int, failed bool) {
	c.releaseFetched()
	share := c.srv.fairShare()
	n := max(f.maxReplyBytes(), share)
	f.noBudget = false
	// Fast consumers can become slow together, so the last part of the budget is given out only in fair shares.
	if b := &c.srv.fetches; !b.fits(n+b.limit()/fastShare) || !c.srv.tryFetch(c.wr.pace, n) {
		n, f.maxBytes = share, min(f.maxBytes, int(share))
		if f.noBudget = !c.reserveFetch(n, end); f.noBudget {
			n = 0
		}
		c.authorizeFetch(f) // an ACL may have been deleted during the wait
	}
	c.wr.reserved = c.srv.now()
	bytes, failed = f.read()
	c.srv.count.fetchVisits.Add(int64(len(f.active)))
	c.wr.fetched = int64(bytes)
	c.srv.releaseFetch(c.wr.pace, n-int64(bytes))
	return bytes, failed
}

// tryFetch reserves n bytes for a consumer of the given pace, and reports whether it succeeded.
func (s *Server) tryFetch(p pace, n int64) bool {
	if p == paceFast {
		return s.fetches.try(n)
	}
	slow := &s.slowFetches
	if p == paceSlow && !slow.fits(n+s.fetches.limit()/fastShare) {
		return false
	}
	return s.fetches.tryWithin(slow, n)
}

func (s *Server) releaseFetch(p pace, n int64) {
	if p != paceFast {
		s.slowFetches.release(n)
	}
	s.fetches.release(n)
}

// releaseFetched releases the memory that the connection's last Fetch reserved. Call it only after the batches of that
// Fetch have been written to the socket, or just before they are discarded.
func (c *conn) releaseFetched() {
	c.wr.buffers.Release()
	if n := c.wr.fetched; n != 0 {
		c.wr.fetched = 0
		c.srv.releaseFetch(c.wr.pace, n)
	}
}

// notePace classifies the consumer after it has been sent a response with records, at the given time.
func (c *conn) notePace(now time.Duration) {
	if now-c.wr.reserved < slowFetch {
		c.wr.pace = paceFast
	} else {
		c.wr.pace = min(c.wr.pace+1, paceSlow)
	}
}

// reserveFetch reserves n bytes, and waits for them until the given deadline.
func (c *conn) reserveFetch(n int64, end time.Duration) bool {
	s, pace := c.srv, c.wr.pace
	if s.tryFetch(pace, n) {
		return true
	}
	s.count.waitedFetchBytes.Add(1)
	if c.wr.room == nil {
		c.wr.room = make(chan struct{}, 1)
	}
	k := &claim{take: func() bool { return s.tryFetch(pace, n) }, ready: c.wr.room}
	s.fetches.enqueue(k)
	for open := true; open && !k.taken.Load(); {
		s.evictStalled()
		left := end - s.now()
		if left <= 0 {
			break
		}
		select {
		case <-k.ready:
		case <-c.after(min(left, s.evictInterval())):
		case <-c.eof:
			open = false
		case <-c.dead:
			open = false
		}
	}
	return s.fetches.dequeue(k)
}
