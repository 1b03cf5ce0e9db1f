package experiments

import (
	"fmt"
	"math"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
	"dyno/engine/variants"
)

var batching = definition{
	purpose: "the gain from batching proposals, step by step from an earlier broker's design that claims 270x",
	question: "How much does batching Raft proposals gain, and is the claimed 270x reachable (37 to 10,000 " +
		"records/s with three nodes, 64 clients and 1 KiB records; never measured)? The baseline makes one proposal " +
		"per request, holds a lock until the commit, polls every 10 ms, and does a sync and a nested metadata " +
		"commit for each entry. The experiment changes one setting at a time until it reaches the shipped path, " +
		"with acks=all and fsync throughout.",
	expectation: "A handles one request at a time, with about six 10 ms polls and four syncs each, so it reaches 20 " +
		"to 40 records/s; the baseline broker reaches 37. B removes the lock and gains about 10x: all 64 requests " +
		"are in flight, and their syncs queue up. C removes polling and gains at most 2x, because the six syncs per " +
		"record on one disk dominate. D adds group commit and gains about 20x. D2 removes the nested commit and " +
		"gains about 2x. E batches on a timer and is slower, because 64 clients never fill its 100-entry batch: 64 " +
		"/ 0.1 s = 640 records/s. F batches naturally and is at least as fast as D2, because one proposal costs " +
		"less CPU than many. Overall, 270x is reached through group commit and concurrent requests; batching the " +
		"proposals contributes least. The gain of a step depends on the order. With the lock but without polling " +
		"(A2), each request takes 2 ms, so in that order polling costs 16x and the lock 3x.",
	build: buildBatching,
}

const batchingClaim = 270 // claimed speedup: from 37 to 10,000 records/s

// batchingConfigs lists the steps from the baseline broker's produce path to dyno's default path. Adjacent
// configurations differ in one setting. Step D2 only removes the nested metadata commit, which has its own setting.
var batchingConfigs = []scenario.SlowConfig{
	{Name: "A-origin", Config: variants.Config{Lock: variants.LockPartition, Batch: variants.BatchSingle,
		Poll: variants.Poll10ms, Sync: variants.SyncEach, Nested: true}},
	{Name: "B-unlocked", Config: variants.Config{Batch: variants.BatchSingle, Poll: variants.Poll10ms,
		Sync: variants.SyncEach, Nested: true}},
	{Name: "C-events", Config: variants.Config{Batch: variants.BatchSingle, Sync: variants.SyncEach, Nested: true}},
	{Name: "D-group-commit", Config: variants.Config{Batch: variants.BatchSingle, Nested: true}},
	{Name: "D2-not-nested", Config: variants.Config{Batch: variants.BatchSingle}},
	{Name: "E-timer", Config: variants.Config{Batch: variants.BatchTimer}},
	{Name: "F-natural", Config: variants.Config{}},
}

// batchingReversed swaps the order of the first two optimizations: it removes polling but keeps the lock.
var batchingReversed = scenario.SlowConfig{Name: "A2-locked-events",
	Config: variants.Config{Lock: variants.LockPartition, Batch: variants.BatchSingle, Sync: variants.SyncEach,
		Nested: true}}

func buildBatching(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewSlowPlan(cfg)
	p.E.Config["claimed"] = "270x: from 37 to 10000 records/s"
	p.E.Config["locked_clients_max"] = fmt.Sprintf("%d per partition in A; more clients would time out",
		scenario.LockedMost)
	p.SlowHeadline(scenario.Shape{SizeBytes: conclusion.Kib, Partitions: 1, Clients: process.DefaultClients},
		append(batchingConfigs, batchingReversed)...)
	for _, f := range []struct {
		family     string
		partitions int
	}{{"one", 1}, {"three", 3}, {"sixteen", 16}} {
		p.SlowFamily(f.family, batchingConfigs, scenario.Shape{Partitions: f.partitions}, []int{1, 16, 64, 256, 1024})
	}
	at := func(i int) string { return scenario.HeadlineName(batchingConfigs[i]) }
	first := at(0)
	unbatched := at(4)
	timer := at(5)
	last := at(6)
	p.AtLeast("the claim: throughput of F vs. A", "throughput", last, first, batchingClaim)
	p.AtLeast("throughput, natural batching vs. one proposal per request", "throughput", last, unbatched, 1)
	p.AtLeast("throughput, natural batching vs. a timer", "throughput", last, timer, 1)
	p.E.Answer = batchingAnswer
	return p.E
}

// batchingAnswer reports how much each optimization contributes to the total speedup.
func batchingAnswer(run *record.Run) (string, []record.Factor) {
	steps := scenario.Ladder(run, batchingConfigs, batchingClaim)
	n := len(batchingConfigs) - 1
	if len(steps) != n+1 {
		return "", steps
	}
	lines := []string{claimText(run, steps[n])}
	for i, change := range []string{"removing the lock", "then removing polling", "then adding group commit",
		"then removing the nested commit", "then batching on a timer", "then batching naturally instead"} {
		lines = append(lines, changeText(run, change, steps[i]))
	}
	if product := conclusion.Product(steps[:n]); math.Abs(product/steps[n].Ratio-1) > 0.2 {
		lines = append(lines, fmt.Sprintf("the steps multiply to %s, over 20 %% off the total, so the repetitions are "+
			"noisy", conclusion.Times(product)))
	}
	changes, more := measureChanges(run, []pathChange{
		{"natural batching alone (D2 to F)", batchingConfigs[4], batchingConfigs[n]},
		{"all steps up to the timer (A to E)", batchingConfigs[0], batchingConfigs[5]},
		{"removing polling first (A to A2)", batchingConfigs[0], batchingReversed},
		{"removing the lock second (A2 to C)", batchingReversed, batchingConfigs[2]},
	})
	return conclusion.Join(append(lines, changes)...), append(steps, more...)
}
