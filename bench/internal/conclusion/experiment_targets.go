package conclusion

import (
	"fmt"
	"math"
	"slices"

	"dyno/bench/record"
	"dyno/bench/stats"
)

// Goal is a target that has not been evaluated yet. If Against is set, AtLeast or AtMost limits the ratio of two
// configurations of one run. Otherwise AtMost is an upper bound on a measurement of one configuration.
//
// If Worst is set, the bound applies to the worst repetition instead of the median. Use Worst if the measure is itself
// a worst case, or if every repetition must stay within the bound. With Worst set, a failed repetition counts as
// missing the target.
type Goal = record.Target

// Confidence is the confidence level that is required for the interval of a ratio or a median. The achievable level
// depends on the number of repetitions. Ten repetitions give 97.9 %, but three give at most 75 %.
const Confidence = 0.95

// WorstReps is the number of valid repetitions needed to meet a performance target that bounds the worst case. A single
// repetition above the bound is enough to miss such a target.
const WorstReps = PlainReps

// Settle evaluates a performance goal against the measurements. The goal is met or missed if the whole confidence
// interval lies on one side of the target value. The outcome is unclear if the interval contains the target value or
// its confidence level is too low.
func Settle(run *record.Run, t Goal) record.Target {
	t.Result = record.Invalid
	var found []float64
	broken := false
	switch arm := run.Arm(t.Arm); {
	case !t.Bound():
		found = stats.Ratios(Pairs(arm, run.Arm(t.Against), t.Measure))
	case arm != nil && t.Worst:
		found, broken = worstCaseSamples(arm, t.Measure)
	case arm != nil:
		found = arm.Values(t.Measure)
	}
	if broken {
		t.Result = record.Failed
	}
	if t.Repetitions = len(found); t.Repetitions == 0 {
		return t
	}
	iv := stats.MedianInterval(found, Confidence)
	t.Low = iv.Low
	t.High = iv.High
	t.Coverage = iv.Coverage
	if t.Bound() {
		t.Value = stats.Median(found)
	} else {
		t.Ratio = stats.Median(found)
	}
	switch {
	case t.Worst:
		t.Value = slices.Max(found)
		t.Low = slices.Min(found)
		t.High = slices.Max(found)
		t.Coverage = 1
		t.Result = oneSided(!broken && t.High <= t.AtMost && len(found) >= WorstReps, broken || t.High > t.AtMost)
	case t.Coverage < Confidence:
		t.Result = record.Unclear // too few repetitions to decide
	case t.Upper():
		t.Result = oneSided(t.High <= t.AtMost, t.Low > t.AtMost)
	default:
		t.Result = oneSided(t.Low >= t.AtLeast, t.High < t.AtLeast)
	}
	return t
}

func oneSided(met, missed bool) string {
	switch {
	case met:
		return record.OK
	case missed:
		return record.Failed
	}
	return record.Unclear
}

// worstCaseSamples returns the values of a metric from all repetitions, skipping the invalid ones. The result broken
// reports whether any repetition failed. A failure is the worst case regardless of the measured value.
func worstCaseSamples(arm *record.Arm, measure string) (found []float64, broken bool) {
	for _, rep := range arm.Repetitions {
		if rep.Status == record.Invalid {
			continue
		}
		broken = broken || rep.Status == record.Failed
		if v, ok := rep.Values[measure]; ok {
			found = append(found, v)
		}
	}
	return found, broken
}

// Pairs returns the values of a metric from the repetitions that are valid in both configurations, paired by repetition
// number. Repetitions with the same number ran close together in time.
func Pairs(a, b *record.Arm, measure string) (as, bs []float64) {
	if a == nil || b == nil {
		return nil, nil
	}
	other := map[int]float64{}
	for _, rep := range b.Repetitions {
		if v, ok := rep.Values[measure]; ok && rep.Status == record.OK {
			other[rep.Number] = v
		}
	}
	for _, rep := range a.Repetitions {
		v, ok := rep.Values[measure]
		if w, both := other[rep.Number]; ok && both && rep.Status == record.OK {
			as, bs = append(as, v), append(bs, w)
		}
	}
	return as, bs
}

// Conclude evaluates all performance goals of an experiment and returns the overall verdict.
func Conclude(run *record.Run, goals []Goal) record.Verdict {
	var targets []record.Target
	for _, g := range goals {
		targets = append(targets, Settle(run, g))
	}
	return VerdictOf(run, targets)
}

// tally counts the targets that were met and missed. Results store its text, so the wording must not change.
func tally(targets []record.Target) (met, missed int, text string) {
	if len(targets) == 0 {
		return 0, 0, "no target"
	}
	count := map[string]int{}
	for _, t := range targets {
		count[t.Result]++
	}
	met, missed = count[record.OK], count[record.Failed]
	return met, missed, fmt.Sprintf("%d of %d targets met, %d missed, %d unclear", met, len(targets), missed,
		len(targets)-met-missed)
}

// VerdictOf returns the verdict of a run whose targets have been evaluated. It names failed and invalid repetitions.
func VerdictOf(run *record.Run, targets []record.Target) record.Verdict {
	met, missed, text := tally(targets)
	v := record.Verdict{Result: record.OK, Text: text, Targets: targets}
	switch {
	case len(targets) == 0:
		if slices.ContainsFunc(run.Arms, func(arm record.Arm) bool { return !MostlyGood(&arm) }) {
			v.Result = record.Unclear
		}
	case missed > 0:
		v.Result = record.Failed
	case met < len(targets):
		v.Result = record.Unclear
	}
	for _, arm := range run.Arms {
		for _, rep := range arm.Repetitions {
			if rep.Status == record.Invalid {
				v.Text += fmt.Sprintf("; invalid: %s, repetition %d: %s", arm.Name, rep.Number, rep.Problem)
			}
			if rep.Status == record.Failed {
				v.Result = record.Failed
				v.Text = fmt.Sprintf("%s, repetition %d: %s; %s", arm.Name, rep.Number, rep.Problem, v.Text)
			}
		}
	}
	return v
}

// countValid returns the number of repetitions of a configuration whose status is OK.
func countValid(arm *record.Arm) (n int) {
	for _, rep := range arm.Repetitions {
		if rep.Status == record.OK {
			n++
		}
	}
	return n
}

// MostlyGood reports whether more than half of a configuration's repetitions have the status OK.
func MostlyGood(arm *record.Arm) bool { return 2*countValid(arm) > len(arm.Repetitions) }

// Has reports whether values contains name.
func Has(values map[string]float64, name string) bool {
	_, ok := values[name]
	return ok
}

// Factor returns the median ratio of a metric between two configurations, computed over paired repetitions. The
// argument arm names the numerator, and the argument against names the denominator. ok is false if there are no pairs.
func Factor(run *record.Run, name, measure, arm, against string, claimed float64) (_ record.Factor, ok bool) {
	t := Settle(run, Goal{Measure: measure, Arm: arm, Against: against})
	return record.Factor{Name: name, Measure: measure, Arm: arm, Against: against, Claimed: claimed,
		Ratio: t.Ratio, Low: t.Low, High: t.High, Coverage: t.Coverage, Repetitions: t.Repetitions}, t.Repetitions > 0
}

// Product multiplies the ratios of the given steps, which gives their combined speedup.
func Product(steps []record.Factor) float64 {
	p := 1.0
	for _, f := range steps {
		p *= f.Ratio
	}
	return p
}

// Share returns the percentage of a claimed speedup that the measured speedup f accounts for. Speedups multiply, so
// Share compares their logarithms.
func Share(f, claimed float64) float64 { return 100 * math.Log(f) / math.Log(claimed) }

// Median returns the median of a metric over a configuration's valid repetitions, or 0 if there are no values.
func Median(run *record.Run, arm, measure string) float64 {
	a := run.Arm(arm)
	if a == nil {
		return 0
	}
	vs := a.Values(measure)
	if len(vs) == 0 {
		return 0
	}
	return stats.Median(vs)
}
