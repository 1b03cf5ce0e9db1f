package multiraft

import (
	"sync/atomic"
	"time"
)

// tailCache limits the total size of the recent entries that the groups of one worker cache in memory. It evicts the
// oldest entries first, across all groups. So a busy group has its newest entries in memory, and an idle group uses no
// cache memory. Leaders may displace most entries of followers, because peers and consumers mostly read from leaders.
// The worker owns the cache.
type tailCache struct {
	max           int64
	led, followed runQueue
	heads         runQueue // the runs that were evicted before they were applied; see entryheads.go
	headBytes     int64    // the memory of the heads that still exist

	now time.Duration // when the worker's current pass began; 0 unless Manager.paces

	withheld atomic.Int64 // lowers max; any goroutine may set it
}

const (
	// followedShare divides the size of the cache to give the bytes of followers that leaders cannot displace.
	followedShare = 4
	// headsShare divides the size of the cache to give the additional room for the heads of entries.
	headsShare = 4
)

// ScaleTail sets the size of the cache of recent entries to a percentage of Config.TailBytes. A worker's cache shrinks
// with the worker's next append. ScaleTail is safe for concurrent use.
func (m *Manager) ScaleTail(percent int64) {
	for _, w := range m.workers {
		w.tail.withheld.Store(w.tail.max / 100 * (100 - percent))
	}
}

// tailRun identifies the cached entries of one append to a groupLog. If a truncation has already removed these entries,
// evicting the tailRun does nothing.
type tailRun struct {
	log   *groupLog
	seq   uint64
	bytes int64
}

func (t *tailCache) bytes() int64 { return t.led.bytes + t.followed.bytes }

func (t *tailCache) limit() int64 { return max(0, t.max-t.withheld.Load()) }

func (t *tailCache) add(r tailRun) {
	if r.log.leads {
		t.led.push(r)
	} else {
		t.followed.push(r)
	}
	limit := t.limit()
	for t.bytes() > limit {
		from := &t.led
		if t.followed.bytes > limit/followedShare {
			from = &t.followed
		}
		old := from.pop()
		old.log.evict(old.seq)
	}
	t.limitHeads(limit / headsShare)
}

// runQueue is a queue that tracks the total size of its runs.
type runQueue struct {
	bytes  int64
	runs   []tailRun
	popped int // number of elements at the front of runs that have left the queue
}

func (q *runQueue) push(r tailRun) { q.runs, q.bytes = append(q.runs, r), q.bytes+r.bytes }

func (q *runQueue) oldest() tailRun { return q.runs[q.popped] }

func (q *runQueue) pop() tailRun {
	r := q.runs[q.popped]
	q.runs[q.popped] = tailRun{}
	q.bytes -= r.bytes
	if q.popped++; q.popped > len(q.runs)/2 {
		n := copy(q.runs, q.runs[q.popped:])
		clear(q.runs[n:])
		q.runs, q.popped = q.runs[:n], 0
	}
	return r
}
