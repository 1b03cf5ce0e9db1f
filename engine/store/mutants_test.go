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
