package conclusion

import (
	"strings"
	"testing"

	"dyno/bench/gate"
)

func slowerVerdict() *Verdict {
	return &Verdict{Verdict: gate.Fail,
		Metrics: []MetricResult{{"response_p99_ms", "ms", 6.8, 41}, {"records_per_s", "records/s", 50000, 10000},
			{"response_p50", "ns", 1.3e6, 2.6e6}},
		Decision: &gate.Decision{Look: 10, Reason: "the reason",
			Rule: gate.Rule{Metrics: []gate.Metric{{}, {Higher: true, Bound: 0.25}}},
			Findings: []gate.Finding{
				{Metric: "response_p99_ms", Change: 3.47, ConfirmChange: 2.61, Low: 2, High: 6, Confirmed: true},
				{Metric: "records_per_s", Change: 4, Low: 3, High: 9, Confirmed: true}}}}
}

func TestChangeIsStatedOnce(t *testing.T) {
	v := slowerVerdict()
	v.Text = v.Reason()
	summary := string(v.Report().Markdown())
	for _, want := range []string{"\np99 response 6.8 ms to 41 ms; throughput 50,000 to 10,000 records/s\n",
		"| 6.8 ms | 41 ms | +200.0 to +600.0 % |", "| 10000 records/s | -90.0 to -75.0 % |", "| 1.3 ms | 2.6 ms |"} {
		if !strings.Contains(summary, want) {
			t.Errorf("the summary lacks %q:\n%s", want, summary)
		}
	}
	if by := v.Decision.Rule.Metrics[1]; LimitText(by, by.Bound) != "-20 %" {
		t.Errorf("the limit of a throughput is %s", LimitText(by, by.Bound))
	}
}

func TestPassSaysWhatWasMeasured(t *testing.T) {
	v := slowerVerdict()
	v.Verdict = gate.Pass
	if got := v.Reason(); got != "measured p99 response, throughput; the reason" {
		t.Error(got)
	}
}

func TestMediansOutsideTheInterval(t *testing.T) {
	v := slowerVerdict()
	v.Metrics[0].Head = 7
	if got := v.MedianCautions(); len(got) != 1 || !strings.Contains(got[0], "p99 response") {
		t.Errorf("%q", got)
	}
}
