//go:build mutants

package store

import "testing"

// TestMutantsShared shows that each scenario of TestSharedGuarantees fails without its guarantee.
func TestMutantsShared(t *testing.T) {
	defer forcedMutant.Store(0)
	for name, g := range sharedGuarantees {
		forcedMutant.Store(uint32(g.mut))
		if g.run(t) == nil {
			t.Errorf("%s: the scenario passes without its guarantee", name)
		}
	}
}

func TestMutantsHollow(t *testing.T) {
	defer forcedMutant.Store(0)
	if forcedMutant.Store(uint32(mutHollowNoSync)); cutDuringHollow(t) == nil {
		t.Error("the scenario passes although the new index is not synced")
	}
}
