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
	// For the functions of wire.Figure.Largest: the highest work in the base, and the lowest work in the head.
	most, least map[string]float64
}

func (m *metric) add(base, head wire.Figure) {
	if m.base, m.head = append(m.base, base.Value), append(m.head, head.Value); len(m.base) == 1 {
		m.most, m.least = map[string]float64{}, maps.Clone(head.Largest)
	}
	for function, least := range m.least {
		m.least[function] = min(least, head.Largest[function])
		m.most[function] = max(m.most[function], base.Largest[function], wire.LargestShare*(base.Value+m.Slack))
	}
}

// tolerance is narrow if the work of some functions has multiplied, and one of the changed functions is in their
// package. Only the total is judged, so a function that is new but takes over the work of another causes no FAIL.
func (m *metric) tolerance() float64 {
	var multiplied float64
	for _, function := range slices.Sorted(maps.Keys(m.least)) {
		pkg, _, _ := strings.Cut(function, ".")
		if m.least[function] >= wire.ConcentratedFactor*m.most[function] &&
			slices.ContainsFunc(m.changed, func(name string) bool { return strings.HasPrefix(name, pkg+".") }) {
			multiplied += m.least[function] - m.most[function]
		}
	}
	if multiplied > wire.ConcentratedTolerance*(slices.Min(m.base)+m.Slack) {
		return min(m.Tolerance, wire.ConcentratedTolerance)
	}
	return m.Tolerance
}

func (m *metric) name() string { return m.workload + "." + m.Operation + "." + m.Statistic }

func (m *metric) identical() bool { return slices.Equal(m.base, m.head) }

func (m *metric) isTime() bool { return m.unit() == "ms" || m.unit() == RateUnit }

func (m *metric) unit() string {
	switch statistic := strings.TrimSuffix(m.Statistic, wire.Growth); {
	case statistic == wire.Rate:
		return RateUnit
	case slices.Contains([]string{wire.Mean, wire.Min, wire.P50, wire.P99, wire.Max}, statistic):
		return "ms"
	case statistic == wire.Heap, statistic == wire.DiskSpace:
		return "bytes"
	case slices.Contains(wire.Held, statistic), statistic == wire.SlowOptions, statistic == wire.Elections:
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
	switch {
	case significant && worse > 0, m.stalls():
		row.Verdict = gate.Fail
	case significant:
		row.Verdict = gate.Improved
	case m.Coarse && (worse <= allowed || n == slices.Max(looks) && worse < margin(passConfidence)),
		!m.Coarse && (m.identical() || worse+margin(passConfidence) < math.Log1p(2*m.Tolerance)):
		row.Verdict = gate.Pass
	}
	return row
}

// stallFactor is how many times the base's highest latency a seed must have to count as stalled.
const stallFactor = 5

// stalls reports whether at least two seeds of the head have stalled. The t-test takes such a stall for noise. A
// growth is exempt, because it is often close to 0.
func (m *metric) stalls() bool {
	if len(m.head) < 2 || m.Statistic == wire.Rate || strings.HasSuffix(m.Statistic, wire.Growth) ||
		m.Coarse && len(m.head) < coarseSeedsMin {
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
