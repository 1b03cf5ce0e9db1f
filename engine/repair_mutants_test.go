//go:build mutants

package engine

import (
	"testing"

	"dyno/engine/internal/repair"
	"dyno/internal/hosting"
	"dyno/internal/reclaim"
)

// TestRepairMutants disables one guarantee of the repair or of compaction at a time. The guarantee's scenario must then
// fail.
func TestRepairMutants(t *testing.T) {
	unnoticed := func(t *testing.T) error { return damageAll(t, "flipped byte in a data file", false) }
	for name, m := range map[string]struct {
		set      func(string) error
		scenario func(*testing.T) error
	}{
		"drop-unproven":    {repair.SetMutant, keepsOnlyCopy},
		"open-unrepaired":  {hosting.SetMutant, keepsOnlyCopy},
		"no-scrub":         {repair.SetMutant, unnoticed},
		"stale-generation": {reclaim.SetMutant, absentReplica},
	} {
		if err := m.set(name); err != nil {
			t.Fatal(err)
		}
		// Depending on the timing, a replica reads its damaged entry at once and stops, which hides a mutant.
		var err error
		for try := 0; err == nil && try < 40; try++ {
			err = m.scenario(t)
		}
		if _ = m.set(""); err == nil {
			t.Errorf("the scenario passes with the mutant %s", name)
		}
		t.Logf("%s: %v", name, err)
	}
}
