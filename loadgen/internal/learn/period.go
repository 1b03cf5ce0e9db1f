package learn

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"
)

const (
	stepsMax = 60
	// lookupsMax limits the timestamp lookups for the rate curve, because each lookup makes a broker read its log.
	lookupsMax  = 100_000
	lookupBytes = 40     // an upper bound on one partition's part of a ListOffsets response
	clockSlack  = 60_000 // the ms by which the producers' clocks may differ without being wrong
	aheadMax    = 500    // a timestamp that is more than this many ms ahead needs the support of other records
	// maxMillis is later than any timestamp in ms, us or ns, and leaves room for additions.
	maxMillis = 1 << 62
	// endsChecked limits the partitions whose ends are read. The check of the starts ends after startsChecked
	// partitions in a row have passed it.
	endsChecked, startsChecked = 8, 16
)

// period is the time that is learnt. Its times are Unix timestamps in ms.
type period struct {
	earliest int64 // the earliest time that the user asked for
	from, to int64 // both are 0 if there is a flaw
	first    int64 // the time of the first record; it is later than from if the period has an idle start
	before   int64 // the number of offsets before the period
	steps    int
	listed   time.Time // when the end offsets were listed
	flaw     string    // why the timestamps delimit no period
}

func (p *period) length() time.Duration { return time.Duration(p.to-p.from) * time.Millisecond }

func (p *period) seconds() int64 { return (p.to - p.from + 500) / 1000 }

// slack returns the ms by which a timestamp may be off without changing the rate curve much.
func (p *period) slack() int64 { return max((p.to-p.from)/int64(p.steps), 1000) }

// start returns the time at which a step begins.
func (p *period) start(step int) int64 { return p.from + (p.to+1-p.from)*int64(step)/int64(p.steps) }

// findLogs lists the first and the end offset of every partition. A partition that fails counts as empty.
func (s *source) findLogs(ctx context.Context) {
	all := s.partitions(func(*partition) bool { return true })
	begins, err := s.list(ctx, all, earliest)
	all = slices.DeleteFunc(all, func(p *partition) bool { _, ok := begins[p]; return !ok })
	ends, endErr := s.list(ctx, all, latest)
	for p, end := range ends {
		p.begin, p.end = max(begins[p].offset, 0), end.offset
	}
	if err = cmp.Or(err, endErr); err != nil {
		s.report.failf("%v", err)
		return
	}
	for _, t := range s.topics {
		if !slices.ContainsFunc(t.partitions, hasRecords) {
			s.report.notef("topic %s is empty", t.name)
		}
	}
}

func hasRecords(p *partition) bool { return p.end > p.begin }

// useWholeLogs puts all records into the period, as one step. It is for timestamps that cannot delimit a period.
func (s *source) useWholeLogs() {
	for _, p := range s.partitions(hasRecords) {
		p.bounds = []int64{p.begin, p.end}
	}
}

// findPeriod finds the period that ends with the newest record and lasts at most as long as given. It sets the bounds
// of the partitions. If there is no such period, it uses the whole logs.
func (s *source) findPeriod(ctx context.Context, last time.Duration) *period {
	per := &period{steps: 1, listed: time.Now()}
	flawed := func(flaw string) *period {
		s.useWholeLogs()
		return &period{steps: 1, listed: per.listed, flaw: flaw}
	}
	const notFound = "the search for the period has not finished"
	s.checks.left = s.meter.left() / 4
	now := per.listed.UnixMilli()
	s.dropTopicsAhead(ctx, now)
	filled := s.partitions(hasRecords)
	switch per.to = s.findEnd(ctx, filled, now+aheadMax); {
	case !slices.ContainsFunc(filled, listable):
		return flawed(notFound)
	case per.to <= 0:
		return flawed("the records have no timestamps")
	case per.to > now*30 || per.to < now/30: // another unit is off by a factor of at least 1,000
		return flawed("the timestamps are not Unix times in milliseconds")
	case per.to > now+clockSlack:
		s.report.notef("the timestamps lie in the future: a producer's clock is wrong, or it sets other times")
	}
	per.earliest = max(per.to-last.Milliseconds(), 1)
	firsts := s.findFirsts(ctx, filled, per)
	if kept := retainedSince(firsts); kept > per.earliest && kept < per.to {
		per.earliest = kept
		firsts = s.findFirsts(ctx, filled, per)
		s.report.notef("the period is shorter than --last, because retention has deleted earlier records")
	}
	if len(firsts) == 0 {
		return flawed(notFound)
	}
	per.first = per.to
	cleaned := s.countCleaned(ctx, filled)
	for _, p := range filled {
		if first, ok := firsts[p]; ok {
			per.first, p.bounds = min(per.first, max(first.millis, per.earliest)), []int64{first.offset}
		}
		if p.bounds != nil || listable(p) {
			per.before += max(p.end-p.begin-p.offsets()-cleaned[p], 0)
		}
	}
	s.noteCleaned(cleaned)
	per.from = per.first
	if per.before > 0 {
		per.from = per.earliest
	}
	lookups := min(lookupsMax, s.meter.left()/8/lookupBytes)
	per.steps = int(max(min(stepsMax, per.seconds(), lookups/int64(len(firsts)+16)), 1))
	s.findSteps(ctx, per, firsts)
	return per
}

// countCleaned returns how many offsets at the start of each partition compaction has emptied. Their records may have
// been written in the period, so they do not prove that the topic was idle at its start.
func (s *source) countCleaned(ctx context.Context, filled []*partition) map[*partition]int64 {
	uncompacted := func(p *partition) bool { return p.topic.configs != nil && !p.topic.compacts() }
	ask := slices.DeleteFunc(slices.Clone(filled), uncompacted)
	cleaned := map[*partition]int64{}
	for p, oldest := range s.listWithin(ctx, ask, 0) {
		cleaned[p] = oldest.offset - p.begin
	}
	return cleaned
}

// noteCleaned notes the topics that have lost many records just before their first record of the period.
func (s *source) noteCleaned(cleaned map[*partition]int64) {
	for _, t := range s.topics {
		var gone, left int64
		for _, p := range t.partitions {
			left += p.offsets()
			if p.bounds != nil && p.bounds[0] == p.begin+cleaned[p] {
				gone += cleaned[p]
			}
		}
		if gone > left/10 {
			s.report.notef("not measured: when the first %d records of topic %s were written, because compaction has "+
				"removed them; they do not count in the rate", gone, t.name)
		}
	}
}

func listable(p *partition) bool { return !p.unlisted }

// listWithin is like list, but omits the partitions that had no such record when learning began. It reports the
// partitions that fail, marks them as unlisted, and does not ask them again.
func (s *source) listWithin(ctx context.Context, ask []*partition, millis int64) map[*partition]position {
	ask = slices.DeleteFunc(slices.Clone(ask), func(p *partition) bool { return p.unlisted })
	answers, err := s.list(ctx, ask, millis)
	if err != nil && ctx.Err() == nil {
		s.report.failf("%v", err)
	}
	for _, p := range ask {
		answer, ok := answers[p]
		p.unlisted = !ok
		if answer.offset < 0 || answer.offset >= p.end {
			delete(answers, p)
		}
	}
	return answers
}

// findEnd returns the time at which the last record was written, or 0 if no record has a timestamp. That time lies
// beyond the horizon only if the partitions with most of the records end there.
func (s *source) findEnd(ctx context.Context, filled []*partition, horizon int64) (to int64) {
	ahead := s.listWithin(ctx, filled, horizon+1)
	isAhead := func(p *partition) bool { _, ok := ahead[p]; return ok }
	suspects := slices.DeleteFunc(slices.Clone(filled), func(p *partition) bool { return !isAhead(p) })
	slices.SortStableFunc(suspects, func(a, b *partition) int { return cmp.Compare(b.end-b.begin, a.end-a.begin) })
	checked := suspects[:min(len(suspects), endsChecked)]
	var late []weighted
	for _, p := range checked {
		if end := s.timeline(p).end(ctx, ahead[p], horizon); end > horizon {
			late = append(late, weighted{float64(min(end, maxMillis)), float64(p.end - p.begin)})
		} else {
			to = max(to, end)
		}
	}
	if ratio(totalWeight(late), logOffsets(checked))*logOffsets(suspects) > logOffsets(filled)/2 {
		median := quantile(late, 0.5)
		late = slices.DeleteFunc(late, func(end weighted) bool { return end.value > median+clockSlack })
		return int64(quantile(late, 1))
	} else if len(ahead) > 0 {
		s.report.notef("the timestamps are out of order: %d of %d partitions have records from the future", len(ahead),
			len(filled))
	}
	ask := slices.DeleteFunc(slices.Clone(filled), isAhead)
	for range endsChecked {
		p, newest := s.findNewest(ctx, ask, to, horizon)
		if p == nil {
			break
		}
		to = max(to, min(s.timeline(p).end(ctx, newest, horizon), newest.millis))
		ask = slices.DeleteFunc(ask, func(other *partition) bool { return other == p })
	}
	return to
}

func logOffsets(list []*partition) (n float64) {
	for _, p := range list {
		n += float64(p.end - p.begin)
	}
	return n
}

// findNewest returns the record with the newest timestamp in (low, high] and its partition, which is nil if there is no
// such record. It bisects, because brokers before Kafka 3.0 cannot list that timestamp. The first guess is that the
// topics are in use.
func (s *source) findNewest(ctx context.Context, ask []*partition, low, high int64) (in *partition, newest position) {
	guess := high - 2000
	if low > 0 {
		guess = low + 1
	}
	for ask = slices.Clone(ask); low < high && len(ask) > 0; guess = low + (high-low+1)/2 {
		answers := s.listWithin(ctx, ask, guess)
		if len(answers) == 0 {
			high = guess - 1
			continue
		}
		for _, p := range ask {
			if answer, ok := answers[p]; ok && max(guess, min(answer.millis, high)) > low {
				low = max(guess, min(answer.millis, high))
				in, newest = p, position{answer.offset, low}
			}
		}
		ask = slices.DeleteFunc(ask, func(p *partition) bool { _, ok := answers[p]; return !ok })
	}
	return in, newest
}

// findFirsts returns the first record since the earliest time, for each partition that has one. It checks the most
// suspicious answers, which are those with a late timestamp and many records behind it.
func (s *source) findFirsts(ctx context.Context, filled []*partition, per *period) map[*partition]position {
	firsts := s.listWithin(ctx, filled, per.earliest)
	suspicion := func(p *partition) float64 {
		return float64(p.end-firsts[p].offset) * float64(firsts[p].millis-per.earliest+(per.to-per.earliest)/1000)
	}
	suspects := slices.DeleteFunc(slices.Clone(filled), func(p *partition) bool { _, ok := firsts[p]; return !ok })
	slices.SortStableFunc(suspects, func(a, b *partition) int { return cmp.Compare(suspicion(b), suspicion(a)) })
	passed, reserve := 0, s.checks.left*3/4 // the reserve is only for partitions after one that has failed the check
	for _, p := range suspects {
		found := firsts[p]
		wrong := found.millis > per.to+clockSlack
		checkedEnough := passed >= startsChecked || passed > 0 && s.checks.left < reserve
		if !wrong && checkedEnough {
			continue
		}
		first, err := s.timeline(p).start(ctx, found, per.earliest)
		disordered := wrong || reserve == 0 // a partition that fails the check releases the reserve
		startUnknown := errors.Is(err, errNoStart) || err != nil && disordered
		if ctx.Err() == nil && startUnknown {
			s.report.failf("failed to find the start of the period in topic %s, whose timestamps are out of order",
				p.topic.name)
		}
		firsts[p] = first
		passed++
		if first.offset-found.offset > (p.end-first.offset)/50 {
			passed, reserve = 0, 0
		}
	}
	maps.DeleteFunc(firsts, func(p *partition, first position) bool { return first.offset == p.end })
	return firsts
}

// retainedSince returns the time since which all busy partitions are complete. Retention by size shortens the busiest
// partition first, which would understate the share of that partition.
func retainedSince(firsts map[*partition]position) (millis int64) {
	var total int64
	for p, first := range firsts {
		total += p.end - first.offset
	}
	for p, first := range firsts {
		if p.begin > 0 && first.offset == p.begin && p.end-p.begin >= max(total/int64(4*len(firsts)), 100) {
			millis = max(millis, first.millis)
		}
	}
	return millis
}

// findSteps completes the bounds of the partitions. The last argument holds their first records, and is overwritten.
func (s *source) findSteps(ctx context.Context, per *period, next map[*partition]position) {
	active := s.partitions(func(p *partition) bool { return p.bounds != nil })
	for step := 1; step < per.steps; step++ {
		ask := slices.DeleteFunc(slices.Clone(active), func(p *partition) bool {
			return next[p].millis >= per.start(step)
		})
		answers := s.listWithin(ctx, ask, per.start(step))
		for _, p := range ask {
			answer, ok := answers[p]
			if !ok {
				answer = position{p.end, maxMillis}
			}
			next[p] = position{max(answer.offset, next[p].offset), answer.millis}
		}
		for _, p := range active {
			p.bounds = append(p.bounds, next[p].offset)
		}
	}
	for _, p := range active {
		p.bounds = append(p.bounds, p.end)
	}
}
