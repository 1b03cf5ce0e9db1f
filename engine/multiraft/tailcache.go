package multiraft

import "sync/atomic"

// tailCache limits the total size of the recent entries that the groups of one worker cache in memory. It evicts the
// oldest entries first, across all groups. So a busy group has its newest entries in memory, and an idle group uses no
// cache memory. The worker owns the cache.
type tailCache struct {
	max, bytes int64
	fifo       []tailRun
	head       int // number of elements at the front of fifo that are already evicted

	withheld atomic.Int64 // lowers max; any goroutine may set it
}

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

func (t *tailCache) add(r tailRun) {
	t.fifo = append(t.fifo, r)
	t.bytes += r.bytes
	for t.bytes > t.max-t.withheld.Load() && t.head < len(t.fifo) {
		old := t.fifo[t.head]
		t.fifo[t.head] = tailRun{}
		t.head++
		t.bytes -= old.bytes
		old.log.evict(old.seq)
	}
	if t.head > len(t.fifo)/2 {
		n := copy(t.fifo, t.fifo[t.head:])
		clear(t.fifo[n:])
		t.fifo, t.head = t.fifo[:n], 0
	}
}
