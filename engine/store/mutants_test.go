//go:build mutants

package store

import (
	"testing"

	"dyno/internal/mutant"
)

// TestMutantsShared shows that each scenario of TestSharedGuarantees fails without its guarantee.
func TestMutantsShared(t *testing.T) {
	defer mutant.Set("")
	for name, g := range sharedGuarantees {
		if err := mutant.Set(g.mutant); err != nil {
			t.Fatal(err)
		}
		if g.run(t) == nil {
			t.Errorf("%s: the scenario passes without its guarantee", name)
		}
	}
}

func TestMutantsHollow(t *testing.T) {
	defer mutant.Set("")
	if err := mutant.Set("hollow-no-sync"); err != nil {
		t.Fatal(err)
	}
	if cutDuringHollow(t) == nil {
		t.Error("the scenario passes although the new index is not synced")
	}
}
