package gate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"testing"

	"dyno/bench/stats"
)

// brokers describes simulated measurements.
type brokers struct {
	rule  Rule
	luck  float64                  // the standard deviation between starts
	extra func(*rand.Rand) float64 // the factor of one run of head
}

func steadily(factor float64) func(*rand.Rand) float64 {
	return func(*rand.Rand) float64 { return factor }
}

// periodically makes one in n runs dearer.
func periodically(n int, factor float64) func(*rand.Rand) float64 {
	return func(r *rand.Rand) float64 {
		if r.IntN(n) == 0 {
			return factor
		}
		return 1
	}
}

// judge gives each run 8 % of noise, as the recorded trials have.
func (b brokers) judge(t *testing.T, seed uint64) *Decision {
	r, e := rand.New(rand.NewPCG(seed, 3)), &Evidence{Base: "A", Head: "B", Seed: seed}
	var luck [2]float64
	for n := range min(90, b.rule.Looks[len(b.rule.Looks)-1]) {
		if b.rule.Start(n) == n {
			luck = [2]float64{b.luck * r.NormFloat64(), b.luck * r.NormFloat64()}
		}
		block := Block{Number: n, Order: b.rule.Slot(seed, n, 0).Order, Seconds: 4.9}
		for i, side := range block.Order {
			m, cost := b.rule.Metrics[0], math.Exp(0.08*r.NormFloat64()+luck[side-'A'])
			if side == 'B' {
				cost *= b.extra(r)
			}
			if m.Higher {
				cost = 1 / cost
			}
			block.Runs = append(block.Runs, Run{Commit: string(side), Program: fmt.Sprint(side, b.rule.Start(n)),
				At: int64(i), LongestMS: 20, Values: map[string]float64{m.Name: cost}})
		}
		e.Blocks = append(e.Blocks, block)
	}
	return judged(t, b.rule, e)
}

// want fails if the verdict's rate is not between low and high, with a confidence of 99 %.
func (b brokers) want(t *testing.T, trials int, v Verdict, low, high float64) {
	t.Helper()
	count := 0
	for seed := range uint64(trials) {
		if b.judge(t, seed).Verdict == v {
			count++
		}
	}
	t.Logf("luck %v: %s in %.1f %%", b.luck, v, 100*float64(count)/float64(trials))
	if from, to := stats.ClopperPearson(count, trials, 0.99); from > high || to < low {
		t.Errorf("with a luck of %v, %d of %d verdicts are %s, want a rate of %v to %v", b.luck, count, trials, v, low,
			high)
	}
}

func TestErrorRatesWithLuckyStarts(t *testing.T) { testLuckyStarts(t, 60) }
func TestPeriodicCosts(t *testing.T)             { testPeriodicCosts(t, 40) }

func TestLongErrorRatesOfTotals(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("thousands of trials")
	}
	testLuckyStarts(t, 1000)
	testPeriodicCosts(t, 500)
}

func testLuckyStarts(t *testing.T, trials int) {
	for _, c := range []struct{ expected, luck float64 }{{1, 0.02}, {1, 0.05}, {1, 0.1}, {0.2, 0.02}} {
		r := costRule()
		r.Sequential.Luck = c.expected
		brokers{r, c.luck, steadily(1)}.want(t, trials, Fail, 0, r.Alpha)
		brokers{r, c.luck, steadily(1.1)}.want(t, trials, Pass, 0, r.FalsePass())
		brokers{r, c.luck, steadily(1.5)}.want(t, trials/4, Fail, 0.98, 1)
	}
	brokers{costRule(), 0.01, steadily(1)}.want(t, trials, Pass, 0.95, 1)
	brokers{costRule(), 0.01, steadily(1.1)}.want(t, trials, Fail, 0.9, 1)
}

// Each of these costs adds 50 % to the total, and leaves the typical block unchanged.
func testPeriodicCosts(t *testing.T, trials int) {
	for name, m := range map[string]Metric{"cost": {}, "rate": {Higher: true}} {
		m.Name, m.Effect, m.Bound = name, 0.05, 0.1
		fixed := Default()
		fixed.Metrics, fixed.Looks, fixed.ByNoise = []Metric{m}, []int{24}, false
		brokers{SequentialRule([]Metric{m}, 5, true), 0, periodically(20, 11)}.want(t, trials, Pass, 0, 0.02)
		brokers{SequentialRule([]Metric{m}, 2, false), 0, periodically(20, 11)}.want(t, trials, Pass, 0, 0.02)
		brokers{fixed, 0, periodically(10, 6)}.want(t, trials, Pass, 0, 0.02)
	}
	brokers{costRule(), 0, periodically(8, 5)}.want(t, trials, Fail, 0.5, 1)
	clusters := SequentialRule(costRule().Metrics, 5, false)
	clusters.Control = true
	brokers{clusters, 0, periodically(4, 3)}.want(t, trials, Fail, 0.9, 1)
	rare := brokers{costRule(), 0, periodically(40, 21)}.judge(t, 1)
	if f := rare.Findings[0]; !f.OnlyInTotal || f.High < f.Total || f.Change != f.Total {
		t.Errorf("got %+v (%s), want the total in the interval", f, rare.Reason)
	}
}

// A few hiccups of the machine do not move the median of all responses, and one hiccup does not move their p99.
func TestPercentilesIgnoreHiccups(t *testing.T) {
	for _, c := range []struct {
		percentile, hiccups int
		passes              bool
	}{{0, 1, false}, {99, 1, true}, {99, 3, false}, {50, 3, true}} {
		r, runs := costRule(), 0
		r.Metrics[0].Percentile = c.percentile
		d := brokers{r, 0, func(*rand.Rand) float64 {
			if runs++; runs%10 == 0 && runs/10 <= c.hiccups {
				return 50
			}
			return 1
		}}.judge(t, 1)
		if (d.Verdict == Pass) != c.passes {
			t.Errorf("%+v: got %s: %s", c, d.Verdict, d.Reason)
		}
	}
}

// If a commit's runs share one measurement, a hiccup appears twice, and two blocks can be equal by chance.
func TestSharedMeasurements(t *testing.T) {
	r := costRule()
	r.Metrics[0].Percentile = 99
	e := simulation{rule: r, noise: normal(0.01)}.start(1).evidence()
	for n, b := range e.Blocks {
		for i := range b.Runs {
			value := 100 + float64((n+b.side(i))%3)
			if &e.Blocks[n] == nth(e, false, 2) && b.side(i) == 1 {
				value = 5000
			}
			b.Runs[i].Values = map[string]float64{r.Metrics[0].Name: value}
		}
	}
	if d := judged(t, r, e); d.Verdict != Pass {
		t.Errorf("got %s: %s", d.Verdict, d.Reason)
	}
}

func TestLagPreventsAPassAfterFixedBlocks(t *testing.T) {
	r := one(0.02, 12)
	e := simulation{rule: r, noise: normal(0.01)}.start(1).evidence()
	for _, want := range []Verdict{Pass, Unmeasurable} {
		if d := judged(t, r, e); d.Verdict != want {
			t.Errorf("got %s (%s), want %s", d.Verdict, d.Reason, want)
		}
		for _, b := range e.Blocks {
			b.Runs[0].Lagged, b.Runs[1].Lagged = true, true
		}
	}
}
