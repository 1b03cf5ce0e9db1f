package scenario_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// When an experiment ends early, the error states how many repetitions are kept. The next run resumes after them and
// restores their cautions.
func TestInterruptedRunGoesOn(t *testing.T) {
	opt := labtest.FakeLab(t, labtest.FakeGood)
	opt.Source = labtest.ExactSource
	turns := []lab.Turn{{Number: 1}, {Number: 2}}
	var want []string
	for kept := range turns {
		says := fmt.Sprint("caution ", kept)
		x, err := lab.OpenExecution(t.Context(), &opt, &lab.Experiment{Name: "x", Cells: []lab.Cell{{Arm: "a",
			Measure: func(_ context.Context, b *lab.CellEnv) error {
				b.Lab.Caution(says)
				b.Rep.Values["x"] = 1
				return nil
			}}}}, lab.ExperimentConfig{}, len(turns))
		if err != nil {
			t.Fatal(err)
		}
		if x.Ledger.Resumed != kept || !slices.Equal(x.Lab.Cautions, want) {
			t.Errorf("after %d: resumed %d repetitions with cautions %q", kept, x.Ledger.Resumed, x.Lab.Cautions)
		}
		if err := x.All(t.Context(), slices.Values(turns[:kept+1])); err != nil {
			t.Fatal(err)
		}
		want = append(want, says)
		x.DiskNeed = 1 << 60
		x.Lab.Caution("of a repetition that is lost")
		var left *lab.Interrupted
		if err := x.All(t.Context(), slices.Values(append(turns, lab.Turn{Number: 3}))); !errors.As(err, &left) ||
			left.Kept != kept+1 || left.Of != len(turns) {
			t.Errorf("a full disk: %v", err)
		}
		if err := x.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A violation is recorded in the repetition, whether Measure reports it as a status or as an error. Any other error
// means that the repetition could not run.
func TestBrokenPromiseIsAnAnswer(t *testing.T) {
	broken, other := fmt.Errorf("read back: %w: 3 lost", process.ErrViolation), errors.New("no such program")
	for _, says := range []error{broken, other} {
		x := labtest.BareExecution(t)
		x.Cells = []lab.Cell{{Arm: "a", Measure: func(context.Context, *lab.CellEnv) error { return says }}}
		err := x.All(t.Context(), slices.Values([]lab.Turn{{Number: 1}}))
		line := x.Ledger.Line("a", 1)
		if says == other && (!errors.Is(err, other) || line != nil) {
			t.Errorf("%v: %v, %+v", says, err, line)
		}
		if says == broken && (err != nil || line.Repetition.Status != record.Failed ||
			!strings.Contains(line.Repetition.Problem, "3 lost")) {
			t.Errorf("%v: %v, %+v", says, err, line)
		}
	}
}
