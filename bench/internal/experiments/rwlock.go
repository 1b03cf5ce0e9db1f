package experiments

import (
	"context"
	"fmt"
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

var rwlock = definition{
	purpose: "the cost of a lock on the produce path vs. a claimed 15.7x, and five replica map designs",
	question: "What does a lock on the produce path cost, and how much of the claimed 15.7x is due to the lock " +
		"(1,174 to about 18,500 records/s with one node, 128 clients and 256 B records)? The configurations are: no " +
		"lock, an RWMutex that each request read-locks, that RWMutex with a writer every 10 ms, a Mutex, a lock " +
		"held across the durable write, and the baseline broker's path, in which each request takes a read lock and " +
		"waits for a 100 ms commit window.",
	expectation: "A lock that is released before the disk write costs at most 5 %, which is within the noise. This " +
		"holds for shared and exclusive locks, with or without a writer, because the lock is held for a microsecond " +
		"while a request waits for a sync. A lock held across the durable write allows one request per sync, " +
		"regardless of the number of clients. A 100 ms window limits 128 clients to 1,280 responses per second, " +
		"which matches the baseline broker's 1,174. So the wait explains the 15.7x and the lock explains none of " +
		"it; the last configuration reproduces the claim. A lock-free lookup in the replica map takes a few tens of " +
		"ns. A read lock that several cores share costs several times as much.",
	build: buildRwlock,
}

const (
	rwlockClaim = 15.7 // claimed speedup: from 1,174 to 18,500 records/s
	// rwlockCheap is the fraction of lock-free throughput that a lock must reach if it is released before the disk
	// write.
	rwlockCheap = 0.95
)

// rwlockConfigs lists the lock variants. The first variant has no lock and is the baseline for the others.
var rwlockConfigs = []scenario.SlowConfig{
	{Name: "none", Config: variants.Config{}},
	{Name: "read", Config: variants.Config{Lock: variants.LockRead}},
	{Name: "read-writer", Config: variants.Config{Lock: variants.LockReadWriter}},
	{Name: "mutex", Config: variants.Config{Lock: variants.LockMutex}},
	{Name: "exclusive", Config: variants.Config{Lock: variants.LockExclusive}},
	{Name: "origin", Config: variants.Config{Lock: variants.LockRead, Batch: variants.BatchWindow}},
}

// rwlockLadder lists the steps from the baseline broker's produce path to dyno's default path. Each step changes one
// setting.
var rwlockLadder = []scenario.SlowConfig{rwlockConfigs[5], rwlockConfigs[1], rwlockConfigs[0]}

func buildRwlock(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewSlowPlan(cfg)
	p.E.Config["nodes"], p.E.Config["rf"] = "1 and 3", "1 and 3"
	p.E.Config["claimed"] = "15.7x: from 1174 to about 18500 records/s"
	p.E.Units = slices.Concat(conclusion.LoadUnits, conclusion.UnitsOf("lookup", "lookup_writes"))
	p.SlowHeadline(scenario.Shape{SizeBytes: 256, Partitions: 1, Clients: 128, Nodes: 1}, rwlockConfigs...)
	for _, f := range []struct {
		family string
		nodes  int
	}{{"one", 1}, {"three", process.DefaultNodes}} {
		p.SlowFamily(f.family, rwlockConfigs, scenario.Shape{Partitions: 1, Nodes: f.nodes}, []int{1, 16, 64, 128, 512})
	}
	addLookups(p)
	none := scenario.HeadlineName(rwlockConfigs[0])
	baseline := scenario.HeadlineName(rwlockConfigs[5])
	for _, a := range rwlockConfigs[1:4] {
		p.AtLeast("throughput with lock "+a.Name+" vs. none", "throughput", scenario.HeadlineName(a), none, rwlockCheap)
	}
	p.AtLeast("the claim: throughput without a lock vs. the baseline broker's path", "throughput", none, baseline,
		rwlockClaim)
	p.E.Answer = rwlockAnswer
	return p.E
}

// addLookups adds the "map/" configurations, which measure how fast a partition's replica is looked up.
func addLookups(p *scenario.Plan) {
	run, counts := scenario.LookupRun, scenario.LookupGoroutines
	if p.Cfg.Quick {
		run, counts = scenario.LookupRunQuick, []int{4}
	}
	p.E.Config["lookup_is"] = fmt.Sprintf("CPU ns per lookup by topic id and partition among %d replicas, including "+
		"one interface call; an entry is added and removed every %v",
		scenario.LookupTopics*scenario.LookupParts, scenario.LookupEvery)
	for _, n := range counts {
		for _, m := range scenario.LookupMaps {
			p.Add(lab.Cell{Arm: fmt.Sprintf("map/%s-%d", m.Name, n), Block: fmt.Sprintf("map-%d", n),
				Repetitions: p.Cfg.Plain(),
				Params:      map[string]string{"map": m.Name, "goroutines": strconv.Itoa(n)},
				Measure: func(ctx context.Context, b *lab.CellEnv) error {
					return scenario.Lookup(ctx, b,
						scenario.LookupSpec{Map: m.Name, Goroutines: n, Run: run, Seed: b.Seed})
				}})
		}
	}
}

// rwlockAnswer computes how much of the speedup is due to the commit window and how much is due to the lock. It uses
// the configurations whose names start with "headline/".
func rwlockAnswer(run *record.Run) (string, []record.Factor) {
	factors := scenario.Ladder(run, rwlockLadder, rwlockClaim)
	var lines []string
	if len(factors) == len(rwlockLadder) {
		wait := factors[0]
		lock := factors[1]
		all := factors[2]
		lines = []string{claimText(run, all), changeText(run, "removing the 100 ms commit window", wait),
			changeText(run, "then removing the read lock", lock),
			fmt.Sprintf("the window explains %.0f %% of the claim, and the read lock %.0f %%",
				conclusion.Share(wait.Ratio, rwlockClaim), conclusion.Share(lock.Ratio, rwlockClaim))}
	}
	changes, more := measureChanges(run, []pathChange{
		{"removing a read lock that has a writer", rwlockConfigs[2], rwlockConfigs[0]},
		{"removing a mutex", rwlockConfigs[3], rwlockConfigs[0]},
		{"removing a lock that is held across the write", rwlockConfigs[4], rwlockConfigs[0]},
	})
	return conclusion.Join(append(lines, changes, lookupAnswer(run))...), append(factors, more...)
}

// lookupAnswer compares the map implementations at the highest number of goroutines that was measured.
func lookupAnswer(run *record.Run) string {
	for _, n := range slices.Backward(scenario.LookupGoroutines) {
		var words []string
		for _, m := range scenario.LookupMaps {
			if ns := conclusion.Median(run, fmt.Sprintf("map/%s-%d", m.Name, n), "lookup"); ns > 0 {
				words = append(words, fmt.Sprintf("%s %.0f", m.Name, ns))
			}
		}
		if len(words) > 0 {
			return fmt.Sprintf("ns per lookup with %d goroutines: %s", n, strings.Join(words, ", "))
		}
	}
	return ""
}
