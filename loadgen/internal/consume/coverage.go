package consume

import (
	"slices"
	"sort"
	"sync"
)

// A group's partition moves between members and between agents, and each new owner starts at the committed offset. To
// find the records that a group has received twice or not at all, each process keeps the offsets that its members have
// passed.

// OffsetRun is the offsets [From, To).
type OffsetRun struct{ From, To int64 }

// OffsetSet is a sorted list of runs with gaps between them. It is immutable.
type OffsetSet []OffsetRun

// Has reports whether an offset is in the set.
func (s OffsetSet) Has(offset int64) bool {
	if len(s) == 0 || offset >= s[len(s)-1].To {
		return false
	}
	return s[sort.Search(len(s), func(i int) bool { return s[i].To > offset })].From <= offset
}

// With returns the union of the set and a run.
func (s OffsetSet) With(run OffsetRun) OffsetSet {
	first := sort.Search(len(s), func(i int) bool { return s[i].To >= run.From })
	end := sort.Search(len(s), func(i int) bool { return s[i].From > run.To })
	if first < end {
		run = OffsetRun{min(run.From, s[first].From), max(run.To, s[end-1].To)}
	}
	return slices.Concat(s[:first], OffsetSet{run}, s[end:])
}

// Count returns how many offsets of a run are in the set.
func (s OffsetSet) Count(within OffsetRun) (n int64) {
	for _, run := range s {
		n += max(0, min(run.To, within.To)-max(run.From, within.From))
	}
	return n
}

// coverage is what the members of one group in one process have read from one partition.
type coverage struct {
	mu     sync.Mutex
	passed OffsetSet // guarded by mu
}

// pass adds offsets, and returns the offsets that were passed before.
func (c *coverage) pass(run OffsetRun) (before OffsetSet) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before, c.passed = c.passed, c.passed.With(run)
	return before
}

// Coverage returns the offsets that this process's members have passed, in the order of Positions.
func (g *Groups) Coverage() []OffsetSet {
	list := make([]OffsetSet, len(g.covered))
	for i := range list {
		c := &g.covered[i]
		c.mu.Lock()
		list[i] = c.passed
		c.mu.Unlock()
	}
	return list
}
