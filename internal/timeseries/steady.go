package timeseries

import (
	"math"
	"slices"
	"time"
)

const (
	// SteadyMin is the minimum duration of a time series that can be tested for a steady state. The series also needs
	// at least steadyPointsMin points.
	SteadyMin       = 15 * time.Second
	steadyPointsMin = 8
	// steadyPointsMax limits the number of points in the search for phases, which takes quadratic time. A longer series
	// is first shortened by averaging neighbouring points.
	steadyPointsMax = 600
	// jumpMax limits the mean difference between neighbouring rates, as a share of the mean rate. A series that exceeds
	// the limit is first smoothed by averaging neighbouring points.
	jumpMax = 0.4

	// Two parts of a series are separate phases only if their ratio reaches throughputTolerance or latencyTolerance.
	throughputTolerance = 1.10
	latencyTolerance    = 1.5
)

// Phase is a part of a series that is either flat or drifts in one direction.
type Phase struct {
	From, To     int // the phase is series[From:To]
	Mean, Median float64
	// Drifts is true if the series rises or falls within the phase. Start and End are then the values of a fitted curve
	// at the two ends of the phase. In a flat phase, both equal the phase's mean (for throughput) or median (for
	// latency).
	Drifts     bool
	Start, End float64
}

// Steadiness is the result of testing a time series for a steady state. It lists the flat or drifting phases of the
// series. Phases is empty if the series is too short to be judged. A noisier series needs more points to be judged.
type Steadiness struct {
	Phases []Phase
}

// Known reports whether the series was long enough to tell whether it is steady.
func (s Steadiness) Known() bool { return len(s.Phases) > 0 }

// Steady reports whether the whole series stays at one level, without a shift or a drift.
func (s Steadiness) Steady() bool { return len(s.Phases) == 1 && !s.Phases[0].Drifts }

// LastLevel returns the last phase that does not drift. The series ended in a steady state only if that phase extends
// to the end of the series.
func (s Steadiness) LastLevel() (Phase, bool) {
	for _, p := range slices.Backward(s.Phases) {
		if !p.Drifts {
			return p, true
		}
	}
	return Phase{}, false
}

// ThroughputSteadiness divides a series of rates, one for each time step, into phases. Two parts of the series are
// different phases if their rates are at least 10 % apart and noise cannot explain the difference. Stalls and temporary
// dips belong to the phase around them. The rates must be finite and not negative. The series can be empty. The comment
// on the type segmenter describes the algorithm.
func ThroughputSteadiness(rates []float64, step time.Duration) Steadiness {
	return steadiness(rates, step, false)
}

// LatencySteadiness is like ThroughputSteadiness for latencies, such as the p99 of each second. Two parts of the series
// are different phases only if they differ by a factor of at least 1.5. A phase is summarised by its median, because
// latencies have long tails.
func LatencySteadiness(latencies []float64, step time.Duration) Steadiness {
	return steadiness(latencies, step, true)
}

func steadiness(xs []float64, step time.Duration, latency bool) Steadiness {
	if step <= 0 || slices.ContainsFunc(xs, func(x float64) bool { return !(x >= 0) || math.IsInf(x, 1) }) {
		panic("BUG: steadiness needs a positive step and finite values that are not negative")
	}
	if len(xs) < steadyPointsMin || time.Duration(len(xs))*step < SteadyMin {
		return Steadiness{}
	}
	level, tolerance := mean, throughputTolerance
	if latency {
		level, tolerance = Median, latencyTolerance
	}
	width := (len(xs) + steadyPointsMax - 1) / steadyPointsMax
	for !latency && rough(coarsen(xs, width, mean)) {
		width++
		if len(xs)/width < steadyPointsMin {
			return Steadiness{}
		}
	}
	g := newSegmenter(coarsen(xs, width, level), step*time.Duration(width), tolerance)
	var s Steadiness
	for _, seg := range g.segments() {
		p := Phase{From: seg.from * width, To: seg.to * width, Drifts: seg.drifts}
		if seg.to == len(g.y) {
			p.To = len(xs)
		}
		values := xs[p.From:p.To]
		p.Mean, p.Median = mean(values), Median(values)
		p.Start, p.End = level(values), level(values)
		if p.Drifts {
			first, last, _ := fitLine(g.y[seg.from:seg.to])
			p.Start, p.End = math.Exp(first), math.Exp(last)
		}
		s.Phases = append(s.Phases, p)
	}
	return s
}

// rough reports whether a series of rates is too noisy for single points to be meaningful, for example because many
// time steps contain no record.
func rough(rates []float64) bool {
	var jumps float64
	for i := 1; i < len(rates); i++ {
		jumps += math.Abs(rates[i] - rates[i-1])
	}
	return jumps > jumpMax*Sum(rates)
}

// coarsen divides the series into groups of the given width, and reduces each group to one value with the given
// function. It drops an incomplete last group.
func coarsen(xs []float64, width int, level func([]float64) float64) []float64 {
	out := make([]float64, len(xs)/width)
	for i := range out {
		out[i] = level(xs[i*width : (i+1)*width])
	}
	return out
}

func mean(xs []float64) float64 { return Sum(xs) / float64(len(xs)) }
