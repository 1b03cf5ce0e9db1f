package lab

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"dyno/bench/internal/machine"
	"dyno/bench/record"
)

// A run with another configuration must neither reuse nor delete the saved repetitions.
func TestLedgerOfAnotherRunIsNotMixedIn(t *testing.T) {
	root := t.TempDir()
	open := func(seed int, machine, gogc, commit string) *Ledger {
		t.Helper()
		e := &Experiment{Name: "x", Config: map[string]any{"seed": seed}}
		env := &record.Environment{Fingerprint: machine, Go: record.GoFacts{GOGC: gogc}}
		l, err := openLedger(root, e, env, record.Commit{Hash: strings.Repeat(commit, 40)}, 1)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := open(1, "machine", "100", "a")
	if err := l.add(LedgerLine{Arm: "arm", Repetition: record.Repetition{Number: 1, Status: record.OK}}); err != nil {
		t.Fatal(err)
	}
	if err := l.close(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, machine, gogc, commit string
		seed                        int
		has                         bool
	}{
		{"another seed", "machine", "100", "a", 2, false},
		{"another machine", "other", "100", "a", 1, false},
		{"another setting of the collector", "machine", "400", "a", 1, false},
		{"another commit", "machine", "100", "b", 1, false},
		{"the same", "machine", "100", "a", 1, true}, // the other runs have not deleted the ledger
	} {
		l := open(c.seed, c.machine, c.gogc, c.commit)
		if has := l.Line("arm", 1) != nil; has != c.has {
			t.Errorf("%s: has %v", c.name, has)
		}
		if err := l.close(); err != nil {
			t.Fatal(err)
		}
	}
}

// If a repetition cannot be saved, the run ends and reports how many repetitions are kept.
func TestLedgerThatCannotBeWrittenSaysWhatIsKept(t *testing.T) {
	e := &Experiment{Name: "x",
		Cells: []Cell{{Arm: "a", Measure: func(context.Context, *CellEnv) error { return nil }}}}
	x := &Execution{Experiment: e, Lab: &Lab{Opt: &Options{}, Progress: NewProgress(&Options{Err: io.Discard}, 2)}}
	x.Lab.Opt.Quiet = machine.AnyLoad
	var err error
	if x.Lab.Work, err = NewWorkDir(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	if x.Ledger, err = openLedger(t.TempDir(), e, &record.Environment{}, record.Commit{}, 2); err != nil {
		t.Fatal(err)
	}
	turns := []Turn{{Number: 1}, {Number: 2}}
	if err := x.All(t.Context(), slices.Values(turns[:1])); err != nil {
		t.Fatal(err)
	}
	if err := x.Ledger.file.End(true); err != nil {
		t.Fatal(err)
	}
	var left *Interrupted
	if err := x.All(t.Context(), slices.Values(turns)); !errors.As(err, &left) || left.Kept != 1 || left.Of != 2 {
		t.Errorf("%v", err)
	}
}
