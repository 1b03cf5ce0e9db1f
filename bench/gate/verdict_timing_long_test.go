package gate

import (
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// measured returns evidence from a quiet machine on which head is worse by the given fraction in each metric.
func measured(sigma float64, worse ...float64) *Evidence {
	return simulation{rule: sequential(), noise: normal(sigma), worse: worse}.start(5).evidence()
}

// until truncates the evidence to the given numbers of main and confirmation blocks.
func until(e *Evidence, slots, confirm int) *Evidence {
	cut := *e
	cut.Blocks, cut.Confirm = e.Blocks[:slots], e.Confirm[:confirm]
	return &cut
}

func want(t *testing.T, d *Decision, v Verdict, reason string) {
	t.Helper()
	if d.Verdict != v || !strings.Contains(d.Reason, reason) {
		t.Errorf("%s: %s; want %s about %q", d.Verdict, d.Reason, v, reason)
	}
}

func TestARegressionFailsOnceConfirmed(t *testing.T) {
	e := measured(0.01, 0, 0, 0.05, 0)
	want(t, judged(t, sequential(), until(e, 0, 0)), Continue, "15 more blocks")
	d := judged(t, sequential(), until(e, 14, 0))
	want(t, d, Continue, "1 more blocks are needed for the interim analysis at 12 blocks")
	if f := d.Findings[2]; d.Look != 0 || f.P != 0 || f.Change != 0 || d.Need.Blocks != 1 {
		t.Errorf("figures before the first analysis: %+v", f)
	}
	d = judged(t, sequential(), until(e, 15, 0))
	want(t, d, Continue, "records_per_s looks worse")
	if d.Need != (Need{Confirm: 12}) || d.Look != 12 {
		t.Errorf("at %d blocks, need %+v", d.Look, d.Need)
	}
	want(t, judged(t, sequential(), until(e, 15, 11)), Continue, "1 more blocks must confirm")

	d = judged(t, sequential(), until(e, 15, 12))
	want(t, d, Fail, "records_per_s, confirmed by")
	f := d.Findings[2]
	if !f.Candidate || f.Improved || f.Bounded || math.Abs(f.Change-0.05) > 0.01 ||
		!(f.Low < f.Change && f.Change < f.High && f.Low > 0.03 && f.High < 0.07 && f.Upper <= f.High) {
		t.Errorf("finding %+v", f)
	}
	if f.P > 0.0034 || f.PBetter < 0.9 || f.ConfirmP == 0 || f.ConfirmP > 0.05 ||
		math.Abs(f.ConfirmChange-0.05) > 0.01 || math.Abs(f.Sigma-0.01) > 0.006 {
		t.Errorf("finding %+v", f)
	}
	for _, i := range []int{0, 1, 3} {
		if f := d.Findings[i]; f.Candidate || !f.Bounded || f.ConfirmP != 0 || len(f.Nulls) != 3 {
			t.Errorf("finding %+v", f)
		}
	}
}

// TestVerdicts checks the verdict and each metric's finding: bounded, worse, confirmed, improved or none of these.
func TestVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		sigma        float64
		worse, again []float64
		verdict      Verdict
		reason       string
		found        string
	}{
		"nothing changed":          {0.02, nil, nil, Pass, "at most 3 %", "b b b b"},
		"1 % for sure":             {0.003, []float64{0.01, 0, 0, 0}, nil, Pass, "within its bound", "b b b b"},
		"a tail that is 8 % worse": {0.02, []float64{0, 0, 0, 0.08}, nil, Pass, "within its bound", "b b b b"},
		"better, a tail needs 10 %": {0.01, []float64{-0.05, 0, -0.05, -0.05}, nil, Pass, "within its bound",
			"bi b bi b"},
		"3 % for sure, though below the bound": {0.004, []float64{0.03, 0, 0, 0}, nil, Fail, "worse: produce_cpu",
			"bwc b b b"},
		"only one of two is confirmed": {0.01, []float64{0.06, 0, 0.06, 0}, []float64{0, 0, 0.06, 0}, Fail,
			"worse: records_per_s, confirmed by", "w b wc b"},
		"an alarm that does not repeat": {0.01, []float64{0.06, 0, 0, 0}, make([]float64, 4), Inconclusive,
			"do not confirm", "w b b b"},
		"noise": {0.3, nil, nil, Inconclusive,
			"produce_cpu_s_per_million, consume_cpu_s_per_million", "- - - -"},
	} {
		d := judged(t, sequential(),
			simulation{rule: sequential(), noise: normal(c.sigma), worse: c.worse, again: c.again}.start(5).evidence())
		want(t, d, c.verdict, c.reason)
		var found []string
		for _, f := range d.Findings {
			letters := ""
			for i, is := range []bool{f.Bounded, f.Candidate, f.Confirmed, f.Improved} {
				if is {
					letters += "bwci"[i : i+1]
				}
			}
			if letters == "" {
				letters = "-"
			}
			found = append(found, letters)
		}
		if got := strings.Join(found, " "); got != c.found || d.FalsePass != sequential().FalsePass() {
			t.Errorf("%s: found %s, want %s: %+v", name, got, c.found, d)
		}
	}
}

// Blocks measured after an interim analysis do not affect it.
func TestLaterBlocksDoNotChangeAnAnalysis(t *testing.T) {
	e := measured(0.02)
	at12 := judged(t, sequential(), until(e, 15, 0))
	want(t, at12, Pass, "after 12")
	for i := 15; i < len(e.Blocks); i++ {
		for k, r := range e.Blocks[i].Runs {
			if e.Blocks[i].side(k) == 1 {
				r.Values["produce_cpu_s_per_million"] *= 2
			}
		}
	}
	if d := judged(t, sequential(), e); !reflect.DeepEqual(d, at12) {
		t.Errorf("at 12: %+v\nlater: %+v", at12, d)
	}
}

// Blocks with a disturbance are retried, and their values are ignored. Too many retries end the comparison, even if the
// remaining blocks would fail.
func TestRedoneBlocks(t *testing.T) {
	e := measured(0.01)
	clean := judged(t, sequential(), e)
	redo := func(times int) *Evidence {
		dirty := *e
		dirty.Blocks = nil
		for i, b := range e.Blocks {
			if i < times {
				burst := b
				burst.Redo, burst.Runs = "steal 4 % of the block", slices.Clone(b.Runs)
				burst.Runs[2].Values = maps.Clone(b.Runs[2].Values)
				burst.Runs[2].Values["records_per_s"] = 1e-9
				dirty.Blocks = append(dirty.Blocks, burst)
			}
			dirty.Blocks = append(dirty.Blocks, b)
		}
		return &dirty
	}
	d := judged(t, sequential(), until(redo(4), 19, 0))
	want(t, d, Pass, "within its bound")
	if d.Redone != 4 || !reflect.DeepEqual(d.Findings, clean.Findings) {
		t.Errorf("%d redone, findings %+v", d.Redone, d.Findings)
	}
	want(t, judged(t, sequential(), until(redo(5), 20, 0)), Unmeasurable, "5 blocks of 15 had to be set aside: steal")
	// The verdict comes immediately, without waiting for the analysis.
	want(t, judged(t, sequential(), until(redo(5), 9, 0)), Unmeasurable, "5 blocks of 15 had to be set aside: steal")

	e = until(measured(0.01, 0.05, 0, 0, 0), 15, 0)
	e.Confirm = slices.Repeat([]Block{{Order: RandomOrder(e.ConfirmSeed, 0, 0), Redo: "clock step"}}, 4)
	want(t, judged(t, sequential(), e), Unmeasurable, "4 blocks of 12 had to be set aside: clock step")
	e.Confirm = e.Confirm[:3]
	want(t, judged(t, sequential(), e), Continue, "12 more blocks must confirm")
}

// Head does not pass if it has more invalid runs than base, because the valid runs may omit its worst results. A
// difference of one block is tolerated as chance, and invalid runs after an analysis do not affect that analysis.
func TestAHeadWithInvalidRunsDoesNotPass(t *testing.T) {
	r := sequential()
	r.Nulls = 0
	for name, c := range map[string]struct {
		more   map[int]int // for each block, head's invalid runs minus base's
		passes bool
		redone int // excludes attempts that count against head
	}{
		"never":            {nil, true, 0},
		"once":             {map[int]int{1: 2}, true, 0},
		"twice":            {map[int]int{1: 1, 5: 2}, false, 0},
		"as often as base": {map[int]int{1: 1, 5: 2, 7: -1}, true, 1},
		"base has":         {map[int]int{1: -1, 5: -2, 7: -1}, true, 3},
		"after the first":  {map[int]int{12: 1, 13: 2}, true, 0},
	} {
		invalid := func(_ *rand.Rand, number, discarded int) (base, head int) {
			if more := c.more[number]; discarded == 0 {
				return max(0, -more), max(0, more)
			}
			return 0, 0
		}
		e := simulation{rule: r, noise: normal(0.01), invalid: invalid}.start(5).evidence()
		d := judged(t, r, until(e, len(e.Blocks), 0))
		if d.Redone != c.redone || c.passes && d.Look != 12 {
			t.Errorf("%s: %d redone, want %d; decided at %d", name, d.Redone, c.redone, d.Look)
		}
		if c.passes {
			want(t, d, Pass, "within its bound")
		} else {
			want(t, d, Inconclusive, "more than base in 2 attempts, fewer in 0")
		}
	}
}

// The A/A blocks withhold a conclusion only if they are a control, and only if their change could explain it.
func TestTheControlWithholdsAVerdict(t *testing.T) {
	for _, c := range []struct {
		control       bool
		worse, itself float64 // the changes in the first metric, between the commits and in the A/A blocks
		want          Verdict
	}{
		{true, 0.08, 0.01, Fail}, {true, 0.08, 0.2, Inconclusive}, {true, 0.08, -0.2, Inconclusive},
		{true, 0, 0.01, Pass}, {true, 0, 0.2, Inconclusive}, {true, -0.5, 0.2, Pass},
		{false, 0.08, 0.2, Fail}, {false, 0, 0.2, Pass},
	} {
		rule, e := sequential(), measured(0.005, c.worse, 0, 0, 0)
		rule.Control = c.control
		for _, b := range e.Blocks {
			for i, run := range b.Runs {
				if b.AA && b.side(i) == 1 {
					run.Values[rule.Metrics[0].Name] *= 1 + c.itself
				}
			}
		}
		d := judged(t, rule, e)
		if withheld := c.want == Inconclusive; d.Verdict != c.want || d.Findings[0].Withheld != withheld ||
			strings.Contains(d.Reason, "base differs too much from itself") != withheld {
			t.Errorf("%+v: %s: %s; %+v", c, d.Verdict, d.Reason, d.Findings[0])
		}
	}
	rule := Default()
	if rule.Control = true; rule.Reachable() == nil {
		t.Error("a control without A/A blocks was accepted")
	}
}

// A regression that the control puts in doubt does not pass instead.
func TestTheControlGrantsNoPass(t *testing.T) {
	f := Finding{Change: 0.11, Candidate: true, Bounded: true, Nulls: []float64{0.11, 0.11, 0}}
	if f.applyControl(Metric{Effect: 0.10, Bound: 0.25}); f.Candidate || f.Bounded || !f.Withheld {
		t.Errorf("%+v", f)
	}
}
