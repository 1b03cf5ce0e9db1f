package kafka

import (
	"sync"
	"sync/atomic"
)

// budget limits the memory, in bytes, that requests use across the whole broker. Reserving and releasing bytes each
// take one atomic operation. The mutex guards only the list of waiters and is used only when the budget is exhausted,
// so a release never blocks for long.
//
// No wake-up is lost. A waiter joins the list and then retries its reservation. The release method subtracts its bytes
// and then reads the list. The atomics are sequentially consistent, so whichever goroutine runs later sees the other's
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
	list    []chan struct{} // waiters, each of capacity 1; guarded by mu
}

// try reserves n bytes and reports whether it succeeded. If nothing is reserved yet, the reservation always succeeds,
// even if n exceeds the limit.
func (b *budget) try(n int64) bool {
	for {
		u := b.used.Load()
		if u > 0 && (u+n > b.max || b.reachesLowered(u)) {
			return false
		}
		if b.used.CompareAndSwap(u, u+n) {
			return true
		}
	}
}

// reachesLowered reports whether the limit is lowered, and the given use reaches the lowered limit.
func (b *budget) reachesLowered(used int64) bool {
	withheld := b.withheld.Load()
	if withheld > 0 && b.partial != nil {
		used -= b.partial.used.Load()
	}
	return withheld > 0 && used >= b.max-withheld
}

// ScaleBuffers sets the memory for requests and for Fetch responses to a percentage of the configured limits, from 1 to
// 100. It is safe for concurrent use.
func (s *Server) ScaleBuffers(percent int64) {
	for _, b := range []*budget{&s.budget, &s.partial, &s.fetches} {
		b.withheld.Store(b.max / 100 * (100 - percent))
		b.release(0)
	}
}

// wait registers ch to be signalled on every release. The caller must retry its reservation before it blocks on ch, and
// must call cancelWait when it has finished waiting.
func (b *budget) wait(ch chan struct{}) {
	b.mu.Lock()
	b.list = append(b.list, ch)
	b.waiting.Store(int32(len(b.list)))
	b.mu.Unlock()
}

// cancelWait removes ch from the waiter list.
func (b *budget) cancelWait(ch chan struct{}) {
	b.mu.Lock()
	for i := range b.list {
		if b.list[i] == ch {
			b.list = append(b.list[:i], b.list[i+1:]...)
			break
		}
	}
	b.waiting.Store(int32(len(b.list)))
	b.mu.Unlock()
}

// release returns n bytes to the budget and wakes all waiters.
func (b *budget) release(n int64) {
	b.used.Add(-n)
	if b.waiting.Load() == 0 {
		return
	}
	b.mu.Lock()
	for _, ch := range b.list {
		signal(ch)
	}
	b.mu.Unlock()
}
