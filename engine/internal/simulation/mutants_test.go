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
	"stale-end":        {endKept, scene.restartOneSite},
	"forget-level":     {levelKept, scene.storeLevel},
	"remove-full":      {holderKept, scene.removeHolder},
	"first-move":       {balanced, scene.fillNewNode},
	"restore-open":     {restoreExclusive, scene.backUpRecords},
	"restore-anywhere": {restoreExclusive, scene.resendRestoredBatch},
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

// progressMutants lists the deliberate bugs that lasting faults expose, each with the property that it violates.
var progressMutants = map[string]struct {
	violates property
	faults   lasting
}{
	"drop-relayed":      {serving, lasting{Nodes: 5, Cuts: [][2]int{{1, 3}, {4, 1}, {1, 5}, {2, 4}, {5, 2}, {3, 5}}}},
	"never-outdated":    {statusTrue, lasting{Nodes: 3, Cuts: [][2]int{{1, 3}, {3, 1}, {2, 3}, {3, 2}}}},
	"no-hand-over":      {latencyKept, lasting{Nodes: 3, SlowDisk: []int{2}}},
	"no-damping":        {leadersSteady, lasting{Nodes: 3, Paused: 2, Intermittent: true}},
	"absolute-slowness": {statusTrue, lasting{Nodes: 3, SlowDisk: []int{1, 2, 3}}},
	"never-recovers":    {leadersReturn, lasting{Nodes: 3, SlowLink: []int{3}}},
	"keep-stalled":      {serving, lasting{Nodes: 3, LosesLarge: [][2]int{{3, 1}, {3, 2}}}},
	"blind-return":      {leadersSteady, lasting{Nodes: 3, LosesLarge: [][2]int{{3, 1}, {3, 2}}}},
	"inline-lookup":     {serving, lasting{Nodes: 3, SlowLookups: true}},
	"hide-not-ready":    {reasonsAgree, lasting{Nodes: 3, Cuts: [][2]int{{1, 3}, {2, 3}}}},
}

// mistakeMutants lists the deliberate bugs that an operator's mistake exposes.
var mistakeMutants = map[string]struct {
	violates property
	mistake  mistake
}{
	"trust-node-id":  {mistakeHarmless, mistake{id: 2, moreNodes: 2}},
	"silent-wait":    {causeNamed, swappedAddresses},
	"silent-refusal": {refusalLogged, swappedAddresses},
}

func init() {
	runScenario = func(j job) *Result {
		if j.Age != nil {
			if err := mutant.Set(j.Scenario); err != nil {
				return &Result{Violations: []string{err.Error()}}
			}
			return Age(*j.Age)
		}
		if m, ok := progressMutants[j.Scenario]; ok {
			return simulate(j.Config, func(r *run) error {
				if j.Mutated {
					r.t.fail(mutant.Set(j.Scenario))
				}
				return r.checkProgress(m.faults)
			}, m.violates)
		}
		if m, ok := mistakeMutants[j.Scenario]; ok {
			return simulate(j.Config, func(r *run) error {
				r.limit = 40 * time.Second
				if j.Mutated {
					r.t.fail(mutant.Set(j.Scenario))
				}
				return r.checkMistake(m.mistake)
			}, m.violates)
		}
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
	violated := map[string]property{}
	for name, m := range mutants {
		violated[name] = m.violates
	}
	for name, m := range progressMutants {
		violated[name] = m.violates
	}
	for name, m := range mistakeMutants {
		violated[name] = m.violates
	}
	for name, want := range violated {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(number("DYNO_SIM_SEEDS", 1)) {
				j := job{Config: Config{Seed: seed}, Scenario: name}
				if r := replay(t, j); len(r.Violations) > 0 {
					t.Errorf("seed %d fails without the mutant: %s", seed, r.Violations[0])
					saveTrace(t, name, r)
				}
				j.Mutated = true
				if v := replay(t, j).Violations; len(v) == 0 || !strings.HasPrefix(v[0], string(want)+": ") {
					t.Errorf("seed %d: the mutant causes %q, want a violation of %s", seed, v, want)
				} else {
					t.Log(v[0])
				}
			}
		})
	}
}
