package experiments

import (
	"fmt"
	"math"
	"strings"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
	"dyno/engine/variants"
)

var batching = known{
	purpose: "what proposing batches gains: step by step from the path of an earlier broker, which claims 270x",
	question: "What does proposing batches gain, and is the claimed 270x (37 to 10,000 records/s, never measured: three nodes, 64 clients, 1 KiB) reachable: " +
		"from one proposal for each request under a lock held until its commit, in a loop polled every 10 ms, with a sync and a nested metadata commit for each entry, " +
		"step by step to what is shipped, acks=all and fsync throughout?",
	expectation: "A: one request at a time through about six polls of 10 ms and four syncs, so 20 to 40 records/s; the baseline broker has 37. B, without the lock, about 10x: all 64 are under way, " +
		"and every entry's syncs queue up. C, without polling, at most 2x: the syncs decide, six for each record on one disk. D, group commit, about 20x. D2, without the nested commit, " +
		"about 2x. E, a timer, is a step back for 64 clients, who are fewer than its 100 entries: 64 / 0.1 s = 640 records/s. F, natural batching, is as fast as D2 or faster, for one proposal costs " +
		"less CPU than many. In all 270x is reached, and by group commit and by letting requests go at once; batching proposals itself is the least of it. " +
		"What a step gains depends on the order: without polls but still under the lock (A2) one request at a time takes 2 ms, so the polls cost 16x and the lock 3x.",
	build: buildBatching,
}

const batchingClaim = 270 // 10,000 / 37

// batchingConfigs are the ladder: neighbours differ by one setting. D2 stands between D
// and E because the nested commit is a setting of its own.
var batchingConfigs = []scenario.SlowConfig{
	{Name: "A-origin", Config: variants.Config{Lock: variants.LockPartition, Batch: variants.BatchSingle, Poll: variants.Poll10ms, Sync: variants.SyncEach, Nested: true}},
	{Name: "B-unlocked", Config: variants.Config{Batch: variants.BatchSingle, Poll: variants.Poll10ms, Sync: variants.SyncEach, Nested: true}},
	{Name: "C-events", Config: variants.Config{Batch: variants.BatchSingle, Sync: variants.SyncEach, Nested: true}},
	{Name: "D-group-commit", Config: variants.Config{Batch: variants.BatchSingle, Nested: true}},
	{Name: "D2-not-nested", Config: variants.Config{Batch: variants.BatchSingle}},
	{Name: "E-timer", Config: variants.Config{Batch: variants.BatchTimer}},
	{Name: "F-natural", Config: variants.Config{}},
}

// batchingReversed is the ladder's second rung from the other side: the polls go first, and
// the lock stays.
var batchingReversed = scenario.SlowConfig{Name: "A2-locked-events", Config: variants.Config{Lock: variants.LockPartition, Batch: variants.BatchSingle, Sync: variants.SyncEach, Nested: true}}

func buildBatching(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewSlowPlan(cfg)
	p.E.Config["claimed"] = "270x: from 37 to 10000 records/s"
	p.E.Config["locked_clients_max"] = fmt.Sprintf("%d a partition in A: more wait longer than a client does", scenario.LockedMost)
	p.SlowHeadline(scenario.Shape{SizeBytes: conclusion.Kib, Partitions: 1, Clients: process.DefaultClients}, append(batchingConfigs, batchingReversed)...)
	for _, f := range []struct {
		family     string
		partitions int
	}{{"one", 1}, {"three", 3}, {"sixteen", 16}} {
		p.SlowFamily(f.family, batchingConfigs, scenario.Shape{Partitions: f.partitions}, []int{1, 16, 64, 256, 1024})
	}
	at := func(i int) string { return scenario.HeadlineName(batchingConfigs[i]) }
	first, unbatched, timer, last := at(0), at(4), at(5), at(6)
	p.AtLeast("the claim: throughput of F against A", "throughput", last, first, batchingClaim)
	p.AtLeast("throughput, natural batching against one proposal for each request", "throughput", last, unbatched, 1)
	p.AtLeast("throughput, natural batching against a timer", "throughput", last, timer, 1)
	p.E.Answer = batchingAnswer
	return p.E
}

// batchingAnswer says from which ingredients the factor comes.
func batchingAnswer(run *record.Run) (string, []record.Factor) {
	steps := scenario.Ladder(run, batchingConfigs, batchingClaim)
	n := len(batchingConfigs) - 1
	if len(steps) != n+1 {
		return "", steps
	}
	var words []string
	for i, f := range steps[:n] {
		words = append(words, fmt.Sprintf("%s %s", batchingConfigs[i+1].Name, conclusion.Times(f.Ratio)))
	}
	own, ok := conclusion.Factor(run, "batching alone: "+batchingConfigs[4].Name+" -> "+batchingConfigs[n].Name, "throughput",
		scenario.HeadlineName(batchingConfigs[n]), scenario.HeadlineName(batchingConfigs[4]), 0)
	if !ok {
		return "", steps
	}
	all := steps[n]
	word := "is reached"
	switch {
	case all.High < batchingClaim:
		word = "is not reached"
	case all.Low < batchingClaim:
		word = "may be reached or not"
	}
	last := conclusion.Median(run, scenario.HeadlineName(batchingConfigs[n]), "throughput")
	text := fmt.Sprintf("270x %s: from %.0f records/s (the baseline broker measured 37) to %.0f (it hoped for 10000, of which this is %s) is %s; the steps, each against the one before: %s; their product %s. "+
		"Proposing batches by itself (F against D2) gains %s", word, conclusion.Median(run, scenario.HeadlineName(batchingConfigs[0]), "throughput"), last, conclusion.Times(last/10000), conclusion.Times(all.Ratio),
		strings.Join(words, ", "), conclusion.Times(conclusion.Product(steps[:n])), conclusion.Times(own.Ratio))
	if math.Abs(conclusion.Product(steps[:n])/all.Ratio-1) > 0.2 {
		text += "; product and whole differ by more than a fifth, so the repetitions scatter"
	}
	more, factors := otherWays(run)
	return text + more, append(append(steps, own), factors...)
}

// otherWays are factors beside the ladder, of runs that have their configurations.
func otherWays(run *record.Run) (text string, factors []record.Factor) {
	for _, way := range []struct {
		text     string
		from, to scenario.SlowConfig
	}{
		{"the other way round, the polls cost %s", batchingConfigs[0], batchingReversed},
		{"and after them the lock %s", batchingReversed, batchingConfigs[2]},
		{"the baseline broker's own batching, a timer with all else mended, gains %s", batchingConfigs[0], batchingConfigs[5]},
	} {
		if f, ok := conclusion.Factor(run, way.from.Name+" -> "+way.to.Name, "throughput", scenario.HeadlineName(way.to), scenario.HeadlineName(way.from), 0); ok {
			text += "; " + fmt.Sprintf(way.text, conclusion.Times(f.Ratio))
			factors = append(factors, f)
		}
	}
	return text, factors
}
