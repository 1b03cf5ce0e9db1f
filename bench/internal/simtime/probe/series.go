package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"dyno/bench/internal/simtime/probe/wire"
)

// series holds the latencies of one kind of operation.
type series struct {
	run        *run
	name       string
	bound      time.Duration
	statistics []string
	tolerance  float64 // 0 for a coarse series
	regularity wire.Regularity
	slack      time.Duration // is added to the slack of a coarse series
	samples    []sample      // in the order of their ends
	open       int           // calls of measure that have not returned
}

// sample is one operation, with times in Unix nanoseconds.
type sample struct {
	start, end int64
	cause      int // the last wait of the operation
}

var (
	allStatistics = []string{wire.Mean, wire.P50, wire.P99, wire.Max, wire.Rate}
	// fewStatistics suits an operation that is too rare for percentiles.
	fewStatistics = []string{wire.Mean, wire.Max}
)

func (r *run) newSeries(name string, bound time.Duration, statistics []string) *series {
	s := &series{run: r, name: name, bound: bound, statistics: statistics, tolerance: wire.Tolerance}
	r.series = append(r.series, s)
	return s
}

// newCoarseSeries returns a series whose thresholds follow from its regularity.
func (r *run) newCoarseSeries(name string, regularity wire.Regularity, statistics ...string) *series {
	s := r.newSeries(name, 0, statistics)
	s.tolerance, s.regularity = 0, regularity
	return s
}

// add records an operation that ends now, unless the operation has started during the warm-up.
func (s *series) add(start time.Time) {
	if r := s.run; !r.warm.IsZero() && !start.Before(r.warm) {
		s.samples = append(s.samples, sample{start.UnixNano(), time.Now().UnixNano(), *r.tracer.last})
	}
}

// measure records one call of the operation, which must succeed.
func (s *series) measure(operation func() error) {
	start := time.Now()
	s.open++
	if err := operation(); err != nil {
		must(fmt.Errorf("%s: %w", s.name, err))
	}
	s.open--
	s.add(start)
}

// timed measures an operation that occurs once. Its duration may depend on the phases of timers by up to the slack.
func (r *run) timed(operation string, slack time.Duration, do func() error) {
	s := r.newCoarseSeries(operation, wire.Irregular, wire.Mean)
	s.slack = slack
	s.measure(do)
}

// unfinished names what a scenario that hangs is waiting for.
func (r *run) unfinished() string {
	for _, s := range r.series {
		if s.open > 0 {
			return "the operation " + s.name
		}
	}
	return r.step
}

func (s *series) figures() (list []wire.Figure) {
	n := len(s.samples)
	if n == 0 {
		must(fmt.Errorf("%s: no operation has completed", s.name))
	}
	elapsed := time.Duration(s.samples[n-1].end - s.samples[0].start)
	h := hdrhistogram.New(1, int64(scenarioMax), 3)
	for _, x := range s.samples {
		must(h.RecordValue(x.end - x.start))
	}
	slices.SortFunc(s.samples, func(a, b sample) int { return cmp.Compare(a.end-a.start, b.end-b.start) })
	for _, statistic := range s.statistics {
		f, typical := wire.Figure{Operation: s.name, Statistic: statistic}, s.samples
		f.Tolerance, f.Coarse = s.tolerance, s.tolerance == 0
		if f.Coarse {
			f.Threshold = wire.ThresholdOf(statistic, s.regularity, 1)
			f.Slack += float64(s.slack) / 1e6
		}
		switch statistic {
		case wire.Min:
			f.Value, typical = float64(h.Min())/1e6, typical[:1]
		case wire.Mean:
			f.Value, f.Bound = h.Mean()/1e6, float64(s.bound)/1e6*(1-wire.Jitter)
		case wire.P50:
			f.Value, typical = float64(h.ValueAtPercentile(50))/1e6, typical[n*4/10:n*6/10+1]
		case wire.P99:
			f.Value, typical = float64(h.ValueAtPercentile(99))/1e6, typical[n*985/1000:n*995/1000+1]
		case wire.Max:
			f.Value = float64(h.Max()) / 1e6
			f.Tolerance = wire.WideTolerance
			typical = typical[n-1:]
		case wire.Rate:
			f.Value = float64(n) / elapsed.Seconds()
		}
		f.Parts = s.run.tracer.explain(typical)
		list = append(list, f)
	}
	return list
}
