package history

import (
	"maps"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/internal/compare"
)

func TestLatencyLine(t *testing.T) {
	l := &compare.Latencies{Report: &gate.Report{Rows: []gate.Row{
		{Name: "lone.produce.p99", Base: new(2.0), Head: new(3.0), Verdict: gate.Fail},
		{Name: "lone.produce.max", Base: new(2.0), Head: new(4.0), Verdict: gate.Fail},
		{Name: "keyed", Verdict: gate.Unmeasurable},
	}}}
	if line := latencyLine(l); line.Behind || !maps.Equal(line.Ratios, map[string]float64{"lone.produce.p99": 1.5}) {
		t.Errorf("got %+v, want only the ratio of the p99", line)
	}
	l.Rows[2].Verdict = gate.Fail
	if line := latencyLine(l); !line.Behind || len(line.Ratios) > 0 {
		t.Errorf("got %+v, want no ratios for a commit that does not finish", line)
	}
}
