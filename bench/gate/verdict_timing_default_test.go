package gate

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
)

func costRule() Rule {
	return SequentialRule([]Metric{{Name: "cost", Effect: 0.05, Bound: 0.10}}, 5, true)
}

// shortRuns returns all blocks that the rule has time for. The callback changes the runs of head.
func shortRuns(r Rule, seed uint64, noise float64, head func(block int, run *Run)) *Evidence {
	random, e := rand.New(rand.NewPCG(seed, 7)), &Evidence{Base: "A", Head: "B", Seed: seed}
	for n := range 90 {
		b := Block{Number: n, Order: r.Slot(seed, n, 0).Order, Seconds: 5}
		for i, side := range strings.Split(string(b.Order), "") {
			run := Run{Commit: side, Program: fmt.Sprint(side, r.Start(n)), At: int64(i), LongestMS: 20,
				Values: map[string]float64{"cost": math.Exp(noise * random.NormFloat64())}}
			run.Responses.Add(2e6, 200)
			run.Responses.Add(8e6, random.Int64N(8))
			if side == "B" {
				head(n, &run)
			}
			b.Runs = append(b.Runs, run)
		}
		e.Blocks = append(e.Blocks, b)
	}
	return e
}

func slowerBy(factor float64) func(int, *Run) {
	return func(_ int, run *Run) { run.Values["cost"] *= factor }
}

// only applies a change to the blocks that the predicate selects.
func only(selected func(block int) bool, change func(int, *Run)) func(int, *Run) {
	return func(n int, run *Run) {
		if selected(n) {
			change(n, run)
		}
	}
}

func TestSequentialVerdicts(t *testing.T) {
	freeze := func(_ int, run *Run) { run.LongestMS = 2000 }
	for _, c := range []struct {
		name   string
		noise  float64
		head   func(int, *Run)
		want   Verdict
		blocks int // at most
		reason string
	}{
		{"equal", 0.02, slowerBy(1), Pass, 36, "after 36 blocks"},
		{"below the threshold", 0.01, slowerBy(1.03), Pass, 36, ""},
		{"twofold", 0.1, slowerBy(2), Fail, 16, "cost"},
		{"too noisy", 2, slowerBy(1), Inconclusive, 90, "after 84 blocks"},
		{"one unlucky start", 0.01, func(n int, run *Run) {
			slowerBy(1.02)(n, run)
			only(func(n int) bool { return n < 12 }, slowerBy(1.1))(n, run)
		}, Pass, 90, ""},
		{"two unlucky starts", 0.01, only(func(n int) bool { return n < 16 }, slowerBy(1.07)), Pass, 90, ""},
		{"a freeze every 25 s", 0.02, only(func(n int) bool { return n%5 == 4 }, freeze), Fail, 60,
			"(longest wait 20 ms to 2000 ms)"},
		{"a freeze every 100 s", 0.02, only(func(n int) bool { return n%20 == 4 }, freeze), Inconclusive, 90, "stalls"},
		{"one hiccup", 0.02, only(func(n int) bool { return n == 3 }, freeze), Pass, 48, "after 48 blocks"},
		{"a slow tail in some runs", 0.02, only(func(n int) bool { return n%3 == 0 },
			func(_ int, run *Run) { run.Responses.Add(150e6, 30) }), Fail, 60, "p99 of all records 8.2 ms to 157 ms"},
		{"busy machine", 0.02, func(_ int, run *Run) { run.Lagged = true }, Unmeasurable, 90, "fell behind"},
		{"fourfold on a busy machine", 0.5, func(n int, run *Run) { run.Lagged = true; slowerBy(4)(n, run) }, Fail, 20,
			"cost"},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := shortRuns(costRule(), 1, c.noise, c.head)
			d, err := Judge(costRule(), e)
			if err != nil {
				t.Fatal(err)
			}
			if d.Verdict != c.want || d.Look > c.blocks || !strings.Contains(d.Reason, c.reason) {
				t.Fatalf("got %s after %d blocks (%s), want %s within %d (%s)", d.Verdict, d.Look, d.Reason, c.want,
					c.blocks, c.reason)
			}
			if _, err := json.Marshal(d); err != nil {
				t.Errorf("the decision cannot be stored: %v", err)
			}
			e.Blocks = e.Blocks[:d.Look-1]
			if d, err = Judge(costRule(), e); err != nil || d.Need.Blocks != 1 || d.Findings[0].Change != 0 {
				t.Errorf("one block earlier: got %+v and %v, want a request for one block and no figures", d, err)
			}
		})
	}
}

func TestSequentialErrorRates(t *testing.T) {
	verdicts := func(factor float64) map[Verdict]int {
		count := map[Verdict]int{}
		for seed := range uint64(200) {
			d, err := Judge(costRule(), shortRuns(costRule(), seed, 0.12, slowerBy(factor)))
			if err != nil {
				t.Fatal(err)
			}
			count[d.Verdict]++
		}
		return count
	}
	if got := verdicts(1); got[Fail] > 2 || got[Pass] < 190 {
		t.Errorf("equal builds got %v, want at most 2 FAIL and at least 190 PASS", got)
	}
	if got := verdicts(1.1); got[Pass] > 4 || got[Fail] < 190 {
		t.Errorf("a regression of 10 %% got %v, want at most 4 PASS and at least 190 FAIL", got)
	}
}

func TestSequentialRuleRequiresRestarts(t *testing.T) {
	e := shortRuns(costRule(), 1, 0.1, func(_ int, run *Run) { run.Program = "never relinked" })
	if _, err := Judge(costRule(), e); !errors.Is(err, ErrEvidence) {
		t.Errorf("got %v, want ErrEvidence", err)
	}
	for _, seconds := range []float64{0.4, 5, 1000} {
		if err := SequentialRule(costRule().Metrics, seconds, true).Reachable(); err != nil {
			t.Errorf("blocks of %v s: %v", seconds, err)
		}
	}
}

// A quiet metric is settled after two starts, and a noisy metric gets the remaining blocks.
func TestSettledMetricsMayBeOmitted(t *testing.T) {
	r := costRule()
	r.Metrics, r.Sequential.Narrows = append(r.Metrics, Metric{Name: "quiet", Effect: 0.05, Bound: 0.10}), true
	r.Sequential.Luck = 0.2
	judge := func(blocks, withQuiet int, quietFactor float64) (*Decision, error) {
		e := shortRuns(r, 1, 2, slowerBy(1))
		for n, b := range shortRuns(r, 1, 0.01, slowerBy(quietFactor)).Blocks[:withQuiet] {
			for i, run := range b.Runs {
				e.Blocks[n].Runs[i].Values["quiet"] = run.Values["cost"]
			}
		}
		e.Blocks = e.Blocks[:blocks]
		return Judge(r, e)
	}
	for blocks, want := range map[int]string{23: "[]", 24: "[quiet]", 90: "[quiet]"} {
		d, err := judge(blocks, 24, 1)
		if err != nil || fmt.Sprint(d.Settled()) != want {
			t.Fatalf("after %d blocks: %+v, %v; want %s settled", blocks, d, err, want)
		}
		if _, err := json.Marshal(d); err != nil || blocks == 90 && !strings.HasSuffix(d.Reason, "for cost") {
			t.Errorf("after %d blocks: %q, %v; want a decision that can be stored", blocks, d.Reason, err)
		}
	}
	if _, err := judge(30, 23, 1); !errors.Is(err, ErrEvidence) {
		t.Errorf("a metric that was omitted too early gave %v, want ErrEvidence", err)
	}
	if _, err := judge(30, 24, 1.06); !errors.Is(err, ErrEvidence) {
		t.Errorf("an omitted regression gave %v, want ErrEvidence", err)
	}
}
