package multiraft

import (
	"slices"
	"sync/atomic"
	"time"
)

// tailCache limits the total size of the recent entries that the groups of one worker cache in memory. It evicts the
// oldest entries first, across all groups. So a busy group has its newest entries in memory, and an idle group uses no
// cache memory. Leaders may displace most entries of followers, because peers and consumers mostly read from leaders.
// The worker owns the cache. intake.go limits the read buffers that the entries keep alive.
type tailCache struct {
	max           int64
	led, followed runQueue
	heads         runQueue // the runs that were evicted before they were applied; see entryheads.go
	headBytes     int64    // the memory of the heads that still exist
	held          int64    // the memory of the entries that still exist; the queues also count truncated entries
	closed        int      // the groupLogs that were closed since the queues were last purged

	published atomic.Int64 // see Manager.CachedBytes

	now time.Duration // when the worker's current pass began; 0 unless Manager.paces

	withheld atomic.Int64 // lowers max; any goroutine may set it
}

const (
	// followedShare divides the size of the cache to give the bytes of followers that leaders cannot displace.
	followedShare = 4
	// headsShare divides the size of the cache to give the additional room for the heads of entries.
	headsShare = 4
	// runsPerClosed is the number of queued runs for which one closed groupLog may stay in memory.
	runsPerClosed = 32
)

// ScaleTail sets the size of the cache of recent entries to a percentage of Config.TailBytes. A worker's cache shrinks
// with the worker's next append. ScaleTail is safe for concurrent use.
func (m *Manager) ScaleTail(percent int64) {
	for _, w := range m.workers {
		w.tail.withheld.Store(w.tail.max / 100 * (100 - percent))
	}
}

// CachedBytes returns the memory of the entries that the workers cache or have read for lagging replicas.
func (m *Manager) CachedBytes() (bytes int64) {
	for _, w := range m.workers {
		bytes += w.tail.published.Load()
	}
	return bytes
}

// publishCachedBytes runs after each pass of the worker.
func (w *worker) publishCachedBytes() {
	if bytes := w.tail.held + w.tail.headBytes + w.ahead.bytes; bytes != w.tail.published.Load() {
		w.tail.published.Store(bytes)
	}
}

// tailRun identifies the cached entries of one append to a groupLog. If a truncation has already removed these entries,
// evicting the tailRun does nothing.
type tailRun struct {
	log    *groupLog
	seq    uint64
	bytes  uint32
	intake intakeMark // at the append
}

func (t *tailCache) bytes() int64 { return t.led.bytes + t.followed.bytes }

func (t *tailCache) limit() int64 { return max(0, t.max-t.withheld.Load()) }

func (t *tailCache) add(r tailRun) {
	to := &t.followed
	if r.log.leads {
		to = &t.led
	}
	r.intake = to.intake.mark()
	to.push(r)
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

// noteClosed removes the runs of closed groupLogs from the queues, because a run keeps its groupLog and the group's
// Cold store in memory. It waits for enough closed logs that each costs a constant amount of work.
func (t *tailCache) noteClosed() {
	t.closed++
	if t.closed*runsPerClosed < len(t.led.runs)+len(t.followed.runs)+len(t.heads.runs) {
		return
	}
	t.closed = 0
	t.led.purge()
	t.followed.purge()
	t.heads.purge()
}

// runQueue is a queue that tracks the total size of its runs.
type runQueue struct {
	intake *intake // of the read buffers that the entries point into; may be nil
	bytes  int64
	runs   []tailRun
	popped int // number of elements at the front of runs that have left the queue
}

func (q *runQueue) push(r tailRun) { q.runs, q.bytes = append(q.runs, r), q.bytes+int64(r.bytes) }

func (q *runQueue) oldest() tailRun { return q.runs[q.popped] }

func (q *runQueue) pop() tailRun {
	r := q.runs[q.popped]
	q.runs[q.popped] = tailRun{}
	q.bytes -= int64(r.bytes)
	q.popped++
	if q.popped > len(q.runs)/2 {
		n := copy(q.runs, q.runs[q.popped:])
		clear(q.runs[n:])
		q.runs, q.popped = q.runs[:n], 0
	}
	return r
}

// purge removes the runs of closed groupLogs.
func (q *runQueue) purge() {
	q.runs = slices.DeleteFunc(q.runs, func(r tailRun) bool { return r.log == nil || r.log.closed })
	if len(q.runs) < cap(q.runs)/4 {
		q.runs = append([]tailRun(nil), q.runs...)
	}
	q.bytes, q.popped = 0, 0
	for _, r := range q.runs {
		q.bytes += int64(r.bytes)
	}
}
