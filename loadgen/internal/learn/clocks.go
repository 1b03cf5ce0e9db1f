package learn

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// All topics share one period, so a topic whose producers have a wrong clock cannot be learnt with the other topics.

// dropTopicsAhead leaves out the topics whose timestamps end in the future, if another topic has current timestamps.
// Without such a topic, the clock of this machine may be the wrong one.
func (s *source) dropTopicsAhead(ctx context.Context, now int64) {
	if len(s.topics) == 1 {
		return
	}
	horizon := now + clockSlack
	ahead := s.listWithin(ctx, s.partitions(hasRecords), horizon+1)
	if len(ahead) == 0 {
		return
	}
	others := s.partitions(func(p *partition) bool { _, isAhead := ahead[p]; return hasRecords(p) && !isAhead })
	current := map[*topic]bool{}
	for p := range s.listWithin(ctx, others, now-staleAfter.Milliseconds()) {
		current[p.topic] = true
	}
	if len(current) == 0 {
		return
	}
	byLength := func(a, b *partition) int { return cmp.Compare(a.end-a.begin, b.end-b.begin) }
	for _, t := range s.topics {
		if current[t] || len(t.partitions) == 0 {
			continue
		}
		longest := slices.MaxFunc(t.partitions, byLength)
		first, isAhead := ahead[longest]
		if !isAhead || s.timeline(longest).end(ctx, first, horizon) <= horizon {
			continue
		}
		s.report.failf("topic %s is left out, because its timestamps lie in the future, unlike those of the other "+
			"topics: learn it alone", t.name)
		for _, p := range t.partitions {
			p.begin = p.end
		}
	}
}

// reportTopicsBehind reports the topics that have no timestamp in the period, although records with old timestamps are
// arriving.
func (s *source) reportTopicsBehind(ctx context.Context, per *period) {
	var idle []*partition
	for _, t := range s.topics {
		if !slices.ContainsFunc(t.partitions, func(p *partition) bool { return p.offsets() > 0 }) {
			idle = append(idle, t.partitions...)
		}
	}
	idle = slices.DeleteFunc(idle, func(p *partition) bool { return !hasRecords(p) || p.unlisted })
	ends, _ := s.list(ctx, idle, latest) // a partition that fails counts as idle
	grown := slices.DeleteFunc(idle, func(p *partition) bool { return ends[p].offset <= p.end })
	fresh, err := s.list(ctx, grown, per.earliest)
	if err != nil {
		return
	}
	for _, p := range grown {
		if fresh[p].offset < 0 {
			s.report.failf("topic %s is left out, because its new records have timestamps from before %s UTC: "+
				"learn it alone", p.topic.name, time.UnixMilli(per.earliest).UTC().Format(time.DateTime))
		}
	}
}
