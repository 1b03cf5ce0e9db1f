package paired

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dyno/bench/gate"
)

// These are ledgers that a faulty harness could write. The tests of package gate cover more faults.
func TestFaultsOfTheLedgerAreNoticed(t *testing.T) {
	f := &fake{steal: func(link int) float64 { return map[bool]float64{true: 0.05}[link == 2] }}
	_, l, err := compare(t, t.Context(), t.TempDir(), f, &wants{blocks: 6})
	if err != nil {
		t.Fatal(err)
	}
	raw, err := l.Text()
	if err != nil {
		t.Fatal(err)
	}
	limits := strict
	limits.SetDefaults()
	for name, c := range map[string]struct {
		plant func(l *Ledger, first, disturbed *attempt)
		word  string
	}{
		"nothing": {func(*Ledger, *attempt, *attempt) {}, ""},
		"a run filed under the other side": {func(_ *Ledger, first, _ *attempt) {
			first.runs[0].Side = map[Side]Side{Base: Head, Head: Base}[first.runs[0].Side]
		}, "but order"},
		"another program than was linked": {func(_ *Ledger, first, _ *attempt) { first.runs[0].Program = "x" },
			"but order"},
		"runs without directories": {func(_ *Ledger, first, _ *attempt) {
			first.runs[0].Dir, first.runs[1].Dir = "", ""
		}, "reuses directory"},
		"an invalid run that counts": {func(_ *Ledger, first, _ *attempt) {
			first.runs[0].Status = Invalid
		}, "has an invalid run: true"},
		"a metric missing": {func(_ *Ledger, first, _ *attempt) { first.runs[0].Values = nil },
			"of metric cpu"},
		"runs from nowhere": {func(l *Ledger, _, _ *attempt) {
			l.Lines = slices.Delete(l.Lines, 1, 2)
		}, "does not list its binaries"},
		"linked twice": {func(l *Ledger, _, _ *attempt) {
			l.Lines = slices.Insert(l.Lines, 1, l.Lines[1])
		}, "is out of sequence"},
		"layouts of choice": {func(_ *Ledger, first, _ *attempt) {
			first.linked.Layouts = map[Side]uint32{Base: 1, Head: 2}
		}, "link orders differ"},
		"a good block set aside": {func(_ *Ledger, first, _ *attempt) {
			first.closed.Redo = []string{"it looked odd"}
		}, "noise implies"},
		"a disturbed block that counts": {func(_ *Ledger, _, disturbed *attempt) { disturbed.closed.Redo = nil },
			"noise implies"},
	} {
		copied, err := ReadLedger(raw)
		if err != nil {
			t.Fatal(err)
		}
		tries := copied.attempts()
		c.plant(copied, tries[0], tries[1])
		if _, _, err := copied.audit(&plan, &limits); errors.Is(err, ErrHarness) != (c.word != "") ||
			!strings.Contains(fmt.Sprint(err), c.word) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A fault ends the comparison right after the block that contains it.
func TestAFaultEndsTheComparison(t *testing.T) {
	f := &fake{spoil: func(n int, _ Turn, o *Outcome) { o.Program += map[bool]string{true: "x"}[n == 6] }}
	if end, _, err := compare(t, t.Context(), t.TempDir(), f, &wants{blocks: 6}); !errors.Is(err, ErrHarness) ||
		len(f.runs) != 2*runsPerBlock {
		t.Errorf("%+v, %v after %d runs", end, err, len(f.runs))
	}
}

// Judging each recorded comparison again gives the same verdict and the same numbers.
func TestRecordedComparisonsAreJudgedAsTheyWere(t *testing.T) {
	paths, err := filepath.Glob("../../results/*/ledger.jsonl")
	if err != nil || len(paths) == 0 {
		t.Fatal(err, paths)
	}
	for _, path := range paths {
		var config struct {
			Rule   gate.Rule
			Limits Limits
		}
		var was struct {
			Verdict  gate.Verdict
			Text     string
			Blocks   int
			Decision *gate.Decision
		}
		raw, err := os.ReadFile(path)
		verdict, verr := os.ReadFile(filepath.Join(filepath.Dir(path), "verdict.json"))
		l, lerr := ReadLedger(raw)
		if err := errors.Join(err, verr, lerr); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if err := errors.Join(json.Unmarshal(l.Header.Config, &config), json.Unmarshal(verdict, &was)); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		p := &Plan{Rule: config.Rule}
		// The oldest recorded ledger does not mark its discarded attempts.
		e, err := l.evidence(p, &config.Limits)
		if err != nil && !strings.Contains(path, "20261127.12") {
			t.Errorf("%s: %v", path, err)
		}
		d, err := gate.Judge(config.Rule, e)
		figures := func(d *gate.Decision) (all []float64) {
			for _, f := range d.Findings {
				all = append(all, f.Change, f.Low, f.High, f.Upper, f.P, f.PBetter, f.ConfirmP, f.ConfirmChange)
			}
			return all
		}
		switch {
		case was.Decision == nil && was.Verdict != gate.Unmeasurable: // a failed or invalid run ended the comparison
		case err != nil || d.Verdict != was.Verdict || l.Kept() != was.Blocks,
			was.Decision == nil && d.Reason != was.Text,
			was.Decision != nil && !slices.Equal(figures(d), figures(was.Decision)):
			t.Errorf("%s: %v, %d blocks, %+v, was %+v", path, err, l.Kept(), d, was)
		}
	}
}
