package lab

import (
	"fmt"
	"slices"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// concludeLong evaluates the performance targets of an experiment that has Long set. A single repetition is enough to
// decide a target, because a load of several minutes averages out the noise. A missed target is replaced by its
// alternative if the alternative is met. In a quick run, no target is met or missed. A configuration whose rate was
// unstable cannot meet a target.
func (e *Experiment) concludeLong(run *record.Run, quick bool) record.Verdict {
	var targets []record.Target
	for _, g := range e.Targets {
		t := judgeLong(run, g, quick)
		if alternative, ok := e.Alternatives[g.Name]; ok {
			t = targetOrAlternative(run, t, judgeLong(run, alternative, quick))
		}
		targets = append(targets, t)
	}
	v := conclusion.VerdictOf(run, targets)
	if v.Result == record.OK { // Even if all targets are met, a configuration may lack valid repetitions.
		v.Result = conclusion.VerdictOf(run, nil).Result
	}
	return v
}

// judgeLong evaluates one performance goal against the measured median. If g.Against equals g.Arm, the goal is a lower
// bound on a ratio measured within one configuration. An example is the rate in the last minute divided by the rate in
// the first seconds.
func judgeLong(run *record.Run, g conclusion.Goal, quick bool) record.Target {
	own := g.Against == g.Arm
	if own {
		g.Against = ""
	}
	t := conclusion.Settle(run, g)
	if own {
		t.Against = t.Arm
		t.Ratio = t.Value
		t.Value = 0
	}
	switch {
	case t.Repetitions == 0:
	case quick:
		t.Result = record.Unclear
	case t.Worst && t.Repetitions < len(run.Arm(g.Arm).Repetitions) && t.Result != record.Failed:
		t.Result = record.Unclear // The invalid repetition may have been the worst.
	case t.Worst && t.Result == record.Failed: // A repetition has failed, or has exceeded the limit.
	case t.Upper() && t.Measured() <= t.AtMost, !t.Upper() && t.Ratio >= t.AtLeast:
		t.Result = record.OK
	default:
		t.Result = record.Failed
	}
	if t.Result == record.OK && (notLevel(run, g.Arm) || notLevel(run, g.Against)) {
		t.Result = record.Unclear
	}
	return t
}

// notLevel reports whether the throughput of a configuration shifted or drifted during the measurement.
func notLevel(run *record.Run, name string) bool {
	arm := run.Arm(name)
	return arm != nil && slices.Contains(arm.Values(conclusion.ValueSteady), 0)
}

// targetOrAlternative returns a performance target, or its alternative goal if only the alternative is met. The
// returned name includes the measured value of the goal that was not chosen, so that a result always shows both values.
func targetOrAlternative(run *record.Run, target, alternative record.Target) record.Target {
	figure := func(t *record.Target) string {
		text := conclusion.TextOf(run, t)
		if t.Repetitions == 0 {
			text.Found = "not measured"
		}
		return fmt.Sprintf("%s: %s, target %s", t.Name, text.Found, text.Want)
	}
	if slices.Contains([]string{record.Failed, record.Invalid}, target.Result) && alternative.Result == record.OK {
		alternative.Name = fmt.Sprintf("%s; met instead by %s", figure(&target), alternative.Name)
		return alternative
	}
	target.Name = fmt.Sprintf("%s (or %s)", target.Name, figure(&alternative))
	return target
}
