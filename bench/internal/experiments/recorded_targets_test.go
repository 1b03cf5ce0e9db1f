package experiments

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dyno/bench/internal/lab"
	"dyno/bench/record"
)

// unjudgedArm has no targets, because the cores limit its figures. docs/scenarios.md names the targets that it missed.
const unjudgedArm = "backlog/dyno"

// An experiment never lowers a target after a run of it has been recorded, and never removes a target that was missed.
func TestTargetsAreNeverLowered(t *testing.T) {
	checked := 0
	for _, run := range recordedExperiments(t) {
		_, name, _ := strings.Cut(strings.TrimSuffix(run.ID, "-part"), "-")
		if checkName(name) != nil {
			continue
		}
		current := Plan(name, lab.ExperimentConfig{BaseDyno: "base"}).Targets
		for _, then := range run.Verdict.Targets {
			same := func(now record.Target) bool { return subjectOf(now) == subjectOf(then) }
			removed := !slices.ContainsFunc(current, same)
			if removed && then.Result == record.Failed && then.Arm != unjudgedArm {
				t.Errorf("%s missed %q, which is no target now", run.ID, then.Name)
			}
			for _, now := range current {
				if !same(now) {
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
