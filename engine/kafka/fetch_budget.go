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
	if b := &c.srv.fetches; b.waiting.Load() > 0 || !b.try(n) {
		n, f.maxBytes = share, min(f.maxBytes, int(share))
		if f.noBudget = !c.reserveFetch(n, end); f.noBudget {
			n = 0
		}
		c.authorizeFetch(f) // an ACL may have been deleted during the wait
	}
	bytes, failed = f.read()
	c.srv.count.fetchVisits.Add(int64(len(f.active)))
	c.wr.fetched = int64(bytes)
	c.srv.fetches.release(n - int64(bytes))
	return bytes, failed
}

// releaseFetched releases the memory that the connection's last Fetch reserved. Call it only after the batches of that
// Fetch have been written to the socket, or just before they are discarded.
func (c *conn) releaseFetched() {
	c.wr.buffers.Release()
	if n := c.wr.fetched; n != 0 {
		c.wr.fetched = 0
		c.srv.fetches.release(n)
	}
}

func (c *conn) reserveFetch(n int64, end time.Duration) bool {
	b := &c.srv.fetches
	if b.try(n) {
		return true
	}
	c.srv.count.waitedFetchBytes.Add(1)
	if c.wr.room == nil {
		c.wr.room = make(chan struct{}, 1)
	}
	b.wait(c.wr.room)
	defer b.cancelWait(c.wr.room)
	for !b.try(n) {
		left, next := end-c.srv.now(), c.srv.evictStalled()
		if left <= 0 {
			return false
		}
		select {
		case <-c.wr.room:
		case <-c.after(min(left, next)):
		case <-c.eof:
			return false
		case <-c.dead:
			return false
		}
	}
	return true
}
