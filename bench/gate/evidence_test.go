package gate

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"dyno/bench/stats"
)

// nth returns the k-th base/head block, or the k-th A/A block if null is true. k counts from 0.
func nth(e *Evidence, null bool, k int) *Block {
	for i := range e.Blocks {
		if e.Blocks[i].AA == null {
			if k--; k < 0 {
				return &e.Blocks[i]
			}
		}
	}
	panic("BUG: no such block")
}

var otherOrder = map[Order]Order{ABBA: BAAB, BAAB: ABBA}

// faults lists harness bugs that would invalidate the measurements. Each must be detected and must prevent a verdict.
var faults = []struct {
	name  string
	plant func(e *Evidence)
	tells string
}{
	{"nobody knows what was compared", func(e *Evidence) { e.Base = "" }, "base"},
	{"labels swapped", func(e *Evidence) { e.Base, e.Head = e.Head, e.Base }, "requires"},
	{"head never rebuilt", func(e *Evidence) { e.Head = "newer" }, "requires"},
	{"a null block that ran head", func(e *Evidence) {
		b := nth(e, true, 0)
		b.Runs[strings.IndexByte(string(b.Order), 'B')].Commit = "head"
	}, "requires"},
	{"an A/A block filed as a comparison", func(e *Evidence) { nth(e, true, 0).AA = false }, "but the seed requires"},
	{"another order than chance gave, with labels to match", func(e *Evidence) {
		b := nth(e, false, 5)
		b.Order = otherOrder[b.Order]
		r := b.Runs
		r[0].Commit, r[1].Commit, r[2].Commit, r[3].Commit = r[1].Commit, r[0].Commit, r[3].Commit, r[2].Commit
	}, "but the seed requires"},
	{"a disturbed block repeated in the other order", func(e *Evidence) {
		disturbed := Block{AA: e.Blocks[0].AA, Order: otherOrder[e.Blocks[0].Order], Redo: "steal"}
		e.Blocks = slices.Insert(e.Blocks, 0, disturbed)
	}, "but the seed requires"},
	{"a discarded block repeated in the order it had", func(e *Evidence) {
		i := slices.IndexFunc(e.Blocks, func(b Block) bool { return RandomOrder(e.Seed, b.Number, 1) != b.Order })
		discarded := e.Blocks[i]
		discarded.Redo, discarded.Discarded, discarded.Runs = "late", true, slices.Clone(discarded.Runs)
		discarded.Runs[0].Invalid = "late"
		e.Blocks = slices.Insert(e.Blocks, i, discarded)
	}, "but the seed requires"},
	{"filed by label, whatever the order was", func(e *Evidence) {
		r := e.Blocks[5].Runs
		r[0].At, r[1].At = r[1].At, r[0].At
	}, "did not start after"},
	{"a block there twice", func(e *Evidence) { e.Blocks = append(e.Blocks, e.Blocks[6]) }, "out of sequence"},
	{"the numbers of a block there twice", func(e *Evidence) {
		for i := range e.Blocks[7].Runs {
			e.Blocks[7].Runs[i].Values = e.Blocks[6].Runs[i].Values
		}
	}, "the same measurements"},
	{"a block left out", func(e *Evidence) { e.Blocks = slices.Delete(e.Blocks, 4, 5) }, "expected block 5"},
	{"a block redone after its result was known", func(e *Evidence) {
		e.Blocks = slices.Insert(e.Blocks, 4, e.Blocks[3])
		e.Blocks[4].Redo = "looked wrong"
	}, "expected block 5"},
	{"one side dropped", func(e *Evidence) {
		e.Blocks[2].Runs = slices.Delete(e.Blocks[2].Runs, 1, 3)
	}, "got 2 runs, want 4"},
	{"a run too many", func(e *Evidence) {
		e.Blocks[4].Runs = append(e.Blocks[4].Runs, e.Blocks[4].Runs[3])
	}, "got 5 runs, want 4"},
	{"a program linked once for two blocks", func(e *Evidence) {
		e.Blocks[5].Runs[0].Program = e.Blocks[4].Runs[0].Program
	}, "reuses binary"},
	{"one program for both sides", func(e *Evidence) {
		e.Blocks[5].Runs[1].Program = e.Blocks[5].Runs[0].Program
	}, "reuses binary"},
	{"relinked within a block", func(e *Evidence) {
		e.Blocks[5].Runs[3].Program = "another"
	}, "other run in the block used"},
	{"a directory used twice", func(e *Evidence) {
		e.Blocks[2].Runs[3].Dir, e.Blocks[4].Runs[0].Dir = "x", "x"
	}, "reuses directory"},
	{"one metric of a run missing", func(e *Evidence) {
		delete(e.Blocks[4].Runs[1].Values, "records_per_s")
	}, "records_per_s"},
	{"a run that served nothing", func(e *Evidence) {
		e.Blocks[4].Runs[1].Values["records_per_s"] = 0
	}, "records_per_s"},
	{"no number", func(e *Evidence) { e.Blocks[4].Runs[1].Values["response_p99_ms"] = math.NaN() }, "response_p99_ms"},
	{"infinity", func(e *Evidence) { e.Blocks[4].Runs[1].Values["response_p99_ms"] = math.Inf(1) }, "response_p99_ms"},
	{"an invalid run that counts", func(e *Evidence) {
		e.Blocks[4].Runs[1].Invalid = "late"
	}, "has an invalid run: true"},
	{"a block that was cut off, and counts", func(e *Evidence) { e.Blocks[4].Cut = true }, "has an invalid run: false"},
	{"a block discarded without a reason", func(e *Evidence) {
		e.Blocks[4].Redo, e.Blocks[4].Discarded = "late", true
	}, "has an invalid run: false"},
	{"confirmed in the same order", func(e *Evidence) { e.ConfirmSeed = e.Seed }, "the same seed as the main blocks"},
	{"confirmed with what raised the alarm", func(e *Evidence) {
		e.Confirm[2].Runs[0].Program = e.Blocks[2].Runs[0].Program
	}, "confirmation 3: run 1 reuses binary program"},
}

func TestPlantedFaultsAreNoticed(t *testing.T) {
	for _, f := range faults {
		e := measured(0.01)
		if _, err := Judge(sequential(), e); err != nil {
			t.Fatalf("before the fault: %v", err)
		}
		f.plant(e)
		_, err := Judge(sequential(), e)
		if !errors.Is(err, ErrEvidence) || !strings.Contains(err.Error(), f.tells) {
			t.Errorf("%s: %v, want an error containing %q", f.name, err, f.tells)
		}
	}
}

// The clock may be set back between two blocks. Within a block, that could hide a wrong run order.
func TestClockSetBackBetweenBlocks(t *testing.T) {
	e := measured(0.01)
	for i := range e.Blocks[7].Runs {
		e.Blocks[7].Runs[i].At -= 1000
	}
	want(t, judged(t, sequential(), e), Pass, "within its bound")
}

// A constant order can match its seed, so only a long series of blocks reveals it. This seed happens to produce such a
// series.
func TestStuckOrderIsNoticed(t *testing.T) {
	s, e := simulation{rule: sequential(), noise: normal(0.01)}.start(3),
		&Evidence{Base: "base", Head: "head", Seed: 789856}
	for n := range stuckAfter {
		if _, err := Judge(s.rule, e); err != nil {
			t.Errorf("%d blocks of one order: %v", n, err)
		}
		e.Blocks = append(e.Blocks, s.block(n, 0, s.rule.Slot(e.Seed, n, 0)))
	}
	if _, err := Judge(s.rule, e); !errors.Is(err, ErrEvidence) ||
		!strings.Contains(err.Error(), "run order is not random") {
		t.Errorf("%d blocks of one order: %v", stuckAfter, err)
	}
}

// This test shows why the order is validated. If the first run of each block is slow, a harness that never changes the
// order finds a nonexistent regression with the highest possible significance.
func TestAFixedOrderUnderDriftIsNoticed(t *testing.T) {
	drift := simulation{rule: sequential(), noise: drifting(0.005)}
	fixed, e := drift.start(1), drift.start(1).evidence()
	var y []float64
	for i := range e.Blocks {
		e.Blocks[i] = fixed.block(i, 0, Slot{Order: ABBA, AA: e.Blocks[i].AA})
		y = append(y, -e.Blocks[i].logRatio(drift.rule.Metrics[0])) // base has the first run
	}
	if p := stats.SignFlip(y[:15], 1); p > 0.001 {
		t.Errorf("p = %v: the drift causes no false regression, so this test proves nothing", p)
	}
	if _, err := Judge(drift.rule, e); !errors.Is(err, ErrEvidence) {
		t.Errorf("a fixed order was judged: %v", err)
	}
	// The same machine with a random order.
	if d := judged(t, drift.rule, drift.start(1).evidence()); d.Findings[0].P < 0.01 || d.Findings[0].PBetter < 0.01 {
		t.Errorf("in random order: %+v", d.Findings[0])
	}
}

// The false alarm rate of behindThreshold is below 1 %, summed over all sequences of orders.
func TestBehindIsRarelyChance(t *testing.T) {
	const most = 40 // attempts; longer sequences cannot raise the total to 1 %
	alive, behind := map[[2]int]float64{{}: 1}, 0.0
	for range most {
		next := map[[2]int]float64{}
		for at, p := range alive {
			next[[2]int{at[0] + 1, at[1]}] += p / 2
			if head := at[1] + 1; head >= behindThreshold(at[0]) {
				behind += p / 2
			} else {
				next[[2]int{at[0], head}] += p / 2
			}
		}
		alive = next
	}
	if behind > 0.0095 || behind < 1.0/128 {
		t.Errorf("a program fails against itself in %.4f of comparisons", behind)
	}
}
