package gate

import (
	"fmt"
	"math"
	"slices"

	"dyno/bench/stats"
	"dyno/internal/timeseries"
)

// The tests on single blocks judge the typical block, and treat the blocks as independent. They overlook a cost that
// only a few runs have, and they take the luck of a start of the brokers for a difference between the commits. This
// file adds what Rule.Totals requires: a PASS must also bound the sum of all runs, and both a PASS and a sequential
// FAIL must hold if each start counts as one observation.

// moment says when a test is made.
type moment int

const (
	withinStart moment = iota
	afterStart
	atEnd
)

// A sequential rule repeats these tests, so each test gets only a share of the error rate. The tests overlap, so the
// shares may add up to more than 1. TestLongErrorRatesOfTotals checks the sum.
var (
	passShares = [...]float64{withinStart: 0.15, afterStart: 0.15, atEnd: 0.3}
	failShares = [...]float64{withinStart: 0.08, afterStart: 0.08, atEnd: 0.3}
)

// estimate is the logarithm of a regression, with its standard errors.
type estimate struct {
	mean           float64
	blocks, starts int // a last start that is not whole adds to the errors, but not to this number
	// ofBlocks treats the blocks as independent. ofStarts is the jackknife's error over the starts. withLuck is the
	// error if the starts differ by Sequential.Luck, or by as much as they were seen to differ.
	ofBlocks, ofStarts, withLuck float64
}

// newEstimate estimates the mean of one score for each block.
func (r Rule) newEstimate(m Metric, scores []float64) estimate {
	n := float64(len(scores))
	mean, deviation := stats.MeanDeviation(scores)
	e := estimate{mean: mean, blocks: len(scores), ofBlocks: deviation / math.Sqrt(n)}
	if r.Sequential == nil || r.Sequential.PerStart == 0 {
		return e
	}
	var begun, squares, weights float64
	for start := range slices.Chunk(scores, r.Sequential.PerStart) {
		size := float64(len(start))
		begun, weights = begun+1, weights+size*size/(n*n)
		squares += math.Pow((timeseries.Sum(start)-size*mean)/max(1, n-size), 2)
	}
	e.starts, e.ofStarts = e.blocks/r.Sequential.PerStart, math.Sqrt(squares*(begun-1)/begun)
	luck := r.Sequential.Luck * m.Bound * math.Sqrt(2*weights)
	e.withLuck = max(e.ofStarts, math.Hypot(e.ofBlocks, luck))
	return e
}

// margin returns the error that is exceeded with the given chance. The t-test on the starts needs no assumption about
// their luck, but needs more starts, and only whole ones.
func (e estimate) margin(chance float64, at moment) float64 {
	margin := stats.StudentQuantile(1-chance, float64(e.blocks-1)) * max(e.ofBlocks, e.withLuck)
	if at != withinStart && e.starts > 2 {
		return min(margin, stats.StudentQuantile(1-chance, float64(e.starts-1))*e.ofStarts)
	}
	return margin
}

// total estimates the regression of the sum of the runs in the first blocks.
func (j *judge) total(m Metric, blocks int) estimate {
	var costs [2][]float64 // by side; each block has two runs of each side
	for _, b := range j.main.accepted {
		for i, run := range b.Runs {
			side := b.side(i)
			if !b.AA && len(costs[side]) < 2*blocks {
				cost := run.Values[m.Name]
				if m.Higher {
					cost = 1 / cost
				}
				costs[side] = append(costs[side], cost)
			}
		}
	}
	scores := make([]float64, blocks)
	for side, sign := range []float64{-1, 1} {
		m.limitHiccups(costs[side])
		mean := timeseries.Sum(costs[side]) / float64(2*blocks)
		for i, cost := range costs[side] { // the delta method for the logarithm of a mean
			scores[i/2] += sign * (math.Log(mean) + cost/mean) / 2
		}
	}
	return j.newEstimate(m, scores)
}

// limitHiccups lowers the runs that would hardly move the percentile of all responses. A median ignores many slow runs,
// and a p99 ignores about one.
func (m Metric) limitHiccups(costs []float64) {
	if m.Percentile == 0 {
		return
	}
	sorted := slices.Sorted(slices.Values(costs))
	limit := sorted[len(sorted)-2]
	if len(costs) > 2 && shareMeasurements(costs) {
		limit = sorted[len(sorted)-3]
	}
	if m.Percentile <= 50 {
		limit = 2 * sorted[len(sorted)/2]
	}
	for i := range costs {
		costs[i] = min(costs[i], limit)
	}
}

// shareMeasurements reports whether both runs of each block are one measurement.
func shareMeasurements(costs []float64) bool {
	for pair := range slices.Chunk(costs, 2) {
		if pair[0] != pair[len(pair)-1] {
			return false
		}
	}
	return true
}

// typical estimates the trimmed mean of the blocks' log ratios. Its error is that of the winsorized values (Yuen).
func (r Rule) typical(m Metric, y []float64) estimate {
	sorted, cut := slices.Sorted(slices.Values(y)), len(y)/5
	scores := make([]float64, len(y))
	for i, v := range y {
		scores[i] = min(max(v, sorted[cut]), sorted[len(y)-1-cut]) * float64(len(y)) / float64(len(y)-2*cut)
	}
	e := r.newEstimate(m, scores)
	e.mean = stats.TrimmedMean(y)
	return e
}

// passChance returns the error rate of one test of a total.
func (r Rule) passChance(at moment) float64 {
	if r.Sequential != nil {
		return passShares[at] * (1 - r.PassConfidence)
	}
	return 1 - r.PassConfidence
}

// guard returns the estimate that a PASS must bound. A few hiccups make the total of a p99 so noisy that most equal
// commits would be INCONCLUSIVE, so the typical block stands in for it.
func (j *judge) guard(metric int, total estimate) estimate {
	if m := j.Metrics[metric]; m.Percentile > 50 {
		return j.typical(m, j.compared[metric][:total.blocks])
	}
	return total
}

// requireBoundedTotal withdraws f.Bounded unless the total is bounded too.
func (j *judge) requireBoundedTotal(f *Finding, metric int, total estimate, at moment) {
	m := j.Metrics[metric]
	f.Total, f.OnlyInTotal = math.Expm1(total.mean), false
	if f.Total >= m.Bound {
		f.Bounded = false
		f.preferTotal(m)
	}
	if f.Bounded {
		e := j.guard(metric, total)
		f.Bounded = e.mean+e.margin(j.passChance(at), at) < math.Log1p(m.Bound)
	}
}

// preferTotal reports the change of the total if the typical block hides a regression.
func (f *Finding) preferTotal(m Metric) {
	if f.Change < m.Effect {
		f.OnlyInTotal, f.Change = true, f.Total
	}
}

// provesShift reports whether an estimate is large enough for a FAIL, and cannot be explained by luck.
func (r Rule) provesShift(m Metric, e estimate, at moment) bool {
	return e.mean >= math.Log1p(m.Effect) && e.mean > e.margin(r.failChance(at), at)
}

func (r Rule) failChance(at moment) float64 {
	return failShares[at] * r.Alpha / float64(len(r.Metrics))
}

// provable returns the smallest regression that provesShift detects with detectPower after the given number of blocks.
func (r Rule) provable(e estimate, blocks int) float64 {
	growth := max(1, float64(blocks)/float64(e.blocks))
	e.blocks, e.starts = int(growth*float64(e.blocks)), int(growth*float64(e.starts))
	noise := stats.NormalQuantile(detectPower) * max(e.ofBlocks, e.ofStarts)
	return math.Expm1((e.margin(r.failChance(atEnd), atEnd) + noise) / math.Sqrt(growth))
}

// analyseTotal completes a finding of a sequential rule, and reports whether its regression is proven.
func (s *sequentialJudge) analyseTotal(f *Finding, metric, blocks int, at moment) (proven bool) {
	m := s.Metrics[metric]
	total := s.total(m, blocks)
	s.requireBoundedTotal(f, metric, total, at)
	if f.Candidate && s.provesShift(m, s.typical(m, s.compared[metric][:blocks]), at) {
		return true
	}
	// No bet protects the total from being tested after every block.
	testsTotal := at == atEnd || at == afterStart && s.Sequential.PerStart > 0
	if testsTotal && s.provesShift(m, total, at) {
		f.preferTotal(m)
		f.Candidate = true
		f.Bounded = false
		f.P = min(f.P, s.Alpha)
		return true
	}
	return false
}

// describeTotal widens the intervals of a finding, so that they hold for the total too.
func (j *judge) describeTotal(f *Finding, metric, blocks int) {
	e := j.guard(metric, j.total(j.Metrics[metric], blocks))
	margin := e.margin((1-j.IntervalConfidence())/2, atEnd)
	f.Low = min(f.Low, math.Expm1(e.mean-margin))
	f.High = max(f.High, f.Total, math.Expm1(e.mean+margin))
	f.Upper = max(f.Upper, f.Total, math.Expm1(e.mean+e.margin(1-j.PassConfidence, atEnd)))
	f.Improved = f.Improved && f.Total < 0
}

// undecided lists the metrics that are not bounded.
func (d *Decision) undecided() string {
	var names []string
	for _, f := range d.Findings {
		if f.OnlyInTotal {
			names = append(names, fmt.Sprintf("%s (a few runs make its total %.0f %% worse)", f.Metric, 100*f.Total))
		} else if !f.Bounded {
			names = append(names, f.Metric)
		}
	}
	return joined(names)
}
