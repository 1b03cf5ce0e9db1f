package conclusion

import (
	"testing"

	"dyno/bench/record"
)

// The headline of a search is its result, not its fastest trial.
func TestAnswerOfSearch(t *testing.T) {
	run := &record.Run{ID: "20260101.01-maxrate", Units: []record.Unit{{Name: "throughput", Better: "higher"}},
		Config:  map[string]any{"slo": "p99<=10ms"},
		Verdict: record.Verdict{HoldsAt: 12000, FailsAt: 13000},
		Arms: []record.Arm{{Name: "search/64000",
			Repetitions: []record.Repetition{{Status: record.OK, Values: map[string]float64{"throughput": 64000}}}}}}
	if f := AnswerOf(run, nil, nil).Figures; len(f) != 2 || f[0].Value != "12,000" || f[1].Value != "13,000" {
		t.Errorf("the headlines are %+v", f)
	}
}
