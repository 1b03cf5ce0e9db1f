package experiments

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
	"dyno/engine/variants"
)

var rwlock = known{
	purpose: "what a lock on the produce path costs, against a claim of 15.7x; and five maps of replicas",
	question: "What does a lock on the produce path cost, and what of the claimed 15.7x (1,174 to about 18,500 records/s: one node, 128 clients, 256 B) " +
		"is the lock: with none, an RWMutex read-locked for each request, the same with a writer every 10 ms, a Mutex, a lock held across the durable write, " +
		"and the baseline broker's whole change, a read lock with each request waiting out a 100 ms commit window?",
	expectation: "A lock that is let go before the disk is asked costs less than the noise: at most 5 %, shared or not, with a writer or without, for it is held for " +
		"a microsecond and a request waits for a sync. Held across the durable write it allows one request for each sync, whatever the number of clients. A 100 ms window " +
		"answers 128 clients at most 1,280 times a second, which is the baseline broker's 1,174. So the 15.7x is the wait, and the lock is none of it; the configuration that reproduces it is " +
		"the last. The map that replicas are found in is read without a lock at a few tens of ns; a read lock costs several times that when cores share it.",
	build: buildRwlock,
}

const (
	rwlockClaim = 15.7 // 18,500 / 1,174
	// rwlockCheap is how much of the throughput without a lock one must keep that is
	// let go before the disk is asked.
	rwlockCheap = 0.95
)

// rwlockConfigs; the first is what the others are compared with.
var rwlockConfigs = []scenario.SlowConfig{
	{Name: "none", Config: variants.Config{}},
	{Name: "read", Config: variants.Config{Lock: variants.LockRead}},
	{Name: "read-writer", Config: variants.Config{Lock: variants.LockReadWriter}},
	{Name: "mutex", Config: variants.Config{Lock: variants.LockMutex}},
	{Name: "exclusive", Config: variants.Config{Lock: variants.LockExclusive}},
	{Name: "origin", Config: variants.Config{Lock: variants.LockRead, Batch: variants.BatchWindow}},
}

// rwlockLadder leads from the baseline broker's path to the shipped one, one setting a step.
var rwlockLadder = []scenario.SlowConfig{rwlockConfigs[5], rwlockConfigs[1], rwlockConfigs[0]}

func buildRwlock(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewSlowPlan(cfg)
	p.E.Config["nodes"], p.E.Config["rf"] = "1 and 3", "1 and 3"
	p.E.Config["claimed"] = "15.7x: from 1174 to about 18500 records/s"
	p.E.Units = slices.Concat(lab.LoadUnits, conclusion.UnitsOf("lookup", "lookup_writes"))
	p.SlowHeadline(scenario.Shape{SizeBytes: 256, Partitions: 1, Clients: 128, Nodes: 1}, rwlockConfigs...)
	for _, f := range []struct {
		family string
		nodes  int
	}{{"one", 1}, {"three", process.DefaultNodes}} {
		p.SlowFamily(f.family, rwlockConfigs, scenario.Shape{Partitions: 1, Nodes: f.nodes}, []int{1, 16, 64, 128, 512})
	}
	lookups(p)
	none, baseline := scenario.HeadlineName(rwlockConfigs[0]), scenario.HeadlineName(rwlockConfigs[5])
	for _, a := range rwlockConfigs[1:4] {
		p.AtLeast("throughput with lock "+a.Name+" against none", "throughput", scenario.HeadlineName(a), none, rwlockCheap)
	}
	p.AtLeast("the claim: throughput without a lock against the baseline broker's path", "throughput", none, baseline, rwlockClaim)
	p.E.Answer = rwlockAnswer
	return p.E
}

// lookups adds the family map.
func lookups(p *scenario.Plan) {
	run, counts := scenario.LookupRun, scenario.LookupGoroutines
	if p.Cfg.Quick {
		run, counts = scenario.LookupRunQuick, []int{4}
	}
	p.E.Config["lookup_is"] = fmt.Sprintf("ns of a core for each lookup by topic id and partition among %d, one call through an interface included; a write and its undoing every %v",
		scenario.LookupTopics*scenario.LookupParts, scenario.LookupEvery)
	for _, n := range counts {
		for _, m := range scenario.LookupMaps {
			p.Add(lab.Cell{Arm: fmt.Sprintf("map/%s-%d", m.Name, n), Block: fmt.Sprintf("map-%d", n), Repetitions: p.Cfg.Plain(),
				Params: map[string]string{"map": m.Name, "goroutines": strconv.Itoa(n)},
				Measure: func(ctx context.Context, b *lab.CellEnv) error {
					return scenario.Lookup(ctx, b, scenario.LookupSpec{Map: m.Name, Goroutines: n, Run: run, Seed: b.Seed})
				}})
		}
	}
}

// rwlockAnswer says which ingredient explains how much, from the headline cells.
func rwlockAnswer(run *record.Run) (string, []record.Factor) {
	steps := scenario.Ladder(run, rwlockLadder, rwlockClaim)
	factors := steps
	var cost []string
	none, baseline := scenario.HeadlineName(rwlockConfigs[0]), scenario.HeadlineName(rwlockConfigs[5])
	nearest, off := "", math.Inf(1)
	for _, a := range rwlockConfigs[1:] {
		f, ok := conclusion.Factor(run, "none against "+a.Name, "throughput", none, scenario.HeadlineName(a), 0)
		if !ok {
			continue
		}
		if a.Name != "origin" { // the ladder has it
			factors = append(factors, f)
		}
		cost = append(cost, a.Name+" "+conclusion.Times(f.Ratio))
		if d := math.Abs(conclusion.Share(f.Ratio, rwlockClaim) - 100); d < off {
			nearest, off = a.Name, d
		}
	}
	if len(steps) != len(rwlockLadder) || nearest == "" {
		return lookupAnswer(run), factors
	}
	wait, lock, all := steps[0].Ratio, steps[1].Ratio, steps[2].Ratio
	text := fmt.Sprintf("throughput with no lock over that with one: %s. Of the claimed 15.7x the wait for the window explains %.0f %% (%s) and the read lock %.0f %% (%s); both together are %s. "+
		"The configuration nearest to 15.7x is %s. "+
		"With it %.0f records/s (the baseline broker measured 1174), without a lock %.0f (the baseline broker about 18500)",
		strings.Join(cost, ", "), conclusion.Share(wait, rwlockClaim), conclusion.Times(wait), conclusion.Share(lock, rwlockClaim), conclusion.Times(lock), conclusion.Times(all),
		nearest, conclusion.Median(run, baseline, "throughput"), conclusion.Median(run, none, "throughput"))
	return conclusion.Join(text, lookupAnswer(run)), factors
}

// lookupAnswer compares the maps where most goroutines look.
func lookupAnswer(run *record.Run) string {
	for _, n := range slices.Backward(scenario.LookupGoroutines) {
		var words []string
		for _, m := range scenario.LookupMaps {
			if ns := conclusion.Median(run, fmt.Sprintf("map/%s-%d", m.Name, n), "lookup"); ns > 0 {
				words = append(words, fmt.Sprintf("%s %.0f", m.Name, ns))
			}
		}
		if len(words) > 0 {
			return fmt.Sprintf("a lookup with %d goroutines in ns: %s", n, strings.Join(words, ", "))
		}
	}
	return ""
}
