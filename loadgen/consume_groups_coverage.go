package loadgen

import (
	"context"
	"slices"
	"sort"
	"sync"
)

// A group's partition moves between members and between agents, and each new owner starts at the committed offset. To
// find the records that a group has received twice or not at all, each process keeps the offsets that its members have
// passed.

// offsetRun is the offsets [From, To).
type offsetRun struct{ From, To int64 }

// offsetSet is a sorted list of runs with gaps between them. It is immutable.
type offsetSet []offsetRun

func (s offsetSet) has(offset int64) bool {
	if len(s) == 0 || offset >= s[len(s)-1].To {
		return false
	}
	return s[sort.Search(len(s), func(i int) bool { return s[i].To > offset })].From <= offset
}

func (s offsetSet) with(run offsetRun) offsetSet {
	first := sort.Search(len(s), func(i int) bool { return s[i].To >= run.From })
	end := sort.Search(len(s), func(i int) bool { return s[i].From > run.To })
	if first < end {
		run = offsetRun{min(run.From, s[first].From), max(run.To, s[end-1].To)}
	}
	return slices.Concat(s[:first], offsetSet{run}, s[end:])
}

// count returns how many offsets of a run are in the set.
func (s offsetSet) count(within offsetRun) (n int64) {
	for _, run := range s {
		n += max(0, min(run.To, within.To)-max(run.From, within.From))
	}
	return n
}

// coverage is what the members of one group in one process have read from one partition.
type coverage struct {
	mu     sync.Mutex
	passed offsetSet // guarded by mu
}

// pass adds offsets, and returns the offsets that were passed before.
func (c *coverage) pass(run offsetRun) (before offsetSet) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before, c.passed = c.passed, c.passed.with(run)
	return before
}

// coverageStep returns the offsets that this process's group members have passed, as an []offsetSet in the order of
// positionsStep.
type coverageStep struct{}

func (coverageStep) apply(_ context.Context, l *load) (any, error) {
	list := make([]offsetSet, len(l.groups.covered))
	for i := range list {
		c := &l.groups.covered[i]
		c.mu.Lock()
		list[i] = c.passed
		c.mu.Unlock()
	}
	return list, nil
}

// joinCoverage combines what the groups have read in all processes, up to the given end offsets. It counts the offsets
// that no member has passed, and corrects the counts for the offsets that were passed in several processes.
func (s *session) joinCoverage(ends []int64) error {
	all, sum := make([]offsetSet, s.cfg.Groups*len(ends)), &s.tally.sum
	var twice int64
	err := ask(context.Background(), s.crew, coverageStep{}, func(_ *member, list []offsetSet) {
		for i, set := range list {
			for _, run := range set {
				twice, all[i] = twice+all[i].count(run), all[i].with(run)
			}
		}
	})
	for i, set := range all {
		run := offsetRun{s.first[i%len(ends)], ends[i%len(ends)]}
		s.passedOver += run.To - run.From - set.count(run)
	}
	// An offset without a record of this run was not counted twice. If there are such offsets, the exact number is
	// unknown, and the correction must not make records look missed.
	offsets := int64(s.cfg.Groups) * span(s.first, ends)
	if offsets != s.cfg.readsEach()*s.readable() {
		twice = min(twice, max(0, sum.Consumed-s.cfg.readsEach()*s.readable()))
	}
	sum.Consumed, sum.Redelivered = sum.Consumed-twice, sum.Redelivered+twice
	return err
}
