//go:build mutants

package txn

import (
	"testing"

	"dyno/internal/mutant"
)

func TestMutants(t *testing.T) {
	defer func() { _ = mutant.Set("") }()
	for name, scenario := range map[string]string{
		"no-fencing":     "a new producer fences a zombie",
		"early-answer":   "nothing follows from a decision that is not committed",
		"early-markers":  "nothing follows from a decision that is not committed",
		"forget-markers": "a new coordinator finishes a commit",
		"no-timeout":     "timeout",
	} {
		if err := mutant.Set(name); err != nil {
			t.Fatal(err)
		}
		if onBed(t, scenarios[scenario]) == nil {
			t.Errorf("the scenario %q passes with the mutant %s", scenario, name)
		}
	}
}
