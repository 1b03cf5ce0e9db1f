//go:build seeded && mutants

package simulation

import (
	"strings"
	"testing"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/reclaim"
	"dyno/internal/txn"
	"dyno/wal"
)

// mutants lists the deliberate bugs by name. Each has the property that it violates, and a scenario that shows this.
var mutants = map[string]struct {
	set      func(string) error
	violates property
	scenario func(scene)
}{
	"early-ack":        {replica.SetMutant, durable, scene.replaceLeader},
	"keep-suffix":      {replica.SetMutant, identical, scene.rejoinOldLeader},
	"no-sync":          {wal.SetMutant, durable, scene.cutAllPower},
	"forget-level":     {metadata.SetMutant, levelKept, scene.storeLevel},
	"remove-full":      {metadata.SetMutant, holderKept, scene.removeHolder},
	"first-move":       {metadata.SetMutant, balanced, scene.fillNewNode},
	"restore-open":     {metadata.SetMutant, restoreExclusive, scene.backUpRecords},
	"restore-anywhere": {partition.SetMutant, restoreExclusive, scene.backUpRecords},
	"early-commit":     {coordinator.SetMutant, offsetsKept, scene.replaceGroupCoordinator},
	"unread":           {coordinator.SetMutant, offsetsKept, scene.replaceGroupCoordinator},
	"zombies":          {coordinator.SetMutant, oneOwner, scene.commitAfterLeaving},
	"early-grant":      {coordinator.SetMutant, oneOwner, scene.joinSlowMember},
	"left-out":         {coordinator.SetMutant, allProcessed, scene.consume},
	"aborted-offsets":  {coordinator.SetMutant, exactlyOnce, scene.followScript},
	"no-fencing":       {txn.SetMutant, fencing, scene.followScript},
	"no-timeout":       {txn.SetMutant, endReached, scene.abandonTransaction},
	"forget-markers":   {txn.SetMutant, endReached, scene.interruptMarkers},
	"show-open":        {partition.SetMutant, isolated, scene.abandonTransaction},
	"show-aborted":     {partition.SetMutant, isolated, scene.abandonTransaction},
	"clean-open":       {partition.SetMutant, isolated, scene.cleanAroundTransaction},
	"clean-aborted":    {partition.SetMutant, isolated, scene.cleanAroundTransaction},
	"drop-tombstones":  {partition.SetMutant, tombstonesKept, scene.cleanYoungTombstone},
	"stale-generation": {reclaim.SetMutant, logStartKept, scene.restartAfterCleaning},
}

func init() {
	runScenario = func(j job) *Result {
		m := mutants[j.Scenario]
		return simulate(j.Config, func(r *run) error {
			r.limit = 40 * time.Second
			return playScenario(r, func(s scene) {
				if j.Mutated {
					s.must(m.set(j.Scenario))
				}
				m.scenario(s)
			})
		}, m.violates)
	}
}

// TestMutants checks that each scenario violates the named property with its mutant, and no property without the
// mutant. The seed only varies the timing, so every seed must pass. DYNO_SIM_SEEDS sets the number of seeds.
func TestMutants(t *testing.T) {
	for name, m := range mutants {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(number("DYNO_SIM_SEEDS", 1)) {
				j := job{Config: Config{Seed: seed}, Scenario: name}
				if r := replay(t, j); len(r.Violations) > 0 {
					t.Errorf("seed %d fails without the mutant: %s", seed, r.Violations[0])
					saveTrace(t, name, r)
				}
				j.Mutated = true
				if v := replay(t, j).Violations; len(v) == 0 || !strings.HasPrefix(v[0], string(m.violates)+": ") {
					t.Errorf("seed %d: the mutant causes %q, want a violation of %s", seed, v, m.violates)
				} else {
					t.Log(v[0])
				}
			}
		})
	}
}
