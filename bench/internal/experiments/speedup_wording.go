package experiments

import (
	"fmt"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
)

// claimText says whether a speedup reaches the claimed value. It applies the same rule as the claim's target.
func claimText(run *record.Run, f record.Factor) string {
	word := "may or may not be reached"
	goal := conclusion.Goal{Measure: f.Measure, Arm: f.Arm, Against: f.Against, AtLeast: f.Claimed}
	switch conclusion.Settle(run, goal).Result {
	case record.OK:
		word = "is reached"
	case record.Failed:
		word = "is not reached"
	}
	return changeText(run, fmt.Sprintf("the claimed %gx %s", f.Claimed, word), f)
}

// changeText states the throughput before and after a change, and the ratio of after to before.
func changeText(run *record.Run, change string, f record.Factor) string {
	rate := func(arm string) string { return conclusion.Grouped(conclusion.Median(run, arm, f.Measure)) }
	text := fmt.Sprintf("%s: %s to %s records/s, %s", change, rate(f.Against), rate(f.Arm), conclusion.Times(f.Ratio))
	if f.Coverage < conclusion.Confidence {
		return text + " (too few repetitions)"
	}
	text += fmt.Sprintf(" (%s to %s)", conclusion.Times(f.Low), conclusion.Times(f.High))
	if f.Low <= 1 && 1 <= f.High {
		text += ", within the noise"
	}
	return text
}

// pathChange is a change from one produce path to another.
type pathChange struct {
	text     string
	from, to scenario.SlowConfig
}

// measureChanges states the speedup of each change whose two paths the run measured under the headline load.
func measureChanges(run *record.Run, changes []pathChange) (text string, factors []record.Factor) {
	for _, c := range changes {
		if f, ok := conclusion.Factor(run, c.from.Name+" -> "+c.to.Name, "throughput",
			scenario.HeadlineName(c.to), scenario.HeadlineName(c.from), 0); ok {
			text = conclusion.Join(text, changeText(run, c.text, f))
			factors = append(factors, f)
		}
	}
	return text, factors
}
