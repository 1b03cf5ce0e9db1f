package kafka

import "time"

// A connection's reader reserves memory for each request before it decodes the request, and for a large frame before it
// reads the frame. While the reader waits, it holds nothing of the main budget, and TCP backpressure slows the client.
// produce_accounts.go decides which Produce requests must wait although the budget has room.

// admit waits until the limits on unanswered requests leave room for a complete frame that weighs n bytes. It returns
// false if the connection must close.
func (c *conn) admit(frame []byte, n int) bool {
	for first := true; c.ring.full(n); first = false {
		if first {
			c.srv.count.waitedRequests.Add(1)
		}
		select {
		case <-c.ring.popped:
		case <-c.dead:
			return false
		}
		if c.srv.draining.Load() {
			return false
		}
	}
	if c.rd.taken == 0 {
		return c.reserve(frame, n, nil)
	}
	c.srv.partial.release(int64(c.rd.taken))
	c.srv.budget.release(int64(c.rd.taken - n)) // the request is now responsible for the remaining bytes
	c.rd.taken = 0
	return true
}

// reserve reserves n bytes of the main budget and of a sub-budget, which may be nil, for the frame that begins with the
// given bytes. It waits if necessary, and returns false if the connection must close.
//
// A large frame reserves its full size before its buffer is allocated. If frames reserved bytes as they arrived,
// several half-read frames could fill the budget and deadlock. Its sub-budget is Server.partial, which prevents clients
// from exhausting the main budget by sending frame lengths without the bodies.
func (c *conn) reserve(head []byte, n int, sub *budget) bool {
	s, bytes := c.srv, int64(n)
	var to target
	if s.budget.underPressure(bytes) {
		to = c.targetOf(head)
	}
	c.rd.admitted = to.account
	if to.hasRoom(&s.budget) && s.budget.tryWithin(sub, bytes) {
		return true
	}
	switch {
	case sub != nil && !sub.fits(bytes):
		s.count.waitedPartialBytes.Add(1)
	case !s.budget.fits(bytes):
		s.count.waitedBrokerBytes.Add(1)
	default:
		s.count.waitedPartitionBytes.Add(1)
	}
	waiting := to // a copy, so that only a request that waits moves its target to the heap
	k := &claim{take: func() bool { return waiting.hasRoom(&s.budget) && s.budget.tryWithin(sub, bytes) }}
	if to.account.exists() {
		k.producer = c
	}
	return c.await(&s.budget, k, func() bool {
		if !s.budget.fits(bytes) { // stalled connections hold nothing of the sub-budget or of an account
			s.evictStalled()
		}
		// The client has given up by now, and would send the request again.
		if to.timeout > 0 && s.now()-k.since >= to.timeout && !to.hasRoom(&s.budget) {
			c.closeFor(closedOverloaded)
			return false
		}
		return true
	})
}

// reserveAcks0 reserves the bytes of p in the memory budget for acks=0 requests, waiting if necessary. It returns false
// if the connection closes first.
func (p *produce) reserveAcks0() bool {
	s := p.c.srv
	if !s.acks0.try(p.bytes) {
		account := p.charge.account()
		take := func() bool { return s.acks0.try(p.bytes) || account.trySpare(&s.acks0, p.bytes) }
		if !take() {
			s.count.waitedAcks0.Add(1)
			if !p.c.await(&s.acks0, &claim{take: take, producer: p.c}, func() bool { return true }) {
				return false
			}
		}
	}
	p.charge.addAcks0()
	return true
}

// await blocks the reader until a claim is taken. It returns false if the connection closes first, or if keepWaiting
// returns false. It calls keepWaiting at the start of the wait and after each evictInterval.
func (c *conn) await(b *budget, k *claim, keepWaiting func() bool) bool {
	k.ready, k.since = c.rd.room, c.srv.now()
	b.enqueue(k)
	ticker := time.NewTicker(c.srv.evictInterval())
	defer ticker.Stop()
	for !k.taken.Load() && !c.mustClose() && keepWaiting() {
		select {
		case <-k.ready:
		case <-ticker.C:
		case <-c.dead:
		}
	}
	return b.dequeue(k)
}

// mustClose reports whether the server is draining or the connection was killed.
func (c *conn) mustClose() bool {
	return c.srv.draining.Load() || c.killed.Load()
}

// longestOverloaded returns a connection whose Produce request has waited for memory for at least StallTimeout, or nil.
// The server does not notice if such a client has disconnected, because the connection's reader does not read.
func (s *Server) longestOverloaded() *conn {
	by := s.now() - s.cfg.StallTimeout
	if c := s.budget.oldestProducer(by); c != nil {
		return c
	}
	return s.acks0.oldestProducer(by)
}
