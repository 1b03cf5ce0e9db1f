package gate

import (
	"fmt"
	"math"
	"strings"

	"dyno/bench/stats"
)

// Judge decides whether the head commit is slower than the base commit, by applying the rule to all measurements so
// far. It evaluates the rule's interim analyses in order, and the first conclusive analysis determines the verdict.
// Each analysis uses a fixed number of blocks of runs and ignores later blocks, so the verdict does not depend on when
// or how often Judge is called.
//
//	too many attempts were rejected                                       UNMEASURABLE
//	at an interim analysis:
//	  a metric is worse (p <= alpha/looks) by at least its Effect, and
//	    the confirmation blocks agree                                     FAIL
//	    the confirmation blocks do not agree                              INCONCLUSIVE
//	  every upper confidence bound is below its metric's Bound, and head
//	  had more invalid runs in at most one more attempt than base         PASS
//	no analysis was conclusive                                            INCONCLUSIVE
//
// An invalid run yields no measurement, so its block is retried. A PASS requires that the head commit has few invalid
// runs, because discarding those runs could hide its worst results.
//
// With Rule.Sequential, every block is followed by an analysis; see verdict_timing_default.go.
//
// With Rule.Control, the A/A blocks can keep a metric from counting as worse or as bounded.
//
// FAIL is tested before PASS. For example, a statistically significant regression of 3 % fails even if a PASS allows up
// to 5 %. If the additional runs that retest a suspected regression do not reproduce it, the comparison ends as
// INCONCLUSIVE. The suspected regression was then caused by the machine or by chance, which does not justify a PASS.
//
// Errors: ErrRule, ErrEvidence.
func Judge(r Rule, e *Evidence) (*Decision, error) {
	if err := r.Reachable(); err != nil {
		return nil, err
	}
	s, err := newSample(r, e)
	if err != nil {
		return nil, err
	}
	j := judge{Rule: r.sizedForNoise(s.compared), Evidence: e, sample: s}
	d := &Decision{Version: DecisionVersion, FalsePass: r.FalsePass(), Rule: j.Rule}
	d.Redone, _ = countRedone(s.rejected())
	for i, m := range r.Metrics {
		d.Findings = append(d.Findings, Finding{
			Metric: m.Name, Nulls: s.aa[i], NullRange: &[2]float64{-math.MaxFloat64, math.MaxFloat64},
		})
	}
	if d.Reason = s.unmeasurableReason(r); d.Reason != "" {
		d.Verdict = Unmeasurable
		return d, nil
	}
	if r.Sequential != nil {
		if err := j.decideSequentially(d); err != nil {
			return nil, err
		}
		return d, nil
	}
	j.decide(d)
	if d.Look > 0 {
		j.describe(d)
	}
	return d, nil
}

// Decision holds the verdict on a timing comparison of two commits, and the statistics behind the verdict.
type Decision struct {
	Version int     `json:"version"`
	Verdict Verdict `json:"verdict"`
	Reason  string  `json:"reason"` // the reason for the verdict, in one sentence
	Need    Need    `json:"need,omitzero"`
	Look    int     `json:"look,omitempty"` // number of blocks of runs analysed for Findings, excluding A/A blocks
	// FalsePass is an upper limit on the probability that a regression as large as Metric.Bound gets a PASS.
	FalsePass float64 `json:"false_pass"`
	// Redone is the number of times that a block of runs was rejected, over the whole comparison. It excludes
	// interrupted attempts, and attempts in which the head commit had more invalid runs than the base commit.
	Redone   int       `json:"redone"`
	Findings []Finding `json:"findings"`
	Tails    *Tails    `json:"tails,omitempty"` // set only by a sequential rule
	Rule     Rule      `json:"rule"`
}

// DecisionVersion is the version of the JSON format of a Decision.
const DecisionVersion = 1

// Need says how many more blocks of runs Judge needs before it can continue. It counts either blocks of the main stage,
// including A/A blocks, or blocks that retest a suspected regression.
type Need struct {
	Blocks  int `json:"blocks,omitempty"`
	Confirm int `json:"confirm,omitempty"`
}

// Finding is the result for one metric at the latest interim analysis. Each change is the fraction by which the head
// commit is worse, so a negative change is an improvement. Before the first analysis, only the results of comparing the
// base commit with itself (Nulls) are set, because preliminary figures would tempt the user to stop early.
type Finding struct {
	Metric string  `json:"metric"`
	Change float64 `json:"change"` // Hodges-Lehmann estimate, or a sequential rule's trimmed mean
	Low    float64 `json:"low"`    // Low and High are the confidence interval; see Rule.IntervalConfidence
	High   float64 `json:"high"`
	Upper  float64 `json:"upper"` // one-sided upper confidence bound at Rule.PassConfidence
	// P and PBetter are the one-sided p-values for "head is worse" and "head is better". Both are adjusted for testing
	// multiple metrics.
	P       float64 `json:"p"`
	PBetter float64 `json:"p_better"`
	// Sigma measures the noise: it is the standard deviation of log(head/base) over the blocks of runs. Detectable is
	// the smallest change that the test detects with 95 % power at that level of noise.
	Sigma      float64 `json:"sigma"`
	Detectable float64 `json:"detectable"`
	Bounded    bool    `json:"bounded"`             // true if Upper is low enough for a PASS (see Metric.Bound)
	Candidate  bool    `json:"candidate"`           // true if the metric is significantly worse and must be retested
	Confirmed  bool    `json:"confirmed,omitempty"` // true if the retest reproduced the regression
	// Total is the change of the sum of all runs; see Rule.Totals.
	Total float64 `json:"total,omitempty"`
	// OnlyInTotal is true if the sum of all runs is worse by Metric.Bound or is confirmed as worse, although the
	// typical block is not. Change then equals Total.
	OnlyInTotal bool `json:"only_in_total,omitempty"`
	// Improved is true if the head commit is significantly better, by at least Metric.Effect. Improvements are not
	// retested.
	Improved bool `json:"improved"`
	// ConfirmP and ConfirmChange are the p-value and the estimated change from the runs that retested a suspected
	// regression. They are 0 if the metric was not retested. A sequential rule has no retest: it repeats P, and
	// estimates the change without the start of the brokers that was worst for head.
	ConfirmP      float64 `json:"confirm_p,omitempty"`
	ConfirmChange float64 `json:"confirm_change,omitempty"`
	// Nulls holds the log ratio of each A/A block, which compares the base commit with itself to show the noise.
	Nulls []float64 `json:"nulls,omitempty"`
	// Control is the size of the median change in the A/A blocks, as a fraction. It is 0 without Rule.Control. Withheld
	// is true if that change was too large for the metric to count as worse or as bounded.
	Control  float64 `json:"control,omitempty"`
	Withheld bool    `json:"withheld,omitempty"`
	// SettledAt is the number of blocks that this finding rests on, or 0 for all blocks. See Sequential.Narrows.
	SettledAt int `json:"settled_at,omitempty"`
	// NullRange is kept only for compatibility with scripts that read the JSON. It is always an unlimited range.
	NullRange *[2]float64 `json:"null_range,omitempty"`
}

// judge holds the inputs of one call of Judge.
type judge struct {
	Rule
	*Evidence
	*sample
}

// invalidSurplusMax limits how many invalid runs the head commit may have and still pass. We count the attempts at a
// block in which head had more invalid runs than base, and the attempts in which base had more than head. The first
// count is allowed to exceed the second by invalidSurplusMax, because so small a difference can be chance.
const invalidSurplusMax = 1

// decide performs the interim analyses in order, until an analysis is conclusive or needs more measurements.
func (j *judge) decide(d *Decision) {
	for _, n := range j.Looks {
		if missing := j.Slots(n) - len(j.main.accepted); missing > 0 {
			d.Verdict, d.Need.Blocks = Continue, missing
			d.Reason = fmt.Sprintf("%d more blocks are needed for the interim analysis at %d blocks", missing, n)
			return
		}
		j.analyse(d, n)
		if worse := d.metricNames(func(f *Finding) bool { return f.Candidate }); worse != "" {
			j.confirmCandidates(d, worse)
			return
		}
		open := d.undecided()
		base, head := countInvalid(j.main.rejected, j.Slots(n))
		if open == "" && head <= base+invalidSurplusMax {
			d.Verdict, d.Reason = Pass, d.withinBounds(n)
			if why := j.hiddenByLag(j.Slots(n)); why != "" {
				d.Verdict, d.Reason = Unmeasurable, why
			}
			return
		}
		d.Verdict = Inconclusive
		d.Reason = fmt.Sprintf("after %d blocks, a regression is neither shown nor ruled out for %s", n, open)
		if noisy := d.metricNames(func(f *Finding) bool { return f.Withheld }); noisy != "" {
			d.Reason += "; in the control, base differs too much from itself in " + noisy
		}
		if open == "" {
			d.Reason = tooManyInvalid(n, base, head)
		}
	}
}

// withinBounds returns the reason for a PASS.
func (d *Decision) withinBounds(blocks int) string {
	text := fmt.Sprintf("every metric is within its bound after %d blocks; a regression as large as the bound passes "+
		"with a probability of at most %.2g %%", blocks, 100*d.FalsePass)
	if d.Rule.Totals {
		text += ", unless it is too rare to occur in these blocks"
	}
	return text
}

// hiddenByLag says why the first blocks cannot justify a PASS, or returns "" if the load generator has kept up.
func (j *judge) hiddenByLag(blocks int) string {
	lagged, runs := 0, blocks*len(ABBA)
	for _, b := range j.main.accepted[:blocks] {
		for _, run := range b.Runs {
			if run.Lagged {
				lagged++
			}
		}
	}
	if float64(lagged) <= j.RedoShare*float64(runs) {
		return ""
	}
	return fmt.Sprintf("no regression was found, but the load generator fell behind in %d of %d runs, which can hide "+
		"a small regression", lagged, runs)
}

func tooManyInvalid(blocks, base, head int) string {
	return fmt.Sprintf("every metric is within its bound after %d blocks, but head had too many invalid runs: more "+
		"than base in %d attempts, fewer in %d", blocks, head, base)
}

// analyse computes the statistics that determine the verdict, using the given number of blocks of runs.
func (j *judge) analyse(d *Decision, blocks int) {
	d.Look = blocks
	p := stats.MaxT(j.firstValues(blocks, 1), j.Seed)
	for i, m := range j.Metrics {
		f, y := &d.Findings[i], j.compared[i][:blocks]
		estimate, upper := stats.HodgesLehmann(y), stats.UpperBound(y, j.PassConfidence, j.Seed)
		f.P = p[i]
		f.Change = math.Expm1(estimate)
		f.Upper = math.Expm1(upper)
		f.Candidate = f.P <= j.LookAlpha() && estimate >= math.Log1p(m.Effect)
		f.Bounded = upper < math.Log1p(m.Bound)
		if j.Totals {
			j.requireBoundedTotal(f, i, j.total(m, blocks), atEnd)
		}
		if j.Control {
			f.applyControl(m)
		}
	}
}

// applyControl withdraws the conclusions about a metric that the change in the A/A blocks puts in doubt.
func (f *Finding) applyControl(m Metric) {
	f.Control = math.Expm1(math.Abs(stats.Median(f.Nulls)))
	candidate := f.Candidate && f.Change > f.Control
	bounded := f.Bounded && candidate == f.Candidate && (1+f.Change)*(1+f.Control) < 1+m.Bound
	f.Withheld = candidate != f.Candidate || bounded != f.Bounded
	f.Candidate, f.Bounded = candidate, bounded
}

// firstValues returns each metric's log ratios (see logRatio) in the first blocks, multiplied by the given sign.
func (j *judge) firstValues(blocks int, sign float64) [][]float64 {
	out := make([][]float64, len(j.compared))
	for i, y := range j.compared {
		for _, v := range y[:blocks] {
			out[i] = append(out[i], sign*v)
		}
	}
	return out
}

// confirmCandidates decides between FAIL and INCONCLUSIVE from the runs that retest suspected regressions, or asks for
// more such runs. The test is one-sided, and its multiple-testing adjustment covers only the suspected metrics.
func (j *judge) confirmCandidates(d *Decision, names string) {
	blocks := j.Rule.Confirm
	if missing := blocks - len(j.confirm[0]); missing > 0 {
		d.Verdict, d.Need.Confirm = Continue, missing
		d.Reason = fmt.Sprintf("%s looks worse after %d blocks: %d more blocks must confirm it", names, d.Look, missing)
		return
	}
	var candidates []*Finding
	var again [][]float64
	for i := range d.Findings {
		if f := &d.Findings[i]; f.Candidate {
			candidates, again = append(candidates, f), append(again, j.confirm[i][:blocks])
		}
	}
	var worse []string
	for i, p := range stats.MaxT(again, j.ConfirmSeed) {
		f := candidates[i]
		f.ConfirmP, f.ConfirmChange = p, math.Expm1(stats.HodgesLehmann(again[i]))
		if f.Confirmed = p <= j.ConfirmAlpha; f.Confirmed {
			worse = append(worse, f.Metric)
		}
	}
	if len(worse) == 0 {
		d.Verdict = Inconclusive
		d.Reason = fmt.Sprintf("%s looked worse after %d blocks, but %d more do not confirm it", names, d.Look, blocks)
		return
	}
	d.Verdict = Fail
	d.Reason = fmt.Sprintf("worse: %s, confirmed by %d more blocks", strings.Join(worse, ", "), blocks)
}

// describe adds the statistics that are reported but do not affect the verdict.
func (j *judge) describe(d *Decision) {
	better := stats.MaxT(j.firstValues(d.Look, -1), j.Seed)
	for i, m := range j.Metrics {
		f, y := &d.Findings[i], j.compared[i][:d.Look]
		low, high := stats.ShiftInterval(y, j.IntervalConfidence(), j.Seed)
		_, f.Sigma = stats.MeanDeviation(y)
		f.Low = math.Expm1(low)
		f.High = math.Expm1(high)
		f.PBetter = better[i]
		f.Detectable = j.Detectable(m, f.Sigma, d.Look)
		f.Improved = f.PBetter <= j.LookAlpha() && stats.HodgesLehmann(y) <= -math.Log1p(max(m.Effect, f.Control))
		if j.Totals {
			j.describeTotal(f, i, d.Look)
		}
	}
}

// metricNames returns the comma-separated names of the metrics whose finding satisfies the predicate.
func (d *Decision) metricNames(found func(*Finding) bool) string {
	var names []string
	for i := range d.Findings {
		if f := &d.Findings[i]; found(f) {
			names = append(names, f.Metric)
		}
	}
	return strings.Join(names, ", ")
}
