//go:build mutants

package engine

import (
	"errors"
	"testing"

	"dyno/engine/internal/repair"
	"dyno/engine/partition"
	"dyno/internal/hosting"
	"dyno/internal/reclaim"
)

// TestRepairMutants disables one guarantee of the repair or of compaction at a time. One run of the guarantee's
// scenario must then fail with the error that names the guarantee.
func TestRepairMutants(t *testing.T) {
	const flipped = "flipped byte in a data file"
	unnoticed := func(t *testing.T) error { return damageAll(t, flipped, false) }
	shrink := func(t *testing.T) error { return shrinkDamaged(t, flipped, true) }
	deletion := func(name string) func(*testing.T) error {
		return func(t *testing.T) error { return onRepairBed(t, 1, deletions[name], erasing, sharing) }
	}
	for name, m := range map[string]struct {
		set      func(string) error
		scenario func(*testing.T) error
		want     error
	}{
		"drop-unproven":    {repair.SetMutant, keepsOnlyCopy, errOpenedWithoutEntry},
		"open-unrepaired":  {hosting.SetMutant, keepsOnlyCopy, errOpenedWithoutEntry},
		"no-scrub":         {repair.SetMutant, unnoticed, errUnnoticedDamage},
		"unchecked-shrink": {repair.SetMutant, shrink, errCopyDeleted},
		"stale-generation": {reclaim.SetMutant, absentReplica, partition.ErrOffsetOutOfRange},

		"no-cleaning-reserve": {reclaim.SetMutant, reserveOfFullDisk, errNoReserve},
		"no-adoption":         {reclaim.SetMutant, fullFollower, errFollowerStuck},
		"never-move":          {reclaim.SetMutant, hotKeyBehindColdKey, errLogGrows},
		"keep-shared":         {reclaim.SetMutant, deletion("delete topic"), errNotErased},
		"forget-erasure":      {reclaim.SetMutant, deletion("delete records, with restarts"), errNotErased},
	} {
		t.Run(name, func(t *testing.T) {
			if err := m.set(name); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = m.set("") }()
			if err := m.scenario(t); !errors.Is(err, m.want) {
				t.Errorf("the scenario returns %v, want: %v", err, m.want)
			}
		})
	}
}
