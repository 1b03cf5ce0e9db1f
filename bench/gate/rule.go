package gate

import (
	"errors"
	"fmt"
	"math"

	"dyno/bench/stats"
)

// ErrRule means that a decision rule cannot reach a verdict. Either the rule allows too few runs to achieve its error
// rates, or its limits are inconsistent.
var ErrRule = errors.New("the decision rule cannot reach a verdict")

// Metric is a quantity that the timing gate judges. Changes in a metric are expressed as the fraction by which the head
// commit is worse. For a time, 0.05 means 5 % longer. For a throughput, the change is base/head - 1.
type Metric struct {
	Name   string  `json:"name"`
	Higher bool    `json:"higher,omitempty"` // true if larger values are better
	Effect float64 `json:"effect"`           // the smallest estimated regression that can cause a FAIL
	Bound  float64 `json:"bound"`            // PASS requires that the regression is confidently below this limit
	// Percentile is 50 or 99 if a run's value is that percentile of its responses. See Rule.Totals.
	Percentile int `json:"percentile,omitempty"`
}

// Rule holds the parameters of the timing gate. They are fixed before the first run. The limits on invalid runs are the
// same for every rule; see invalidSurplusMax and behindThreshold.
type Rule struct {
	Metrics []Metric `json:"metrics"`
	// Looks schedules the interim analyses. Each element is a number of blocks of runs, not counting A/A blocks.
	Looks []int `json:"looks"`
	// If ByNoise is true, the sample size depends on the noise in the first blocks of runs. The first analysis in Looks
	// is always made, followed by at most one of the later analyses. See samplesize.go.
	ByNoise bool `json:"by_noise,omitempty"`
	// Alpha is the probability of a false alarm, in which any analysis suspects a regression in any unchanged metric.
	// Alpha is divided equally among the interim analyses.
	Alpha float64 `json:"alpha"`
	// PassConfidence is the one-sided confidence level of the upper bounds on a regression that a PASS relies on.
	PassConfidence float64 `json:"pass_confidence"`
	// Confirm is the number of additional blocks of runs that retest a suspected regression. ConfirmAlpha is the
	// significance level of that retest.
	Confirm      int     `json:"confirm"`
	ConfirmAlpha float64 `json:"confirm_alpha"`
	// Nulls is the number of A/A blocks, which compare base with itself. They show the machine's noise, and affect
	// the verdict only if Control is true.
	Nulls int `json:"nulls"`
	// Control makes the A/A blocks a control. A metric cannot fail unless its regression exceeds its change in the A/A
	// blocks, and cannot pass unless both changes together are below Metric.Bound. The control can only
	// withhold a conclusion.
	Control bool `json:"control,omitempty"`
	// NullChance is kept only for compatibility with scripts that read the JSON. It is the probability that an A/A
	// result lies within Finding.NullRange, and is always 1.
	NullChance float64 `json:"null_chance"`
	// RedoShare limits how many blocks of runs may be rejected, as a fraction of the blocks that an analysis needs. If
	// more blocks are rejected, the verdict is UNMEASURABLE.
	RedoShare float64 `json:"redo_share"`
	// Totals also judges the sum of all runs, which shows a cost that only some runs have. It counts each start of the
	// brokers as one observation. See verdict_totals.go.
	Totals bool `json:"totals,omitempty"`
	// Sequential, if set, replaces the interim analyses and the retest with a test after every block.
	Sequential *Sequential `json:"sequential,omitempty"`
}

// Default returns the rule for fixed numbers of blocks, on which --long and --micro are based. The default comparison
// uses SequentialRule. The simulations in this package's tests measure the error rates of both rules.
//
// The commands replace the rule's Metrics, so the thresholds here do not decide CI's verdict. The thresholds of all
// timed comparisons are in bench/internal/anybroker/thresholds.go.
func Default() Rule {
	return Rule{
		Metrics: []Metric{
			{Name: "produce_cpu_s_per_million", Effect: 0.02, Bound: 0.05},
			{Name: "consume_cpu_s_per_million", Effect: 0.02, Bound: 0.05},
			{Name: "records_per_s", Higher: true, Effect: 0.02, Bound: 0.05},
			{Name: "response_p99_ms", Effect: 0.10, Bound: 0.25, Percentile: 99},
		},
		Looks:          []int{12, 16, 20},
		ByNoise:        true,
		Alpha:          0.01,
		PassConfidence: 0.99,
		Confirm:        10,
		ConfirmAlpha:   0.05,
		NullChance:     1,
		RedoShare:      0.30,
		Totals:         true,
	}
}

// Sustained returns the metric of --long for throughput after the WAL has reached its size budget. The metric tolerates
// larger changes than burst throughput does, because the speed of a saturated disk varies more than CPU time does.
func Sustained() Metric {
	return Metric{Name: "sustained_records_per_s", Higher: true, Effect: 0.10, Bound: 0.25}
}

// LookAlpha returns the significance level of each interim analysis.
func (r Rule) LookAlpha() float64 { return r.Alpha / r.analyses() }

// analyses returns the number of analyses among which an error probability is divided. A sequential test covers all
// its analyses at once.
func (r Rule) analyses() float64 {
	if r.Sequential != nil {
		return 1
	}
	return float64(len(r.Looks))
}

// FalsePass returns an upper limit on the probability that a regression as large as Metric.Bound gets a PASS. Each
// interim analysis adds 1-PassConfidence to the limit, even if the analysis may be skipped (see ByNoise). The limit
// needs no adjustment for multiple metrics, because every metric must pass.
func (r Rule) FalsePass() float64 {
	return min(1, r.analyses()*(1-r.PassConfidence))
}

// IntervalConfidence returns the confidence level of a two-sided interval at one analysis. The data determines which
// analysis ends the comparison, so the error probability is divided among the analyses. The reported interval then has
// a confidence of PassConfidence, whichever analysis it comes from.
func (r Rule) IntervalConfidence() float64 {
	return 1 - (1-r.PassConfidence)/r.analyses()
}

// Reachable returns ErrRule unless the rule is valid and has enough blocks of runs to reach every verdict. With n
// blocks, the sign-flip test has 2^n combinations of signs. Each of m metrics can reach its maximum statistic at a
// different combination, so the smallest guaranteed p-value is m/2^n. For example, a rule with four metrics, an Alpha
// of 1 % and three analyses needs 11 blocks.
func (r Rule) Reachable() error {
	if err := r.validate(); err != nil || r.Sequential != nil {
		return err
	}
	if r.ByNoise {
		r = r.withLastLook(len(r.Looks) - 1)
	}
	metrics := float64(len(r.Metrics))
	for _, c := range []struct {
		what   string
		blocks int
		chance float64
	}{
		{"a significant change at each analysis", r.Looks[0], r.LookAlpha() / metrics},
		{"a bound at pass_confidence", r.Looks[0], 1 - r.PassConfidence},
		{"an interval at pass_confidence", r.Looks[0], (1 - r.IntervalConfidence()) / 2},
		{"a confirmation at confirm_alpha", r.Confirm, r.ConfirmAlpha / metrics},
	} {
		if least := stats.LeastP(c.blocks); least > c.chance {
			return fmt.Errorf("%w: %d blocks cannot show %s: the smallest possible p-value is %.2g, need %.2g", ErrRule,
				c.blocks, c.what, least, c.chance)
		}
	}
	return nil
}

// validate checks the ranges and the consistency of the rule's fields.
func (r Rule) validate() error {
	if len(r.Metrics) == 0 || len(r.Looks) == 0 {
		return fmt.Errorf("%w: at least one metric and one analysis are required", ErrRule)
	}
	named := make(map[string]bool)
	for _, m := range r.Metrics {
		if m.Name == "" || named[m.Name] {
			return fmt.Errorf("%w: metric name %q is empty or duplicated", ErrRule, m.Name)
		}
		named[m.Name] = true
		if !positive(m.Effect) || !positive(m.Bound) {
			return fmt.Errorf("%w: metric %s: effect %v and bound %v must be positive", ErrRule, m.Name, m.Effect,
				m.Bound)
		}
	}
	for i, n := range r.Looks {
		if n < 2 || i > 0 && n <= r.Looks[i-1] {
			return fmt.Errorf("%w: the block counts for interim analyses (%v) must increase and be at least 2", ErrRule,
				r.Looks)
		}
	}
	for name, v := range map[string]float64{
		"alpha": r.Alpha, "pass_confidence": r.PassConfidence, "confirm_alpha": r.ConfirmAlpha,
		"redo_share": r.RedoShare,
	} {
		if !(v > 0 && v < 1) {
			return fmt.Errorf("%w: %s is %v, not between 0 and 1", ErrRule, name, v)
		}
	}
	if r.Sequential != nil {
		return r.validateSequential()
	}
	if last := r.Looks[len(r.Looks)-1]; max(last, r.Confirm) > stats.FlipsMax {
		return fmt.Errorf("%w: too many blocks (%d main, %d confirmation): the maximum is %d of each",
			ErrRule, last, r.Confirm, stats.FlipsMax)
	}
	if r.Confirm < 2 || r.Nulls < 0 {
		return fmt.Errorf("%w: want at least 2 confirmation blocks (got %d) and at least 0 A/A blocks (got %d)",
			ErrRule, r.Confirm, r.Nulls)
	}
	if r.Control && r.Nulls == 0 {
		return fmt.Errorf("%w: a control needs at least one A/A block", ErrRule)
	}
	return nil
}

// detectPower is the statistical power that Detectable assumes.
const detectPower = 0.95

// Detectable returns the smallest regression of m, as a fraction, that an analysis detects with 95 % power. The
// parameter sigma is the standard deviation of the blocks' log ratios. The number of blocks, n, must be at least 2.
//
// The calculation assumes a t test with n-1 degrees of freedom, at the significance level of one analysis divided by
// the number of metrics. If t is the critical value of that test, the shift must be at least
//
//	(t (1 - 1/(4(n-1))) + z(0.95) sqrt(1 + t^2/(2(n-1)))) sigma/sqrt(n).
//
// The shift must also be large enough for the estimate to exceed m.Effect with the same power. The result is somewhat
// optimistic if the noise has heavier tails than a normal distribution. Source: Abramowitz and Stegun 26.7.10, the
// normal approximation to the noncentral t.
func (r Rule) Detectable(m Metric, sigma float64, blocks int) float64 {
	df := float64(blocks - 1)
	se := sigma / math.Sqrt(float64(blocks))
	t := stats.StudentQuantile(1-r.LookAlpha()/float64(len(r.Metrics)), df)
	if r.Sequential != nil { // the best stake grows to about exp(0.4 t²), and about half of the stakes come close to it
		t = math.Sqrt(math.Log(2/(r.Alpha*r.metricShare())) / 0.4)
	}
	z := stats.NormalQuantile(detectPower)
	significant := (t*(1-1/(4*df)) + z*math.Sqrt(1+t*t/(2*df))) * se
	return math.Expm1(max(significant, math.Log1p(m.Effect)+stats.StudentQuantile(detectPower, df)*se))
}

func positive(v float64) bool { return v > 0 && !math.IsInf(v, 1) }
