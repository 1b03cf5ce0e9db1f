package experiments

import (
	"path/filepath"
	"strings"
	"testing"

	"dyno/bench/internal/lab"
	"dyno/bench/record"
)

// A target is never lowered after a run of it has been recorded.
func TestTargetsAreNeverLowered(t *testing.T) {
	checked := 0
	for _, run := range recordedExperiments(t) {
		_, name, _ := strings.Cut(strings.TrimSuffix(run.ID, "-part"), "-")
		if checkName(name) != nil {
			continue
		}
		for _, now := range Plan(name, lab.ExperimentConfig{}).Targets {
			for _, then := range run.Verdict.Targets {
				if subjectOf(now) != subjectOf(then) {
					continue
				}
				checked++
				if now.AtLeast < then.AtLeast || now.Upper() && now.AtMost > then.AtMost {
					t.Errorf("%s: %s had the limits %v to %v, and now has %v to %v", run.ID, now.Name, then.AtLeast,
						then.AtMost, now.AtLeast, now.AtMost)
				}
			}
		}
	}
	if checked == 0 {
		t.Error("no recorded target belongs to an experiment")
	}
}

// subjectOf returns what a target limits.
func subjectOf(t record.Target) record.Target {
	return record.Target{Measure: t.Measure, Arm: t.Arm, Against: t.Against, Worst: t.Worst}
}

func recordedExperiments(t *testing.T) (runs []*record.Run) {
	for _, pattern := range []string{"*", "scoreboard/*"} {
		files, err := filepath.Glob(filepath.Join("../../../results", pattern, record.RunFile))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			run, err := record.Open(filepath.Dir(file))
			if err != nil {
				t.Fatal(err)
			}
			runs = append(runs, run)
		}
	}
	return runs
}
