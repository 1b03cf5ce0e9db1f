//go:build mutants

package store

import (
	"maps"
	"testing"

	"dyno/internal/mutant"
)

// TestMutantsShared shows that each scenario of TestSharedGuarantees and TestAgeGuarantees fails without its
// guarantee.
func TestMutantsShared(t *testing.T) {
	defer mutant.Set("")
	guarantees := maps.Clone(sharedGuarantees)
	maps.Copy(guarantees, ageGuarantees)
	for name, g := range guarantees {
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

func TestMutantsRewrite(t *testing.T) {
	defer mutant.Set("")
	for _, c := range [][2]string{
		{"hollow-no-sync", "drop a prefix"}, {"hollow-no-sync", "merge"}, {"rewrite-no-dir-sync", "merge"},
	} {
		if err := mutant.Set(c[0]); err != nil {
			t.Fatal(err)
		}
		if cutDuringRewrite(t, rewrites[c[1]]) == nil {
			t.Errorf("%s: the scenario passes with the mutant %s", c[1], c[0])
		}
	}
}

func TestMutantsKilledRewrite(t *testing.T) {
	defer mutant.Set("")
	if err := mutant.Set("open-no-dir-sync"); err != nil {
		t.Fatal(err)
	}
	if killDuringRewrite(t) == nil {
		t.Error("the scenario passes although Open does not sync the directory")
	}
}
