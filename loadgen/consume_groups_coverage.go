package loadgen

import (
	"context"

	"dyno/loadgen/internal/consume"
)

// coverageStep returns the offsets that this process's group members have passed, as a []consume.OffsetSet in the order
// of positionsStep.
type coverageStep struct{}

func (coverageStep) apply(_ context.Context, l *load) (any, error) {
	return l.groups.Coverage(), nil
}

// joinCoverage combines what the groups have read in all processes, up to the given end offsets. It counts the offsets
// that no member has passed, and corrects the counts for the offsets that were passed in several processes.
func (s *session) joinCoverage(ends []int64) error {
	all, sum := make([]consume.OffsetSet, s.cfg.Groups*len(ends)), &s.tally.sum
	var twice int64
	err := ask(context.Background(), s.crew, coverageStep{}, func(_ *member, list []consume.OffsetSet) {
		for i, set := range list {
			for _, run := range set {
				twice, all[i] = twice+all[i].Count(run), all[i].With(run)
			}
		}
	})
	for i, set := range all {
		run := consume.OffsetRun{From: s.first[i%len(ends)], To: ends[i%len(ends)]}
		s.passedOver += run.To - run.From - set.Count(run)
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
