//go:build seeded && mutants

package simulation

import (
	"strings"
	"testing"
	"time"

	"dyno/internal/mutant"
)

// mutants lists the deliberate bugs by name. Each has the property that it violates, and a scenario that shows this.
var mutants = map[string]struct {
	violates property
	scenario func(scene)
}{
	"early-ack":        {durable, scene.replaceLeader},
	"keep-suffix":      {identical, scene.rejoinOldLeader},
	"no-sync":          {durable, scene.cutAllPower},
	"forget-level":     {levelKept, scene.storeLevel},
	"remove-full":      {holderKept, scene.removeHolder},
	"first-move":       {balanced, scene.fillNewNode},
	"restore-open":     {restoreExclusive, scene.backUpRecords},
	"restore-anywhere": {restoreExclusive, scene.backUpRecords},
	"early-commit":     {offsetsKept, scene.replaceGroupCoordinator},
	"unread":           {offsetsKept, scene.replaceGroupCoordinator},
	"zombies":          {oneOwner, scene.commitAfterLeaving},
	"early-grant":      {oneOwner, scene.joinSlowMember},
	"left-out":         {allProcessed, scene.consume},
	"aborted-offsets":  {exactlyOnce, scene.followScript},
	"no-fencing":       {fencing, scene.followScript},
	"no-timeout":       {endReached, scene.abandonTransaction},
	"forget-markers":   {endReached, scene.interruptMarkers},
	"show-open":        {isolated, scene.abandonTransaction},
	"show-aborted":     {isolated, scene.abandonTransaction},
	"clean-open":       {isolated, scene.cleanAroundTransaction},
	"clean-aborted":    {isolated, scene.cleanAroundTransaction},
	"drop-tombstones":  {tombstonesKept, scene.cleanYoungTombstone},
	"stale-generation": {logStartKept, scene.restartAfterCleaning},
}

func init() {
	runScenario = func(j job) *Result {
		m := mutants[j.Scenario]
		return simulate(j.Config, func(r *run) error {
			r.limit = 40 * time.Second
			return playScenario(r, func(s scene) {
				if j.Mutated {
					s.must(mutant.Set(j.Scenario))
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
