package kafka

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// budget limits the memory, in bytes, that requests or responses use across the whole broker. Reserving and releasing
// bytes each take one atomic operation. The mutex guards only the queue of claims, which is empty unless the budget is
// under pressure.
//
// A release reserves bytes on behalf of the queued claims that fit, oldest first, and wakes only their goroutines. A
// claim that must wait therefore costs the other clients no context switch.
//
// No wake-up is lost. A waiter joins the queue and then serves the queue. The release method subtracts its bytes and
// then reads the queue. The atomics are sequentially consistent, so whichever goroutine runs later sees the other's
// write.
type budget struct {
	max  int64
	used atomic.Int64
	// withheld lowers the limit; see Server.ScaleBuffers. One reservation may cross the lowered limit, so that a large
	// request still gets its turn.
	withheld atomic.Int64
	// partial is the budget for incomplete frames, or nil. Its bytes do not count against the lowered limit, or one
	// slow client could block all other clients.
	partial *budget

	waiting atomic.Int32
	mu      sync.Mutex
	queue   []*claim // guarded by mu
}

// claim is a reservation that waits in the queue of a budget.
type claim struct {
	// take reserves the bytes if it can. It runs under the budget's mutex, on any goroutine.
	take  func() bool
	ready chan struct{} // capacity 1; signalled when take has succeeded
	taken atomic.Bool

	producer *conn         // set if the claim is for a Produce request
	since    time.Duration // when the wait began, measured from the server's start
}

// try reserves n bytes and reports whether it succeeded. If nothing is reserved yet, the reservation always succeeds,
// even if n exceeds the limit.
func (b *budget) try(n int64) bool {
	for {
		u := b.used.Load()
		if !b.fitsBeside(u, n) {
			return false
		}
		if b.used.CompareAndSwap(u, u+n) {
			return true
		}
	}
}

// tryWithin is like try, for bytes that also count against a sub-budget, which may be nil. Claims wait only in the
// queue of b, so a caller that fails must queue a claim, and a release of the sub-budget must precede a release of b.
func (b *budget) tryWithin(sub *budget, n int64) bool {
	if sub == nil {
		return b.try(n)
	}
	if !sub.try(n) {
		return false
	}
	ok := b.try(n)
	if !ok {
		sub.used.Add(-n)
	}
	return ok
}

// fits reports whether try would succeed.
func (b *budget) fits(n int64) bool { return b.fitsBeside(b.used.Load(), n) }

func (b *budget) fitsBeside(used, n int64) bool {
	return used <= 0 || used+n <= b.max && b.freeBeside(used) > 0
}

// limit returns the size of the budget, which ScaleBuffers may have lowered.
func (b *budget) limit() int64 { return b.max - b.withheld.Load() }

// free returns the bytes that are left. The result is negative after a reservation has crossed the limit.
func (b *budget) free() int64 { return b.freeBeside(b.used.Load()) }

func (b *budget) freeBeside(used int64) int64 {
	withheld := b.withheld.Load()
	if withheld > 0 && b.partial != nil {
		withheld = max(0, withheld-b.partial.used.Load())
	}
	return b.max - withheld - used
}

// ScaleBuffers sets the memory for requests and for Fetch responses to a percentage of the configured limits, from 1 to
// 100. It is safe for concurrent use.
func (s *Server) ScaleBuffers(percent int64) {
	for _, b := range []*budget{&s.partial, &s.budget, &s.slowFetches, &s.fetches} {
		b.withheld.Store(b.max / 100 * (100 - percent))
		b.release(0)
	}
}

// enqueue queues a claim, which may be taken at once. The caller must call dequeue when it has finished waiting.
func (b *budget) enqueue(c *claim) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue = append(b.queue, c)
	b.waiting.Store(int32(len(b.queue)))
	b.serve()
}

// dequeue ends the wait of a claim, and reports whether its bytes are reserved.
func (b *budget) dequeue(c *claim) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !c.taken.Load() {
		b.queue = slices.DeleteFunc(b.queue, func(other *claim) bool { return other == c })
		b.waiting.Store(int32(len(b.queue)))
	}
	return c.taken.Load()
}

// release returns n bytes to the budget, and serves the claims that then fit.
func (b *budget) release(n int64) {
	b.used.Add(-n)
	if b.waiting.Load() == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.serve()
}

// serve takes the claims that fit, in the order of their arrival. The caller holds b.mu.
func (b *budget) serve() {
	b.queue = slices.DeleteFunc(b.queue, func(c *claim) bool {
		if !c.take() {
			return false
		}
		c.taken.Store(true)
		signal(c.ready)
		return true
	})
	b.waiting.Store(int32(len(b.queue)))
}

// oldestProducer returns the connection whose Produce request has waited longest, if its wait began by the given time.
func (b *budget) oldestProducer(by time.Duration) *conn {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.queue {
		if c.producer != nil && c.since <= by && !c.producer.killed.Load() {
			return c.producer
		}
	}
	return nil
}
