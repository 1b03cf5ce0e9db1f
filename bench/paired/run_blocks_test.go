package paired

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/bench/gate"
)

// The orders come from package gate, and the layouts from this package.
func TestAssignmentsFollowTheSeed(t *testing.T) {
	swapped, layouts := 0, map[uint32]bool{}
	for i := range BlocksMax {
		for _, stage := range []Stage{Main, Confirm} {
			assigned := plan.Assign(1, Slot{stage, i}, 0)
			if again := plan.Assign(1, Slot{stage, i}, 0); !reflect.DeepEqual(again, assigned) {
				t.Fatalf("%s: the same seed gave two different assignments", Slot{stage, i})
			}
			if assigned.Layouts[Base]>>layoutBits > assigned.Layouts[Head]>>layoutBits {
				swapped++
			}
			for _, layout := range assigned.Layouts {
				if layout == 0 || layouts[layout] {
					t.Fatalf("layout %d was used twice", layout)
				}
				layouts[layout] = true
			}
		}
	}
	if d := swapped - BlocksMax; d < -115 || d > 115 { // 5 standard deviations
		t.Errorf("layouts: %d of %d are swapped", swapped, 2*BlocksMax)
	}
	if ConfirmSeed(1) == 1 || ConfirmSeed(1) == ConfirmSeed(2) {
		t.Error("the confirmation must use a different seed")
	}
}

func TestComparisonRunsWhatWasAssigned(t *testing.T) {
	dir := t.TempDir()
	f, w := &fake{}, &wants{blocks: 9, confirm: 3}
	end, l, err := compare(t, t.Context(), dir, f, w)
	if err != nil || !decided(end) {
		t.Fatalf("%+v, %v", end, err)
	}
	if len(w.seen.Blocks) != 11 || len(w.seen.Confirm) != 3 || f.probes != 1 || len(f.runs) != 14*4 ||
		len(f.links) != 14 {
		t.Fatalf("%d and %d blocks, %d probes, %d runs", len(w.seen.Blocks), len(w.seen.Confirm), f.probes, len(f.runs))
	}
	blocks, nulls := append(w.seen.Blocks, w.seen.Confirm...), 0
	for i, b := range blocks {
		assigned := plan.Assign(7, f.links[i], 0)
		order := ""
		for place, r := range f.runs[4*i : 4*i+4] {
			if r.Slot != f.links[i] || r.Place != place+1 || r.Null != assigned.Null || r.Load["rate"] != 1000 {
				t.Errorf("run %d: %+v", i+place, r)
			}
			order += map[Side]string{Base: "A", Head: "B"}[r.Side]
			commit := "b"
			if r.Side == Head && !r.Null {
				commit = "h"
			}
			if got := b.Runs[place]; got.Commit != commit || got.Program != fmt.Sprintf("%s-%d", r.Side,
				assigned.Layouts[r.Side]) || got.Values["cpu"] != float64(4*i+place+1) {
				t.Errorf("block %d, run %d: %+v", i, place, got)
			}
		}
		if order != string(assigned.Order) || b.Order != assigned.Order || b.AA != assigned.Null ||
			b.Number != f.links[i].Number {
			t.Errorf("%s ran %s; the judge saw %+v", f.links[i], order, b)
		}
		if b.AA {
			nulls++
		}
	}
	if nulls != plan.Rule.Nulls {
		t.Errorf("%d null blocks", nulls)
	}
	if err := l.Done(); err != nil || left(dir) > 0 {
		t.Errorf("after Done: %v, %d files", err, left(dir))
	}
}

// gate.Judge accepts the evidence of a comparison and attributes it to the correct sides: a slower head fails, and an
// equal head passes.
func TestGateJudgesWhatWasMeasured(t *testing.T) {
	for slower, want := range map[float64]gate.Verdict{1: gate.Pass, 1.10: gate.Fail} {
		rule := gate.Default()
		rule.Metrics = []gate.Metric{{Name: "cpu", Effect: 0.02, Bound: 0.05}}
		f := &fake{spoil: func(n int, turn Turn, o *Outcome) {
			o.Values["cpu"] = 1 + 0.001*float64(n%7) + 1e-7*float64(n)
			if turn.Side == Head && !turn.Null {
				o.Values["cpu"] *= slower
			}
		}}
		end, _, err := run(t, t.Context(), t.TempDir(),
			&Comparison{Plan: Plan{Rule: rule}, Environment: f, Judge: gate.Judge})
		if err != nil || end.Decision == nil || end.Decision.Verdict != want {
			t.Errorf("head at %v: %+v, %v", slower, end.Decision, err)
		}
	}
}

// A comparison that is interrupted during a block resumes by repeating that block in the same order. Earlier blocks are
// kept.
func TestCutOffComparisonGoesOn(t *testing.T) {
	dir, whole := t.TempDir(), &wants{blocks: 6}
	_, reference, err := compare(t, t.Context(), t.TempDir(), &fake{}, whole)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	f := &fake{before: func(n int) error {
		if n == 4*3+3 { // the third run of the fourth block
			cancel()
		}
		return nil
	}}
	_, l, err := compare(t, ctx, dir, f, &wants{blocks: 6})
	if !errors.Is(err, context.Canceled) || l.Kept() != 3 || l.Close() != nil {
		t.Fatalf("%v, %d blocks kept", err, l.Kept())
	}
	cut := f.runs[len(f.runs)-1].Slot
	next, w := &fake{}, &wants{blocks: 6}
	_, l2, err := compare(t, t.Context(), dir, next, w)
	if err != nil {
		t.Fatal(err)
	}
	if l2.Resumed != 3 || next.probes != 0 || len(next.links) != 5 || next.links[0] != cut ||
		l2.Header.Seed != l.Header.Seed {
		t.Errorf("%d blocks resumed, %d probes, blocks %v after %v", l2.Resumed, next.probes, next.links, cut)
	}
	if len(w.seen.Blocks) != 9 || !w.seen.Blocks[3].Cut || l2.Redone() != 0 ||
		len(l2.Stored()) != len(reference.Stored()) {
		t.Errorf("%d blocks, %d redone, %d runs count", len(w.seen.Blocks), l2.Redone(), len(l2.Stored()))
	}
	for _, b := range w.seen.Blocks {
		if ref := whole.seen.Blocks[b.Number]; b.Order != ref.Order || b.AA != ref.AA ||
			b.Runs[0].Program != ref.Runs[0].Program {
			t.Errorf("block %d has order %s, but an uninterrupted comparison has %s", b.Number, b.Order, ref.Order)
		}
	}
}

// A retried block is relinked and keeps its order. While a block runs, the next block is announced to the environment.
func TestDisturbedBlocksAreRunAgain(t *testing.T) {
	f := &fake{steal: func(link int) float64 { return map[bool]float64{true: 0.05}[link == 2] }}
	f.spoil = func(n int, _ Turn, o *Outcome) {
		if n == 6 { // caused by the disturbance
			o.Status, o.Problem = Invalid, "the generator was the bottleneck"
		}
	}
	w := &wants{blocks: 6}
	end, l, err := compare(t, t.Context(), t.TempDir(), f, w)
	if err != nil || !decided(end) || len(w.seen.Blocks) != 9 {
		t.Fatalf("%+v, %v, %d blocks", end, err, len(w.seen.Blocks))
	}
	if len(f.links) != 9 || f.links[1] != f.links[2] || l.Redone() != 1 || len(l.Stored()) != 8*4+1 ||
		w.seen.Blocks[1].Redo == "" {
		t.Errorf("blocks %v, %d redone, %d runs count", f.links, l.Redone(), len(l.Stored()))
	}
	for i := range 4 {
		if f.runs[4+i].Side != f.runs[8+i].Side {
			t.Error("the repeated block has a different order")
		}
	}
	if len(f.ahead) != 8 {
		t.Errorf("ahead %v", f.ahead)
	}
	for i, s := range f.ahead {
		if s.Number != f.links[i].Number+1 {
			t.Errorf("%v was followed by %v", f.links[i], s)
		}
	}
	for _, r := range l.Stored() {
		if v := r.Values["cpu"]; r.Status == OK && v >= 5 && v <= 8 {
			t.Errorf("a run of the disturbed block was accepted: %v", v)
		}
	}
	for _, line := range l.Lines {
		if c := line.Closed; c != nil && len(c.Redo) > 0 && !strings.Contains(c.Redo[0], "5.0 % stolen") {
			t.Errorf("the reason is %q", c.Redo)
		}
	}
}

// Measured values never cause a retry, however unusual they are.
func TestOutcomesRedoNothing(t *testing.T) {
	f := &fake{spoil: func(n int, _ Turn, o *Outcome) { o.Values["cpu"] = []float64{1e-9, 1e9, 1, 1e300}[n%4] }}
	_, l, err := compare(t, t.Context(), t.TempDir(), f, &wants{blocks: 6})
	if err != nil || len(f.links) != 8 || l.Redone() != 0 {
		t.Errorf("%v, %d blocks run, %d redone", err, len(f.links), l.Redone())
	}
}

// when returns a function that assigns status to the runs selected by is, and OK to all others.
func when(status string, is func(link int, t Turn) bool) func(int, Turn) string {
	return func(link int, t Turn) string { return map[bool]string{true: status, false: OK}[is(link, t)] }
}

func ofBase(_ int, t Turn) bool { return !t.Null && t.Side == Base }
func ofHead(_ int, t Turn) bool { return !t.Null && t.Side == Head }
func ofNull(_ int, t Turn) bool { return t.Null && t.Side == Head }

// ends lists how disturbances and run statuses end a comparison. Head fails once it has more attempts with invalid runs
// than chance can explain. A smaller number is passed on to the judge.
var ends = map[string]struct {
	limits Limits
	steal  float64
	status func(link int, t Turn) string
	says   string // the expected End if there is no decision, or the expected error
	redone int
}{
	"quiet": {strict, 0, when(OK, ofBase), "", 0},
	"disturbed always": {strict, 0.02, when(OK, ofBase),
		"unfit: 3 blocks of 8 had to be set aside: 2.0 % stolen", 3},
	"disturbed below the limit": {Limits{Steal: 0.03}, 0.02, when(OK, ofBase), "", 0},
	"disturbed, and no limit":   {Limits{}, 0.6, when(OK, ofBase), "", 0}, // without a limit, steal is only noise
	"head broke":                {strict, 0, when(Failed, ofHead), "broken: block 1, run ", 0},
	"base broke":                {strict, 0, when(Failed, ofBase), "error: the base commit violated", 0},
	"base broke in null blocks": {strict, 0, when(Failed, ofNull), "error: the base commit violated", 0},
	"base invalid once": {strict, 0, when(Invalid, func(link int, t Turn) bool {
		return ofBase(0, t) && t.Place < 3 && link == 4
	}), "", 1},
	"base invalid always": {strict, 0, when(Invalid, ofBase), "unfit: 3 blocks of 8 had to be set aside: run ",
		3},
	"base invalid in null blocks": {strict, 0, when(Invalid, ofNull), "unfit: ", 3},
	"both invalid always": {strict, 0, when(Invalid, func(_ int, t Turn) bool { return !t.Null }), "unfit: ",
		3},
	"head invalid always": {strict, 0, when(Invalid, ofHead),
		"behind: head had more invalid runs than base in 7 attempts, and fewer in 0; last invalid run: block 1, run ",
		7},
	"head invalid in six tries": {strict, 0, when(Invalid, func(link int, t Turn) bool {
		return ofHead(0, t) && t.Number == 3 && link < 10
	}), "", 6},
	"head invalid, base once too": {strict, 0, when(Invalid, func(link int, t Turn) bool {
		return !t.Null && (t.Side == Base) == (link == 4)
	}),
		"behind: head had more invalid runs than base in 12 attempts, and fewer in 1", 13},
}

func TestHowComparisonsEnd(t *testing.T) {
	for name, c := range ends {
		var f *fake
		invalid := map[Side]int{}
		f = &fake{steal: func(int) float64 { return c.steal }, spoil: func(_ int, turn Turn, o *Outcome) {
			if o.Status = c.status(len(f.links), turn); o.Status != OK {
				o.Problem, o.Values = "too late", nil
			}
			if o.Status == Invalid && !turn.Null {
				invalid[turn.Side]++
			}
		}}
		end, l, err := run(t, t.Context(), t.TempDir(),
			&Comparison{Plan: plan, Environment: f, Judge: (&wants{blocks: 6}).judge, Limits: c.limits})
		says := ""
		for field, text := range map[string]string{"unfit": end.Unfit, "broken": end.Broken, "behind": end.Behind,
			"error": fmt.Sprint(err)} {
			if text != "" && text != "<nil>" {
				says += field + ": " + text
			}
		}
		if !strings.HasPrefix(says, c.says) || (says == "") != (c.says == "") || decided(end) != (says == "") ||
			l.Redone() != c.redone {
			t.Errorf("%s: %q, %d redone, want %q, %d", name, says, l.Redone(), c.says, c.redone)
		}
		if base, head := l.InvalidRuns(&plan); base != invalid[Base] || head != invalid[Head] {
			t.Errorf("%s: %d runs of base and %d of head were invalid, want %v", name, base, head, invalid)
		}
	}
}

// An error of the environment ends the invocation and counts as an interruption. The limit on interruptions prevents
// repeating a block until its result is favourable.
func TestTriesThatAreCutOffCount(t *testing.T) {
	dir, full := t.TempDir(), errors.New("the disk is full")
	for range 5 {
		f := &fake{before: func(n int) error { return map[bool]error{true: full}[n == 3] }}
		end, l, err := compare(t, t.Context(), dir, f, &wants{blocks: 6})
		if !errors.Is(err, full) || !strings.HasPrefix(err.Error(), "block 1: run 3 (") || l.Close() != nil {
			t.Fatalf("%+v, %v", end, err)
		}
	}
	end, l, err := compare(t, t.Context(), dir, &fake{}, &wants{blocks: 6})
	if err != nil || !strings.Contains(end.Unfit, "5 blocks were interrupted") || l.Kept() > 0 {
		t.Errorf("%+v, %v, %d blocks kept", end, err, l.Kept())
	}
}

func TestLedgersOfOthersAreRefused(t *testing.T) {
	dir := t.TempDir()
	if l, err := OpenLedger(dir, header(0), false); err != nil || l.Header.Seed == 0 || l.Close() != nil ||
		left(dir) > 0 {
		t.Fatalf("an empty ledger: %v, %d files stay", err, left(dir))
	}
	_, l, err := compare(t, t.Context(), dir, &fake{before: func(n int) error {
		return map[bool]error{true: errors.New("over")}[n == 9]
	}}, &wants{blocks: 6})
	if err == nil || l.Close() != nil {
		t.Fatal(err)
	}
	elsewhere := header(0)
	elsewhere.Fingerprint = "there"
	if _, err := OpenLedger(dir, elsewhere, false); !errors.Is(err, ErrOther) ||
		!strings.Contains(err.Error(), "--force") {
		t.Errorf("another machine: %v", err)
	}
	if _, err := OpenLedger(dir, header(8), false); !errors.Is(err, ErrOther) ||
		!strings.Contains(err.Error(), "seed 7") {
		t.Errorf("another seed: %v", err)
	}
	other := header(0)
	other.Head = "h2"
	if l, err := OpenLedger(dir, other, false); err != nil || l.Resumed != 0 || l.Close() != nil {
		t.Errorf("another commit: %v", err)
	}
	rebuilt := header(0)
	rebuilt.Lab = "built anew"
	if got := Elsewhere(dir, rebuilt); len(got) != 1 || got[0] != l.Path() {
		t.Errorf("another build of the lab: %v", got)
	}
	if got := append(Elsewhere(dir, other), Elsewhere(dir, header(0))...); len(got) > 0 {
		t.Errorf("another commit, the same lab: %v", got)
	}
	forced, err := OpenLedger(dir, elsewhere, true)
	if err != nil || forced.Resumed != 2 || !slices.ContainsFunc(forced.Lines, func(l Line) bool {
		return strings.Contains(l.Note, "another machine")
	}) {
		t.Errorf("forced: %v", err)
	}
	forced.Close()
}

func TestSignals(t *testing.T) {
	a := Reading{Wall: time.Hour, Mono: time.Minute, Boot: time.Minute, Total: 100, Busy: 50, Own: 10, Steal: 1, CPU: 5,
		IO: 5, Memory: 5}
	b := Reading{Wall: time.Hour + 10*time.Second, Mono: time.Minute + 10*time.Second,
		Boot:  time.Minute + 10*time.Second,
		Total: 120, Busy: 65, Own: 24, Steal: 1.1, CPU: 13, IO: 6, Memory: 5.1}
	s := Between(a, b)
	for what, got := range map[string][2]float64{"steal": {s.Steal, 0.005}, "foreign": {s.Foreign, 0.05},
		"cpu": {s.CPU, 0.8},
		"io":  {s.IO, 0.1}, "memory": {s.Memory, 0.01}, "seconds": {s.Seconds, 10}} {
		if d := got[0] - got[1]; d > 1e-9 || d < -1e-9 {
			t.Errorf("%s is %v, want %v", what, got[0], got[1])
		}
	}
	l := strict
	l.SetDefaults()
	if why := l.exceeded(s); len(why) > 0 {
		t.Errorf("a quiet block: %v", why)
	}
	for word, change := range map[string]func(*Reading){
		"stolen":         func(r *Reading) { r.Steal += 0.2 },
		"other work":     func(r *Reading) { r.Busy += 2 },
		"memory":         func(r *Reading) { r.Memory += 1 },
		"set back by 1s": func(r *Reading) { r.Wall -= time.Second },
		"was suspended":  func(r *Reading) { r.Wall += time.Minute; r.Boot += time.Minute },
	} {
		c := b
		change(&c)
		if why := l.exceeded(Between(a, c)); len(why) != 1 || !strings.Contains(why[0], word) {
			t.Errorf("%s: %v", word, why)
		}
	}
	b.Wall += time.Minute // as after a pause of a virtual machine; the wall clock does not time any run
	if why := l.exceeded(Between(a, b)); len(why) > 0 {
		t.Errorf("a clock that was set forward: %v", why)
	}
	if now := Look(); now.Total <= 0 || now.Busy <= 0 || now.Own <= 0 || now.Boot < now.Mono || now.Wall < 0 {
		t.Errorf("this machine: %+v", now)
	}
}

func TestPlansThatCannotBe(t *testing.T) {
	for _, r := range []gate.Rule{{}, {Looks: []int{6}}, {Metrics: plan.Rule.Metrics}} {
		if _, err := (&Comparison{Plan: Plan{Rule: r}}).Run(t.Context()); !errors.Is(err, gate.ErrRule) {
			t.Errorf("%+v: %v", r, err)
		}
	}
	for name, need := range map[string]gate.Need{"more than there is": {Blocks: 99},
		"more confirmation than there is": {Confirm: 4}, "nothing": {}} {
		judge := func(gate.Rule, *gate.Evidence) (*gate.Decision, error) {
			return &gate.Decision{Verdict: gate.Continue, Need: need}, nil
		}
		if _, _, err := run(t, t.Context(), t.TempDir(),
			&Comparison{Plan: plan, Environment: &fake{}, Judge: judge}); !errors.Is(err, ErrHarness) {
			t.Errorf("a judge that needs %s: %v", name, err)
		}
	}
	if s := fmt.Sprint(Slot{Confirm, 1}, Slot{Main, 2}); s != "confirmation 2 block 3" {
		t.Errorf("%q", s)
	}
}
