package conclusion

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"dyno/bench/attribute"
	"dyno/bench/gate"
	"dyno/bench/record"
)

// Every output of a comparison states a change as the medians of both sides. The paired blocks add a confidence
// interval. Their point estimates are only stored, because they would read as further changes.

// Relative converts a regression, as package gate measures it, to head/base - 1. For example, a throughput that fell to
// a fifth has the regression 4 and the relative change -0.8.
func Relative(by gate.Metric, regression float64) float64 {
	if by.Higher {
		return 1/(1+regression) - 1
	}
	return regression
}

// IntervalOf returns the confidence interval of head/base - 1.
func IntervalOf(f gate.Finding, by gate.Metric) (low, high float64) {
	low, high = Relative(by, f.Low), Relative(by, f.High)
	return min(low, high), max(low, high)
}

// IntervalText formats the confidence interval of head/base - 1.
func IntervalText(f gate.Finding, by gate.Metric) string {
	low, high := IntervalOf(f, by)
	return fmt.Sprintf("%+.1f to %+.1f %%", 100*low, 100*high)
}

// LimitText formats a threshold of a metric as a relative change, such as "+25 %" or "-4.8 %".
func LimitText(by gate.Metric, regression float64) string {
	return fmt.Sprintf("%+g %%", math.Round(1000*Relative(by, regression))/10)
}

// medians returns the medians of a metric, or nil if the verdict has none.
func (v *Verdict) medians(metric string) *MetricResult {
	if at := slices.IndexFunc(v.Metrics, func(m MetricResult) bool { return m.Name == metric }); at >= 0 {
		return &v.Metrics[at]
	}
	return nil
}

// shown returns both medians and their unit in display form.
func (m *MetricResult) shown() (base, head, unit string) {
	scale := ScaleOf(record.Unit{Unit: m.Unit})
	return Grouped(scale * m.Base), Grouped(scale * m.Head), cmp.Or(unitWords[m.Unit], m.Unit)
}

// ChangeText states the change of a metric, such as "p99 response 6.8 ms to 41 ms".
func (v *Verdict) ChangeText(metric string) string {
	m := v.medians(metric)
	if m == nil {
		return NameOf(metric)
	}
	if f, by, _ := v.Found(metric); f.OnlyInTotal { // the medians do not show the change
		return fmt.Sprintf("%s %+.0f %% in the total of all runs", NameOf(metric), 100*Relative(by, f.Total))
	}
	base, head, unit := m.shown()
	if unit == "ms" { // longer units are not repeated
		base += " ms"
	}
	return fmt.Sprintf("%s %s to %s %s", NameOf(metric), base, head, unit)
}

// findings returns the findings, or nil if the comparison ended before its first analysis.
func (v *Verdict) findings() []gate.Finding {
	if v.Decision == nil || v.Decision.Look == 0 {
		return nil
	}
	return v.Decision.Findings
}

// regressions states all confirmed regressions.
func (v *Verdict) regressions() string {
	var list []string
	for _, f := range v.findings() {
		if f.Confirmed {
			list = append(list, v.ChangeText(f.Metric))
		}
	}
	if v.Decision != nil && len(list) == 0 { // a tail adds nothing to a regression that every run shows
		return v.Decision.Tails.Text(gate.Fail)
	}
	return Join(list...)
}

// scope says what a PASS covers.
func (v *Verdict) scope() string {
	var names []string
	onlyCPU := true
	for _, f := range v.findings() {
		m := v.medians(f.Metric)
		names = append(names, NameOf(f.Metric))
		onlyCPU = onlyCPU && m != nil && m.Unit == "cpu-s/Mrecord"
	}
	if v.Decision != nil && v.Decision.Tails != nil {
		names, onlyCPU = append(names, "stalls"), false
	}
	list := strings.Join(names, ", ")
	if onlyCPU {
		return "measured CPU time only (" + list + "), not latency or throughput"
	}
	return "measured " + list
}

// Reason returns the sentence that explains v.Decision, which must be set. A FAIL states the regressions, and a PASS
// says what was measured.
func (v *Verdict) Reason() string {
	switch worse := v.regressions(); {
	case v.Verdict == gate.Fail && worse != "":
		return worse
	case v.Verdict == gate.Pass && len(v.findings()) > 0:
		return Join(v.scope(), v.Decision.Reason)
	}
	return v.Decision.Reason
}

// WithCause appends the wait that most likely caused a regression to a text, if the attribution names such a wait.
func WithCause(text string, a *attribute.Attribution) string {
	if a == nil || a.Waits.Cause() == "" {
		return text
	}
	return text + "; likely cause: " + a.Waits.Cause()
}

// MedianCautions returns a caution for each metric whose medians disagree with the paired blocks. Changes in the speed
// of the machine move the medians, but cancel out within a block.
func (v *Verdict) MedianCautions() (list []string) {
	for _, m := range v.Metrics {
		f, by, ok := v.Found(m.Name)
		low, high := IntervalOf(f, by)
		if change := m.Head/m.Base - 1; ok && (change < low || change > high) {
			list = append(list, fmt.Sprintf("the change between the medians of %s lies outside the interval: trust "+
				"the interval, which compares runs of the same block", NameOf(m.Name)))
		}
	}
	return list
}
