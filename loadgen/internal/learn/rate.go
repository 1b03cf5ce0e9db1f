package learn

import (
	"context"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"dyno/internal/sleep"
)

const (
	// periodMin is the shortest period from which timestamps in ms give a rate.
	periodMin = 100 * time.Millisecond
	// staleAfter is the age of the newest record beyond which the topics count as not in use.
	staleAfter = 10 * time.Minute
)

// pace is the rate over time.
type pace struct {
	rate     float64   // records per second; 0 if unknown
	curve    []float64 // nil if unknown
	from     time.Time
	duration time.Duration
	// resolution is the time within which changes of the rate are unknown.
	resolution time.Duration
	burstPeak  float64 // the rate of the highest burst; 0 if there is none
}

// findPace returns the pace at which the given number of records was written. If the timestamps are not the times of
// writing, it watches the end offsets for the given time instead.
func (s *source) findPace(ctx context.Context, t *tally, records float64, watch time.Duration) pace {
	per, disorder := *t.period, t.disorder()
	// Records before the period prove no idle start if the period itself has many more with such old timestamps.
	if float64(per.before) < t.old/4 {
		per.from = per.first
	}
	if disorder > 0.5 && len(t.times) > 0 && !t.brokerTimed() { // the first offset does not have the oldest timestamp
		per.first = min(per.first, int64(quantile(t.times, 0.002)))
		per.from = min(per.from, per.first)
	}
	flaw := per.flaw
	switch newest := time.UnixMilli(per.to); {
	case flaw != "":
	case t.scattered():
		flaw = "the timestamps are out of order, and most of them lie outside the period"
	case per.length() < periodMin:
		flaw = "all records of the period have nearly the same timestamp"
	case time.Since(newest) > staleAfter:
		age := "the newest timestamp is from " + humanize.Time(newest)
		if p := s.watchEnds(ctx, t, watch, age+", although records are arriving"); p.rate > 0 {
			return p
		}
		s.report.notef("%s (%s), so the period ends there", age, newest.UTC().Format(time.DateOnly))
	}
	if flaw != "" {
		p := s.watchEnds(ctx, t, watch, flaw)
		if p.rate == 0 {
			s.report.failf("the rate is unknown, because %s: give dyno load a --rate", flaw)
		}
		return p
	}
	t.noteTimestamps(&per, disorder, s.report)
	counts, listed := s.countSteps(&per)
	exact := false
	hasSampledTimes := len(t.times) > 0 && !t.brokerTimed()
	countsDoubtful := t.misplaced > 0.01*t.records || listed < 0.9 || per != *t.period
	if hasSampledTimes && countsDoubtful {
		counts = t.countSteps(&per)
	} else if listed < 0.5 || per != *t.period {
		counts = nil
	} else {
		exact = true
	}
	p := pace{rate: records / per.length().Seconds(), from: time.UnixMilli(per.from), duration: per.length()}
	if total := sum(counts); len(counts) > 1 && total > 0 {
		for _, n := range counts {
			p.curve = append(p.curve, p.rate*n/total*float64(len(counts)))
		}
	}
	p.resolution = max(p.duration/time.Duration(max(len(counts), 1)), time.Second).Round(time.Second)
	if exact {
		s.addBursts(&p, t)
	}
	return p
}

// noteTimestamps notes what makes the rate of a period uncertain or surprising.
func (t *tally) noteTimestamps(per *period, disorder float64, r *report) {
	if outside := 1 - ratio(totalWeight(t.times), t.records); t.records > 0 && !t.brokerTimed() &&
		outside > disorder+0.05 {
		r.notef("%s of the records in the rate have timestamps outside the period, so the rate may be too high",
			percent(outside))
	}
	if disorder > 0.01 {
		r.notef("the timestamps of %s of the records are out of order, so the rate over time is an estimate",
			percent(disorder))
	}
	if idle := time.Duration(per.first-per.from) * time.Millisecond; idle > per.length()/10 {
		r.notef("the first %v of the period have no records, and count in the rate: a shorter --last leaves them out",
			idle.Round(100*time.Millisecond))
	}
}

// countSteps returns the offsets in each step as ListOffsets has found them, and their share of all offsets.
func (s *source) countSteps(per *period) (counts []float64, share float64) {
	counts = make([]float64, per.steps)
	var total float64
	for _, p := range s.partitions(func(p *partition) bool { return p.offsets() > 0 }) {
		total += float64(p.offsets())
		for step := 0; step+1 < len(p.bounds) && !p.unlisted; step++ {
			counts[step] += float64(p.bounds[step+1] - p.bounds[step])
		}
	}
	return counts, sum(counts) / total
}

// brokerTimed reports whether transaction markers, whose timestamps are a broker's, tell when the records were written.
func (t *tally) brokerTimed() bool { return t.transactional > t.records/2 }

// scattered reports whether most records of the period have timestamps outside it.
func (t *tally) scattered() bool { return totalWeight(t.times) < t.records/2 && !t.brokerTimed() }

// countSteps returns the records in each step according to the sampled timestamps.
func (t *tally) countSteps(per *period) []float64 {
	steps := min(per.steps, int(per.seconds()))
	if float64(t.covered) < 0.9*t.offsets {
		steps = min(steps, t.probes/4)
	}
	counts := make([]float64, max(steps, 1))
	for _, at := range t.times {
		if part := (at.value - float64(per.from)) / float64(per.to+1-per.from); part >= 0 {
			counts[min(int(part*float64(len(counts))), len(counts)-1)] += at.weight
		}
	}
	return counts
}

// watchEnds returns the rate at which the end offsets grow. It does not wait if they have not grown during the sample.
func (s *source) watchEnds(ctx context.Context, t *tally, watch time.Duration, reason string) pace {
	growth := func() (n float64) {
		ends, _ := s.list(ctx, s.partitions(func(p *partition) bool { return hasRecords(p) && listable(p) }), latest)
		for p, end := range ends {
			n += float64(max(end.offset-p.end, 0))
		}
		return n * (1 - ratio(t.markers, t.offsets))
	}
	if growth() == 0 || !sleep.For(ctx, max(watch-time.Since(t.period.listed), 0)) {
		return pace{}
	}
	n, elapsed := growth(), time.Since(t.period.listed)
	if n > 0 {
		s.report.notef("%s, so the rate is the growth of the end offsets in %v", reason,
			elapsed.Round(time.Millisecond))
	}
	return pace{rate: n / elapsed.Seconds()}
}

func sum(list []float64) (total float64) {
	for _, v := range list {
		total += v
	}
	return total
}

// peak returns the source's highest rate.
func (p *pace) peak() float64 { return slices.Max(append([]float64{p.rate, p.burstPeak}, p.curve...)) }
