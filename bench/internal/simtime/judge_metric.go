package simtime

import (
	"maps"
	"math"
	"slices"
	"strings"

	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/stats"
)

// looks lists the numbers of seeds after which the metrics of a workload are judged.
var looks = []int{1, 3, 6, 12}

const (
	// failConfidence is high because many metrics are judged, each up to three times.
	failConfidence = 0.9999
	passConfidence = 0.98
	// coarseSeedsMin is how many seeds a coarse metric needs for a FAIL if the commits order their events differently.
	// Such a metric may have two typical values, and three seeds of each commit can fall on one of them by chance.
	coarseSeedsMin = 6
)

// metric holds the values of one figure for both commits, by seed.
type metric struct {
	wire.Figure
	workload   string
	changed    []string // Check.Changed
	base, head []float64
	// These hold wire.Figure.Largest, by seed.
	baseLargest, headLargest []map[string]float64
}

func (m *metric) add(base, head wire.Figure) {
	m.base, m.baseLargest = append(m.base, base.Value), append(m.baseLargest, base.Largest)
	m.head, m.headLargest = append(m.head, head.Value), append(m.headLargest, head.Largest)
}

// tolerance is narrow if functions of the changed packages have multiplied their work. What other functions of these
// packages have lost is deducted, so a function that was renamed or extracted does not count.
func (m *metric) tolerance() float64 {
	size := slices.Min(m.base) + m.Slack
	multiplied := m.gain(m.baseLargest, m.headLargest, wire.ConcentratedFactor, wire.LargestShare*size)
	if multiplied-m.gain(m.headLargest, m.baseLargest, 1, 0) > wire.ConcentratedTolerance*size {
		return min(m.Tolerance, wire.ConcentratedTolerance)
	}
	return m.Tolerance
}

// gain sums what functions of the changed packages need more in each seed of after than in any seed of before, if that
// is at least the given factor. A function that before does not list has the work unlisted.
func (m *metric) gain(before, after []map[string]float64, factor, unlisted float64) (sum float64) {
	for _, function := range slices.Sorted(maps.Keys(after[0])) {
		most, least := unlisted, math.Inf(1)
		for seed := range after {
			most, least = max(most, before[seed][function]), min(least, after[seed][function])
		}
		pkg, _, _ := strings.Cut(function, ".")
		if least >= factor*most &&
			slices.ContainsFunc(m.changed, func(name string) bool { return strings.HasPrefix(name, pkg+".") }) {
			sum += least - most
		}
	}
	return sum
}

func (m *metric) name() string { return m.workload + "." + m.Operation + "." + m.Statistic }

// occurs reports whether any seed has a value above 0.
func (m *metric) occurs() bool { return slices.Max(m.base) > 0 || slices.Max(m.head) > 0 }

func (m *metric) identical() bool { return slices.Equal(m.base, m.head) }

func (m *metric) isTime() bool { return m.unit() == "ms" || m.unit() == RateUnit }

func (m *metric) unit() string {
	switch statistic := strings.TrimSuffix(m.Statistic, wire.Growth); {
	case statistic == wire.Rate:
		return RateUnit
	case slices.Contains([]string{wire.Mean, wire.Min, wire.P50, wire.P99, wire.Max}, statistic):
		return "ms"
	case statistic == wire.Heap, statistic == wire.DiskSpace, statistic == wire.LargestTransfer,
		statistic == wire.LargestFree:
		return "bytes"
	case slices.Contains(wire.Held, statistic), statistic == wire.SlowOptions, statistic == wire.Elections,
		m.NeedsRoles:
		return "in total"
	}
	return "per operation"
}

// judge compares the geometric means with Student's t-test. A change of the code can reorder the events of a seed, so
// the runs of the two commits count as independent. inStep says that no latency of the workload has changed.
func (m *metric) judge(inStep bool) gate.Row {
	base, baseDeviation := stats.MeanDeviation(m.logarithms(m.base))
	head, headDeviation := stats.MeanDeviation(m.logarithms(m.head))
	value := func(logarithm float64) *float64 { return new(max(0, math.Exp(logarithm)-m.Slack)) }
	row := gate.Row{Name: m.name(), Unit: m.unit(), Base: value(base), Head: value(head), Verdict: gate.Inconclusive}
	if *row.Base > 0 && slices.Max(m.base) > 0 {
		row.Change = new(*row.Head / *row.Base - 1)
	}
	worse, n := head-base, len(m.base)
	if m.Statistic == wire.Rate {
		worse = -worse
	}
	if m.Bound > 0 {
		row.Bound = &m.Bound
	}
	margin := func(confidence float64) float64 {
		if n == 1 {
			return math.Inf(1)
		}
		return stats.StudentQuantile(confidence, float64(2*n-2)) * math.Hypot(baseDeviation, headDeviation) /
			math.Sqrt(float64(n))
	}
	allowed := math.Log1p(m.tolerance())
	significant := math.Abs(worse) > allowed && math.Abs(worse) > margin(failConfidence)
	if m.Coarse && !inStep && n < coarseSeedsMin {
		significant = false
	}
	withinTolerance := func() bool {
		if m.Coarse {
			return worse <= allowed || n == slices.Max(looks) && worse < margin(passConfidence)
		}
		return m.identical() || worse+margin(passConfidence) < math.Log1p(2*m.Tolerance)
	}
	switch {
	case significant && worse > 0, m.stalls():
		row.Verdict = gate.Fail
	case significant:
		row.Verdict = gate.Improved
	case withinTolerance():
		row.Verdict = gate.Pass
	}
	return row
}

// stallFactor is how many times the base's highest latency a seed must have to count as stalled.
const stallFactor = 5

// stalls reports whether at least two seeds of the head have stalled. The t-test takes such a stall for noise. A
// growth is exempt, because it is often close to 0.
func (m *metric) stalls() bool {
	tooFewSeeds := len(m.head) < 2 || m.Coarse && len(m.head) < coarseSeedsMin
	exempt := m.Statistic == wire.Rate || strings.HasSuffix(m.Statistic, wire.Growth)
	if tooFewSeeds || exempt {
		return false
	}
	secondWorst := slices.Sorted(slices.Values(m.head))[len(m.head)-2]
	return secondWorst > stallFactor*(slices.Max(m.base)+m.Slack)
}

func (m *metric) logarithms(values []float64) (out []float64) {
	for _, v := range values {
		out = append(out, math.Log(v+m.Slack))
	}
	return out
}

// RateUnit is the unit of the rows for which higher is better.
const RateUnit = "per s"

// Worse returns the factor by which a judged row is worse in the head commit.
func Worse(row *gate.Row) float64 {
	if row.Unit == RateUnit {
		return *row.Base / *row.Head
	}
	return *row.Head / *row.Base
}
