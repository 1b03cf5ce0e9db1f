package gate

import (
	"math/rand/v2"
	"os"
	"testing"

	"dyno/bench/stats"
)

// event is a possible outcome of a comparison.
type event func(*Decision) bool

func candidate(by int) event {
	return func(d *Decision) bool {
		return d.Look <= by && d.metricNames(func(f *Finding) bool { return f.Candidate }) != ""
	}
}

func ends(v Verdict, by int) event {
	return func(d *Decision) bool { return d.Verdict == v && d.Look <= by }
}

// chance is the expected probability of an event. It is either the rule's guarantee, or the rate observed in 700 to
// 1,500 trials with other seeds, plus or minus its standard error.
type chance struct {
	event     event
	low, high float64
}

// strict returns a rule whose candidates depend only on the significance test: there is no minimum effect, and no bound
// ends the comparison before the last analysis. With few blocks the test enumerates all sign vectors, and a level of 10
// % can be verified in few trials.
func strict(alpha float64, looks ...int) Rule {
	r := sequential()
	for i := range r.Metrics {
		r.Metrics[i].Effect, r.Metrics[i].Bound = 1e-9, 1e-9
	}
	r.Alpha, r.Looks, r.PassConfidence = alpha, looks, min(0.99, 1-alpha/2)
	return r
}

// one is a rule for a single metric, without A/A blocks.
func one(effect float64, looks ...int) Rule {
	r := sequential()
	r.Metrics, r.Looks, r.Nulls = r.Metrics[:1], looks, 0
	r.Metrics[0].Effect = effect
	return r
}

// byNoise returns a strict rule whose number of blocks depends on the noise.
func byNoise() Rule {
	r := strict(0.1, 7, 10, 13)
	r.ByNoise = true
	for i := range r.Metrics {
		r.Metrics[i].Bound = 0.08 // detectable with 7 to 13 blocks at this noise
	}
	return r
}

// oneLook returns the usual rule with only its first analysis, at that analysis's significance level.
func oneLook() Rule {
	r := sequential()
	r.Looks, r.Alpha = r.Looks[:1], r.LookAlpha()
	return r
}

// detectable returns the change in the second metric that oneLook is predicted to detect.
func detectable(sigma float64) []float64 {
	r := oneLook()
	return []float64{0, r.Detectable(r.Metrics[1], sigma, r.Looks[0]), 0, 0}
}

// invalidRuns makes runs of base and head invalid with the given probabilities.
func invalidRuns(base, head float64) func(*rand.Rand, int, int) (int, int) {
	return func(r *rand.Rand, _, _ int) (ofBase, ofHead int) {
		for range 2 {
			if r.Float64() < base {
				ofBase++
			}
			if r.Float64() < head {
				ofHead++
			}
		}
		return ofBase, ofHead
	}
}

// rates lists the gate's guaranteed and observed error rates. A simulation that specifies no noise uses each noise
// model in turn. P-values come in steps of 2^-11, so a nominal level of 1 % is actually 0.98 %.
var rates = []struct {
	name    string
	trials  int
	of      simulation
	chances []chance
}{
	{"nothing changed", 4800, simulation{rule: strict(0.01, 11)},
		[]chance{{candidate(11), 0.0098, 0.0098}, {ends(Fail, 11), 0, 0.0005}}},
	{"nothing changed, three analyses share the level", 1600, simulation{rule: strict(0.1, 7, 10, 13)},
		[]chance{{candidate(13), 0.04, 0.1}}},
	{"nothing changed, noise fixes the blocks", 800, simulation{rule: byNoise(), noise: heavy(0.06)},
		[]chance{{candidate(13), 0.04, 0.1}, {func(d *Decision) bool {
			return d.Look > 7 && candidate(13)(d)
		}, 0.0125, 0.1}}},
	{"an alarm that is chance", 600,
		simulation{rule: one(0.02, 12), noise: normal(0.02), worse: []float64{0.2}, again: []float64{0}},
		[]chance{{candidate(12), 1, 1}, {ends(Fail, 12), 0.05, 0.05}}},

	// A t test would have a power of 0.93 where this test has 0.88 at 3 % noise, and 0.54, 0.93 and 0.99 at 4 % noise.
	// With 12 blocks only the 13 most extreme sign vectors are significant, which costs some power.
	{"5 % worse, 2 % of noise", 100,
		simulation{rule: sequential(), noise: normal(0.02), worse: []float64{0.05, 0, 0, 0}},
		[]chance{{candidate(12), 0.99, 1}, {ends(Fail, 24), 0.95, 1}}},
	{"5 % worse, 3 %", 100, simulation{rule: sequential(), noise: normal(0.03), worse: []float64{0, 0.05, 0, 0}},
		[]chance{{candidate(12), 0.87, 0.89}, {candidate(18), 0.99, 1}, {ends(Fail, 24), 0.95, 1}}},
	{"5 % worse, 4 %", 100, simulation{rule: sequential(), noise: normal(0.04), worse: []float64{0, 0, 0.05, 0}},
		[]chance{{candidate(12), 0.51, 0.55}, {candidate(18), 0.88, 0.90}, {candidate(24), 0.96, 0.98},
			{ends(Fail, 24), 0.93, 1}}},
	{"detectable at 1 %", 600, simulation{rule: oneLook(), noise: normal(0.01), worse: detectable(0.01)},
		[]chance{{candidate(12), 0.93, 0.98}}},
	{"detectable at 4 %", 600, simulation{rule: oneLook(), noise: normal(0.04), worse: detectable(0.04)},
		[]chance{{candidate(12), 0.93, 0.98}}},

	// A t test would have a power of 0.93 where this test has 0.91 at 4 % noise, and 0.75, 0.94 and 0.99 at 5 % noise.
	{"unchanged, 3 % of noise", 200, simulation{rule: one(0.02, 12, 18, 24), noise: normal(0.03)},
		[]chance{{ends(Pass, 12), 0.98, 1}}},
	{"unchanged, 4 %", 200, simulation{rule: one(0.02, 12, 18, 24), noise: normal(0.04)},
		[]chance{{ends(Pass, 12), 0.90, 0.92}, {ends(Pass, 18), 0.98, 1}}},
	{"unchanged, 5 %", 200, simulation{rule: one(0.02, 12, 18, 24), noise: normal(0.05)},
		[]chance{{ends(Pass, 12), 0.72, 0.74}, {ends(Pass, 18), 0.92, 0.94}, {ends(Pass, 24), 0.97, 0.99}}},

	// Head is worse by exactly the bound, and the effect is too large to matter, so only the bound prevents a PASS.
	{"5 % worse passes", 4800, simulation{rule: one(1, 11), worse: []float64{0.05}},
		[]chance{{ends(Pass, 11), 0.0098, 0.0098}}},
	{"5 % worse passes one of three analyses", 800, simulation{rule: one(1, 11, 12, 13), worse: []float64{0.05}},
		[]chance{{ends(Pass, 13), 0.0098, 0.03}}},

	// Blocks with invalid runs are retried. If one run in 50 is invalid on both sides, few passes are lost. If one in
	// eight of head's runs is invalid, a quarter of the comparisons pass, and with one in five almost none do. These
	// are observed rates, not guarantees.
	{"invalid runs by chance", 200,
		simulation{rule: one(0.02, 12), noise: normal(0.01), invalid: invalidRuns(0.02, 0.02)},
		[]chance{{ends(Pass, 12), 0.88, 1}}},
	{"invalid runs of head", 200,
		simulation{rule: one(0.02, 12), noise: normal(0.01), invalid: invalidRuns(0.02, 0.125)},
		[]chance{{ends(Pass, 12), 0.15, 0.4}}},
	{"many invalid runs of head", 200,
		simulation{rule: one(0.02, 12), noise: normal(0.01), invalid: invalidRuns(0.02, 0.2)},
		[]chance{{ends(Pass, 12), 0, 0.1}}},
}

// TestRates runs an eighth of the trials. make test-slow runs all of them.
func TestRates(t *testing.T) { testRates(t, 8) }

func TestLongRates(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("thousands of trials")
	}
	testRates(t, 1)
}

// testRates fails if an observed count has a probability below 1 in 1,000.
func testRates(t *testing.T, part int) {
	for k, c := range rates {
		trials, counts := c.trials/part, make([]int, len(c.chances))
		for i := range trials {
			on := c.of
			if on.noise == nil {
				on.noise = machines[i%len(machines)]
			}
			d := judged(t, on.rule, on.start(uint64(k)<<32+uint64(i)).evidence())
			for n, x := range c.chances {
				if x.event(d) {
					counts[n]++
				}
			}
		}
		t.Logf("%s: %d of %d", c.name, counts, trials)
		for n, x := range c.chances {
			if low, high := stats.ClopperPearson(counts[n], trials, 0.999); low > x.high || high < x.low {
				t.Errorf("%s: event %d in %d of %d, want %v to %v", c.name, n, counts[n], trials, x.low, x.high)
			}
		}
	}
}
