package learn

import (
	"cmp"
	"context"
	"slices"
	"time"
)

const (
	stepsMax = 60
	// lookupsMax limits the timestamp lookups for the rate curve, because each lookup makes a broker read its log.
	lookupsMax  = 100_000
	lookupBytes = 40     // an upper bound on one partition's part of a ListOffsets response
	clockSlack  = 60_000 // a timestamp lies in the future if it is more than this many ms ahead
)

// period is the time that is learnt. Its times are Unix timestamps in ms.
type period struct {
	earliest int64 // the earliest time that the user asked for
	from, to int64 // the first and the last record; both are 0 if no record has a timestamp
	steps    int
	listed   time.Time // when the end offsets were listed
}

func (p *period) length() time.Duration { return time.Duration(p.to-p.from) * time.Millisecond }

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
// of the partitions.
func (s *source) findPeriod(ctx context.Context, last time.Duration) (*period, error) {
	per, filled := &period{steps: 1, listed: time.Now()}, s.partitions(hasRecords)
	horizon, err := s.findHorizon(ctx, filled)
	if err != nil {
		return nil, err
	}
	if per.to, err = s.findNewest(ctx, filled, horizon); err != nil {
		return nil, err
	}
	if per.to == 0 {
		s.useWholeLogs()
		return per, nil
	}
	per.earliest = max(per.to-last.Milliseconds(), 1)
	firsts, err := s.findFirsts(ctx, filled, per.earliest, horizon)
	if err != nil {
		return nil, err
	}
	if kept := retainedSince(firsts); kept > per.earliest && kept < per.to {
		per.earliest = kept
		if firsts, err = s.findFirsts(ctx, filled, kept, horizon); err != nil {
			return nil, err
		}
		s.report.notef("the period is shorter than --last, because retention has deleted earlier records")
	}
	per.from = per.to
	for p, first := range firsts {
		per.from, p.bounds = min(per.from, max(first.millis, per.earliest)), []int64{first.offset}
	}
	lookups := min(lookupsMax, s.meter.left()/8/lookupBytes)
	per.steps = int(max(min(stepsMax, int64(per.length().Round(time.Second)/time.Second),
		lookups/int64(len(firsts)+16)), 1))
	return per, s.findSteps(ctx, per, firsts)
}

// findHorizon returns the time beyond which a timestamp is wrong, and marks the partitions that have such a timestamp.
// If the last records of the partitions all lie in the future, the horizon lies beyond them.
func (s *source) findHorizon(ctx context.Context, filled []*partition) (int64, error) {
	horizon := time.Now().UnixMilli() + clockSlack
	ahead, err := s.listWithin(ctx, filled, horizon)
	if err != nil || len(ahead) == 0 {
		return horizon, err
	}
	if len(ahead) > len(filled)/2 {
		var tails []int64
		for _, p := range filled {
			if _, ok := ahead[p]; ok && len(tails) < 5 {
				tails = append(tails, s.timeAt(ctx, p, p.end-1-(p.end-p.begin)/20))
			}
		}
		if slices.Sort(tails); tails[(len(tails)-1)/2] > horizon {
			s.report.notef("the timestamps lie in the future: a producer's clock is wrong, or it sets other times")
			return maxMillis, nil
		}
	}
	for p := range ahead {
		p.future = true
	}
	s.report.notef("the timestamps are out of order: %d of %d partitions have records from the future", len(ahead),
		len(filled))
	return horizon, nil
}

// maxMillis is later than any timestamp in ms, us or ns, and leaves room for additions.
const maxMillis = 1 << 62

// listWithin is like list, but omits the partitions that had no such record when learning began.
func (s *source) listWithin(ctx context.Context, ask []*partition, millis int64) (map[*partition]position, error) {
	answers, err := s.list(ctx, ask, millis)
	for p, answer := range answers {
		if answer.offset < 0 || answer.offset >= p.end {
			delete(answers, p)
		}
	}
	return answers, err
}

// findNewest returns the newest timestamp up to the horizon, or 0 if there is none. It bisects, because brokers before
// Kafka 3.0 cannot list that timestamp. The first guess is that the topics are in use.
func (s *source) findNewest(ctx context.Context, filled []*partition, horizon int64) (int64, error) {
	var low int64 // a record has this timestamp
	var ask []*partition
	tails := 0
	for _, p := range filled {
		if !p.future {
			ask = append(ask, p)
		} else if tails++; tails <= 8 {
			if millis := s.timeAt(ctx, p, p.end-1); millis <= horizon {
				low = max(low, millis)
			}
		}
	}
	guess := time.Now().UnixMilli() - 2000
	for high := horizon; low < high && len(ask) > 0; guess = low + (high-low+1)/2 {
		guess = max(guess, low+1)
		answers, err := s.listWithin(ctx, ask, guess)
		if err != nil {
			return 0, err
		} else if len(answers) == 0 {
			high = guess - 1
			continue
		}
		ask = slices.DeleteFunc(ask, func(p *partition) bool { _, ok := answers[p]; return !ok })
		for _, answer := range answers {
			low = max(low, guess, min(answer.millis, high))
		}
	}
	return low, nil
}

// findFirsts returns the first record since the given time, for each partition that has one.
func (s *source) findFirsts(ctx context.Context, filled []*partition, since, horizon int64) (map[*partition]position,
	error) {
	firsts, err := s.listWithin(ctx, filled, since)
	defer s.meter.restrict(s.meter.left() / 4)()
	for _, p := range filled {
		if first, ok := firsts[p]; ok && first.millis > horizon {
			if firsts[p] = s.search(ctx, p, first.offset, since); firsts[p].offset == p.end {
				delete(firsts, p)
			}
		}
	}
	return firsts, err
}

// search finds the first record since the given time after an offset, to within 0.5 % of the records that follow. It
// fetches batches, because ListOffsets does not look beyond a timestamp in the future.
func (s *source) search(ctx context.Context, p *partition, low, since int64) position {
	high := position{p.end, maxMillis}
	for high.offset-low > max((p.end-high.offset)/200, 1) {
		middle := low + (high.offset-low)/2
		if millis := s.timeAt(ctx, p, middle); millis >= since {
			high = position{middle, min(millis, high.millis)}
		} else if millis == 0 && (s.meter.left() <= 0 || p.unreadable != nil) {
			s.report.failf("failed to find the start of the period in topic %s, whose timestamps are out of order",
				p.topic.name)
			break
		} else {
			low = middle
		}
	}
	return high
}

// timeAt returns the median timestamp of the first batch at an offset, or 0 if it cannot be read.
func (s *source) timeAt(ctx context.Context, p *partition, offset int64) int64 {
	data, _ := s.fetch(ctx, p, offset, 1)
	b, _, err := s.decode(data, 0, maxMillis)
	if err != nil || len(b.records) == 0 {
		return 0
	}
	slices.SortFunc(b.records, func(a, b record) int { return cmp.Compare(a.millis, b.millis) })
	return b.records[(len(b.records)-1)/2].millis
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
func (s *source) findSteps(ctx context.Context, per *period, next map[*partition]position) error {
	active := s.partitions(func(p *partition) bool { return p.bounds != nil })
	for step := 1; step < per.steps; step++ {
		ask := slices.DeleteFunc(slices.Clone(active), func(p *partition) bool {
			return p.future || next[p].millis >= per.start(step)
		})
		answers, err := s.listWithin(ctx, ask, per.start(step))
		if err != nil {
			return err
		}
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
	return nil
}
