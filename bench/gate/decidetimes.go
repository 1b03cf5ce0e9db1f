package gate

import (
	"fmt"
	"math"
	"strings"

	"dyno/bench/stats"
)

// Judge decides by a rule on all evidence so far. The interim analyses are gone through in
// order and the first that decides does, on the blocks it names: more blocks never
// change an earlier one, so it does not matter how often or when Judge is called.
//
//	too many blocks run again                     UNMEASURABLE
//	at an analysis, with the blocks up to it:
//	  a metric is worse (p <= alpha/looks) and its estimate reaches its effect:
//	    the confirmation agrees                   FAIL
//	    it does not                               INCONCLUSIVE
//	  every upper bound is below its bound, and
//	  head had more invalid runs in at most one
//	  try more than base                          PASS
//	after the last analysis                       INCONCLUSIVE
//
// An invalid run says nothing of its program, and its block is measured again. If
// its program made it so, what is bounded leaves out head's worst.
//
// A candidate comes before a bound, so a sure 3 % fails though it is below 5 %.
// One that the confirmation does not bear out ends the run: the machine or chance
// gave an alarm, and neither is a pass. Errors: ErrRule, ErrEvidence.
func Judge(r Rule, e *Evidence) (*Decision, error) {
	if err := r.Reachable(); err != nil {
		return nil, err
	}
	s, err := sound(r, e)
	if err != nil {
		return nil, err
	}
	j := judge{Rule: r.sized(s.compared), Evidence: e, sample: s}
	d := &Decision{Version: DecisionVersion, FalsePass: r.FalsePass(), Rule: j.Rule}
	d.Redone, _ = redone(s.aside())
	for i, m := range r.Metrics {
		d.Findings = append(d.Findings, Finding{
			Metric: m.Name, Nulls: s.aa[i], NullRange: &[2]float64{-math.MaxFloat64, math.MaxFloat64},
		})
	}
	if d.Reason = s.unfit(r); d.Reason != "" {
		d.Verdict = Unmeasurable
		return d, nil
	}
	j.decide(d)
	if d.Look > 0 {
		j.describe(d)
	}
	return d, nil
}

// Decision is the outcome of Judge.
type Decision struct {
	Version int     `json:"version"`
	Verdict Verdict `json:"verdict"`
	Reason  string  `json:"reason"` // one sentence
	Need    Need    `json:"need,omitzero"`
	Look    int     `json:"look,omitempty"` // compared blocks the findings stand on
	// FalsePass is the most that the chance of a PASS can be for a metric that is
	// worse by its bound.
	FalsePass float64   `json:"false_pass"`
	Redone    int       `json:"redone"` // tries that did not count, the confirmation's included, but not those that speak against head
	Findings  []Finding `json:"findings"`
	Rule      Rule      `json:"rule"`
}

// DecisionVersion is the version of the written form.
const DecisionVersion = 1

// Need is what has to be measured before Judge can say more: so many blocks that
// count, A/A blocks among them, or so many of the confirmation.
type Need struct {
	Blocks  int `json:"blocks,omitempty"`
	Confirm int `json:"confirm,omitempty"`
}

// Finding is what one metric showed at the analysis that was decided on. Changes are
// fractions by which head is worse; negative is better. Before the first analysis only
// the A/A blocks are told: figures that cannot decide invite to stop early.
type Finding struct {
	Metric string  `json:"metric"`
	Change float64 `json:"change"` // Hodges and Lehmann's estimate
	Low    float64 `json:"low"`    // two-sided interval, see Rule.IntervalConfidence
	High   float64 `json:"high"`
	Upper  float64 `json:"upper"` // one-sided bound at pass_confidence
	// P is the one-sided p-value of "worse", PBetter that of "better", each adjusted
	// for all metrics.
	P       float64 `json:"p"`
	PBetter float64 `json:"p_better"`
	// Sigma is the standard deviation of block values, in logarithms, and Detectable
	// the least change that such blocks show with 95 % power.
	Sigma      float64 `json:"sigma"`
	Detectable float64 `json:"detectable"`
	Bounded    bool    `json:"bounded"`             // Upper is below the bound of the metric
	Candidate  bool    `json:"candidate"`           // worse, by enough to fail if confirmed
	Confirmed  bool    `json:"confirmed,omitempty"` // a candidate that the confirmation bore out: it fails
	Improved   bool    `json:"improved"`            // better, by as much and as surely; not confirmed
	// ConfirmP and ConfirmChange are those of the confirmation; 0 if there is none
	// for this metric.
	ConfirmP      float64 `json:"confirm_p,omitempty"`
	ConfirmChange float64 `json:"confirm_change,omitempty"`
	// Nulls are the values of the A/A blocks, in logarithms.
	Nulls []float64 `json:"nulls,omitempty"`
	// NullRange is written for scripts that read it. It has no limits, because Nulls decide nothing.
	NullRange *[2]float64 `json:"null_range,omitempty"`
}

// judge is what the steps of one decision share.
type judge struct {
	Rule
	*Evidence
	*sample
}

// invalidMore is in how many more tries than base head may have had more invalid runs, and
// pass: one may be chance.
const invalidMore = 1

// decide goes through the interim analyses until one decides or blocks are missing.
func (j *judge) decide(d *Decision) {
	for _, n := range j.Looks {
		if missing := j.Slots(n) - len(j.main.counted); missing > 0 {
			d.Verdict, d.Need.Blocks = Continue, missing
			d.Reason = fmt.Sprintf("%d more blocks until the interim analysis after %d", missing, n)
			return
		}
		j.analyse(d, n)
		if worse := d.metrics(func(f *Finding) bool { return f.Candidate }); worse != "" {
			j.confirmed(d, worse)
			return
		}
		open := d.metrics(func(f *Finding) bool { return !f.Bounded })
		base, head := invalid(j.main.aside, j.Slots(n))
		if open == "" && head <= base+invalidMore {
			d.Verdict = Pass
			d.Reason = fmt.Sprintf("every metric is bounded after %d blocks, with a chance of at most %.2g %% for each that is worse by its bound", n, 100*d.FalsePass)
			return
		}
		d.Verdict, d.Reason = Inconclusive, fmt.Sprintf("neither worse nor bounded after %d blocks: %s", n, open)
		if open == "" {
			d.Reason = fmt.Sprintf("every metric is bounded after %d blocks, but only where head's runs were valid: in %d tries more of head's were invalid than of base's, in %d more of base's", n, head, base)
		}
	}
}

// analyse finds what decides after so many blocks.
func (j *judge) analyse(d *Decision, blocks int) {
	d.Look = blocks
	p := stats.MaxT(j.first(blocks, 1), j.Seed)
	for i, m := range j.Metrics {
		f, y := &d.Findings[i], j.compared[i][:blocks]
		estimate, upper := stats.HodgesLehmann(y), stats.UpperBound(y, j.PassConfidence, j.Seed)
		f.P, f.Change, f.Upper = p[i], math.Expm1(estimate), math.Expm1(upper)
		f.Candidate = f.P <= j.LookAlpha() && estimate >= math.Log1p(m.Effect)
		f.Bounded = upper < math.Log1p(m.Bound)
	}
}

// first are the values of the first blocks by metric, each times sign.
func (j *judge) first(blocks int, sign float64) [][]float64 {
	out := make([][]float64, len(j.compared))
	for i, y := range j.compared {
		for _, v := range y[:blocks] {
			out[i] = append(out[i], sign*v)
		}
	}
	return out
}

// confirmed decides on candidates: their repetition is judged as a family of its
// own, in the one direction.
func (j *judge) confirmed(d *Decision, names string) {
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
			// By both: what made it a candidate is too large by chance as often as not, and its
			// confirmation was not chosen for its size.
			worse = append(worse, fmt.Sprintf("%s by %+.2f %%, and by %+.2f %%", f.Metric, 100*f.Change, 100*f.ConfirmChange))
		}
	}
	if len(worse) == 0 {
		d.Verdict, d.Reason = Inconclusive, fmt.Sprintf("%s looked worse after %d blocks, but %d more do not confirm it", names, d.Look, blocks)
		return
	}
	d.Verdict, d.Reason = Fail, fmt.Sprintf("worse: %s in the %d blocks that confirm it", strings.Join(worse, "; "), blocks)
}

// describe adds to the findings what does not decide.
func (j *judge) describe(d *Decision) {
	better := stats.MaxT(j.first(d.Look, -1), j.Seed)
	for i, m := range j.Metrics {
		f, y := &d.Findings[i], j.compared[i][:d.Look]
		low, high := stats.ShiftInterval(y, j.IntervalConfidence(), j.Seed)
		_, f.Sigma = stats.MeanDeviation(y)
		f.Low, f.High, f.PBetter = math.Expm1(low), math.Expm1(high), better[i]
		f.Detectable = j.Detectable(m, f.Sigma, d.Look)
		f.Improved = f.PBetter <= j.LookAlpha() && stats.HodgesLehmann(y) <= -math.Log1p(m.Effect)
	}
}

// metrics names those of which something was found.
func (d *Decision) metrics(found func(*Finding) bool) string {
	var names []string
	for i := range d.Findings {
		if f := &d.Findings[i]; found(f) {
			names = append(names, f.Metric)
		}
	}
	return strings.Join(names, ", ")
}
