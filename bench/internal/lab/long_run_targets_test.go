package lab

import (
	"strings"
	"testing"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// One run decides the targets of a Long experiment, and an alternative can meet a target that was missed.
func TestLongExperimentIsJudgedByOneRun(t *testing.T) {
	ratio := conclusion.Goal{Name: "against b", Measure: "rate", Arm: "a", Against: "b", AtLeast: 3}
	most := conclusion.Goal{Name: "most", Measure: "rate", Arm: "a", Against: "b", AtMost: 2}
	own := conclusion.Goal{Name: "own", Measure: "share", Arm: "a", Against: "a", AtLeast: 0.85}
	bound := conclusion.Goal{Name: "bound", Measure: "share", Arm: "a", AtMost: 0.85}
	for _, c := range []struct {
		name        string
		goal        conclusion.Goal
		alternative bool
		rate, share float64
		quick       bool
		want, says  string
	}{
		{"ratio met", ratio, false, 3, 0, false, record.OK, "against b"},
		{"ratio missed", ratio, false, 2.9, 1, false, record.Failed, "against b"},
		{"maximum ratio met", most, false, 2, 0, false, record.OK, "most"},
		{"maximum ratio missed", most, false, 2.1, 0, false, record.Failed, "most"},
		{"own ratio met", own, false, 1, 0.85, false, record.OK, "own"},
		{"own ratio missed", own, false, 1, 0.84, false, record.Failed, "own"},
		{"bound met", bound, false, 1, 0.85, false, record.OK, "bound"},
		{"bound missed", bound, false, 1, 0.86, false, record.Failed, "bound"},
		{"alternative met", ratio, true, 2, 0.9, false, record.OK, "2.00x, target ≥ 3.00x; met instead by own"},
		{"alternative missed", ratio, true, 2, 0.5, false, record.Failed, "(or own: 0.50x, target ≥ 0.85x)"},
		{"alternative not needed", ratio, true, 4, 0.5, false, record.OK, "(or own: 0.50x"},
		{"quick", ratio, true, 4, 0.9, true, record.Unclear, "against b"},
	} {
		e := &Experiment{Targets: []conclusion.Goal{c.goal}}
		if c.alternative {
			e.Alternatives = map[string]conclusion.Goal{ratio.Name: own}
		}
		once := func(values map[string]float64) []record.Repetition {
			return []record.Repetition{{Number: 1, Status: record.OK, Values: values}}
		}
		v := e.concludeLong(&record.Run{Arms: []record.Arm{
			{Name: "a", Repetitions: once(map[string]float64{"rate": c.rate, "share": c.share})},
			{Name: "b", Repetitions: once(map[string]float64{"rate": 1})},
		}}, c.quick)
		if got := v.Targets[0]; v.Result != c.want || got.Result != c.want || !strings.Contains(got.Name, c.says) {
			t.Errorf("%s: %+v", c.name, v)
		}
		if met := strings.HasPrefix(v.Text, "1 of 1 targets met"); met != (c.want == record.OK) {
			t.Errorf("%s: %s", c.name, v.Text)
		}
	}
}

func TestRateThatIsNotLevelMeetsNoTarget(t *testing.T) {
	arm := func(name string, rate, steady float64) record.Arm {
		values := map[string]float64{"rate": rate, conclusion.ValueSteady: steady}
		return record.Arm{Name: name, Repetitions: []record.Repetition{{Number: 1, Status: record.OK, Values: values}}}
	}
	e := &Experiment{Targets: []conclusion.Goal{{Name: "against b", Measure: "rate", Arm: "a", Against: "b",
		AtLeast: 3}}}
	for steady, want := range map[[2]float64]string{{1, 1}: record.OK, {0, 1}: record.Unclear, {1, 0}: record.Unclear} {
		run := &record.Run{Arms: []record.Arm{arm("a", 4, steady[0]), arm("b", 1, steady[1])}}
		if v := e.concludeLong(run, false); v.Result != want {
			t.Errorf("steady %v: %+v", steady, v)
		}
	}
}

// A run without the other system still judges the alternative of a target.
func TestRestrictKeepsAnAlternative(t *testing.T) {
	own := conclusion.Goal{Name: "own", Measure: "share", Arm: "a", Against: "a", AtLeast: 0.9}
	for only, want := range map[string]int{"a": 1, "b": 0} {
		e := &Experiment{Cells: []Cell{{Arm: "a"}, {Arm: "b"}}, Config: map[string]any{},
			Targets:      []conclusion.Goal{{Name: "against b", Measure: "rate", Arm: "a", Against: "b", AtLeast: 3}},
			Alternatives: map[string]conclusion.Goal{"against b": own}}
		if err := e.Restrict([]string{only}); err != nil || len(e.Targets) != want ||
			want > 0 && e.Targets[0].Measure != own.Measure {
			t.Errorf("only %s: %+v, %v", only, e.Targets, err)
		}
	}
}
