package lab

import (
	"testing"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// A repetition without a value may have been the worst, so the other repetitions cannot meet the target alone.
func TestWorstCaseNeedsEveryRepetition(t *testing.T) {
	for status, want := range map[string]string{
		record.OK: record.OK, record.Invalid: record.Unclear, record.Failed: record.Failed,
	} {
		values := map[string]float64{"recovery": 1}
		run := &record.Run{Arms: []record.Arm{{Name: "a", Repetitions: []record.Repetition{
			{Number: 1, Status: record.OK, Values: values}, {Number: 2, Status: status, Values: values}}}}}
		got := judgeLong(run, conclusion.Goal{Arm: "a", Measure: "recovery", AtMost: 2, Worst: true}, false)
		if got.Result != want {
			t.Errorf("with a repetition that is %s, the target is %s, want %s", status, got.Result, want)
		}
	}
}
