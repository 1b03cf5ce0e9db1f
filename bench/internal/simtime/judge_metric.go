package simtime

import (
	"math"
	"slices"

	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/stats"
)

// looks lists the numbers of seeds after which the metrics of a scenario are judged.
var looks = []int{3, 6, 12}

const (
	// failConfidence is high because about a hundred metrics are judged, each up to three times.
	failConfidence = 0.9999
	passConfidence = 0.98
)

// metric holds the values of one figure for both commits, by seed.
type metric struct {
	wire.Figure
	scenario   string
	base, head []float64
}

func (m *metric) name() string { return m.scenario + "." + m.Operation + "." + m.Statistic }

// judge compares the geometric means with Student's t-test. Any change of the code reorders the events of a seed, so
// the runs of the two commits count as independent.
func (m *metric) judge() gate.Row {
	base, baseDeviation := stats.MeanDeviation(logarithms(m.base))
	head, headDeviation := stats.MeanDeviation(logarithms(m.head))
	row := gate.Row{Name: m.name(), Unit: "ms", Base: new(math.Exp(base)), Head: new(math.Exp(head)),
		Change: new(math.Expm1(head - base)), Verdict: gate.Inconclusive}
	worse, n := head-base, float64(len(m.base))
	if m.Statistic == wire.Rate {
		row.Unit, worse = RateUnit, -worse
	}
	if m.Bound > 0 {
		row.Bound = &m.Bound
	}
	margin := func(confidence float64) float64 {
		return stats.StudentQuantile(confidence, 2*n-2) * math.Hypot(baseDeviation, headDeviation) / math.Sqrt(n)
	}
	allowed := m.Tolerance
	switch significant := math.Abs(worse) > max(math.Log1p(allowed), margin(failConfidence)); {
	case significant && worse > 0, m.stalls():
		row.Verdict = gate.Fail
	case significant:
		row.Verdict = gate.Improved
	case slices.Equal(m.base, m.head), worse+margin(passConfidence) < math.Log1p(2*allowed):
		row.Verdict = gate.Pass
	}
	return row
}

// stallFactor is how many times the base's highest latency a seed must have to count as stalled.
const stallFactor = 5

// stalls reports whether at least two seeds of the head have stalled. The t-test takes such a stall for noise.
func (m *metric) stalls() bool {
	secondWorst := slices.Sorted(slices.Values(m.head))[len(m.head)-2]
	return m.Statistic != wire.Rate && secondWorst > stallFactor*slices.Max(m.base)
}

func logarithms(values []float64) (out []float64) {
	for _, v := range values {
		out = append(out, math.Log(v))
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
