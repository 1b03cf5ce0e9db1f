//go:build mutants

package engine

import (
	"errors"
	"testing"

	"dyno/engine/partition"
	"dyno/internal/mutant"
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
		scenario func(*testing.T) error
		want     error
	}{
		"drop-unproven":    {keepsOnlyCopy, errOpenedWithoutEntry},
		"open-unrepaired":  {keepsOnlyCopy, errOpenedWithoutEntry},
		"no-scrub":         {unnoticed, errUnnoticedDamage},
		"unchecked-shrink": {shrink, errCopyDeleted},
		"stale-generation": {absentReplica, partition.ErrOffsetOutOfRange},

		"no-cleaning-reserve": {reserveOfFullDisk, errNoReserve},
		"no-adoption":         {fullFollower, errFollowerStuck},
		"never-move":          {hotKeyBehindColdKey, errLogGrows},
		"keep-shared":         {deletion("delete topic"), errNotErased},
		"forget-erasure":      {deletion("delete records, with restarts"), errNotErased},
	} {
		t.Run(name, func(t *testing.T) {
			if err := mutant.Set(name); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = mutant.Set("") }()
			if err := m.scenario(t); !errors.Is(err, m.want) {
				t.Errorf("the scenario returns %v, want: %v", err, m.want)
			}
		})
	}
}
