package experiments

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
	"dyno/engine/variants"
)

// sizes lists each experiment's number of cells, number of cells in a quick run, and number of targets.
var sizes = map[string][3]int{
	"acks": {15, 9, 5}, "batching": {203, 8, 3}, "fsync": {91, 91, 21}, "groups": {4, 4, 5}, "growth": {1, 1, 3},
	"idle": {4, 4, 6}, "kafka": {6, 6, 2}, "latency-throughput": {25, 7, 1},
	"partitions": {9, 4, 6}, "raft-version": {8, 8, 3}, "recovery": {4, 4, 6}, "replication": {14, 12, 7},
	"rwlock": {140, 11, 4}, "transport": {10, 10, 6},
	"security": {8, 8, 14}, "sustained": {36, 36, 37}, "compaction": {5, 5, 5}, "transactions": {3, 3, 3},
	"disk": {54, 26, 42}, "faults": {20, 20, 22}, "floor": {8, 8, 6}, "age": {2, 2, 5},
}

// wantTargets lists the targets of the cluster experiments.
const wantTargets = `
acks: lost of kill-leader/acks-all <= 0 always
acks: lost of kill-all/acks-all <= 0 always
acks: lost of power/acks-all <= 0 always
acks: throughput of saturate/acks-all >= 0.7 of saturate/acks-1
acks: response_p99 of rate/acks-all <= 2 of rate/acks-1
compaction: use_of_live of updates/compacted <= 2.5
compaction: write_amplification of updates/compacted <= 2.1
compaction: response_p99 of updates/compacted <= 1.5 of updates/uncompacted
compaction: written_of_table of table/dyno <= 0.05
compaction: use_rise of table/dyno <= 1.3422e+08
faults: new_clients of one-way-link/dyno <= 1e+10 always
faults: new_clients of broken-link/dyno <= 1e+10 always
faults: p99_of_quiet of slow-disk-follower/dyno <= 1.2
faults: first_of_quiet of slow-disk-follower/dyno <= 1.2
faults: p99_of_quiet of slow-link-follower/dyno <= 1.2
faults: first_of_quiet of slow-link-follower/dyno <= 1.2
faults: late_of_quiet of slow-disk-leader/dyno <= 2
faults: late_of_quiet of slow-link-leader/dyno <= 2
faults: p99_of_quiet of catch-up/dyno <= 2
faults: recovery of catch-up/dyno <= 1.8e+11 always
faults: p99_of_quiet of catch-up-leader/dyno <= 2
faults: recovery of catch-up-leader/dyno <= 1.8e+11 always
faults: quiet_moves of one-way-link/dyno <= 0 always
faults: quiet_moves of broken-link/dyno <= 0 always
faults: quiet_moves of freeze/dyno <= 0 always
faults: quiet_moves of slow-disk-follower/dyno <= 0 always
faults: quiet_moves of slow-link-follower/dyno <= 0 always
faults: quiet_moves of slow-disk-leader/dyno <= 0 always
faults: quiet_moves of slow-link-leader/dyno <= 0 always
faults: quiet_moves of kill/dyno <= 0 always
faults: quiet_moves of catch-up/dyno <= 0 always
faults: quiet_moves of catch-up-leader/dyno <= 0 always
floor: broker_cpu of light/dyno <= 2 of light/floor
floor: switches of light/dyno <= 18
floor: response_p50 of light/dyno <= 1.5 of light/floor
floor: response_p99 of medium/dyno <= 3 of medium/floor
floor: response_p99 of half/dyno <= 3 of half/floor
floor: throughput of full/dyno >= 0.8 of full/floor
groups: join of join/classic <= 5e+09 always
groups: join of join/consumer <= 1.2e+10 always
groups: commit of commit/offsets <= 1e+05
groups: commit_syncs of commit/offsets <= 1.5
groups: group_time of read/group <= 1.0309
growth: even_of_limit of join <= 1.3
growth: p99_of_quiet of join <= 2
growth: errors of join <= 0 always
idle: cpu of 1000 <= 5 always
idle: rss_per_replica of 1000 <= 16384 always
idle: syncs of 1000 <= 0 always
idle: cpu of 1000-restarted <= 5 always
idle: rss_per_replica of 1000-restarted <= 16384 always
idle: syncs of 1000-restarted <= 0 always
latency-throughput: response_p99 of dyno/50 <= 1e+07
partitions: cpu of idle/1000 <= 5 always
partitions: rss_per_replica of idle/1000 <= 16384 always
partitions: cpu of idle/10000 <= 10 always
partitions: rss_per_replica of idle/10000 <= 16384 always
partitions: fsyncs of load/512 <= 1.2 of load/8
partitions: throughput of load/4096 >= 0.95 of load/8
recovery: resume_median of kill <= 1e+09
recovery: resume_worst of kill <= 2.5e+09 always
recovery: stall_max of roll <= 5e+08 always
recovery: errors of roll <= 0 always
recovery: full of full <= 1e+10 always
recovery: full of full-kill <= 1e+10 always
replication: throughput of pipelined/dyno-1KiB >= 3 of pipelined/nats-always-1KiB
replication: throughput of closed/dyno >= 3 of closed/nats-always
replication: response_p99 of closed/dyno <= 0.5 of closed/nats-always
replication: throughput of closed/dyno-1-partition >= 2 of closed/nats-always-1-stream
replication: fsyncs of partitions/rate-1000 <= 1.2 of partitions/rate-8
replication: throughput of partitions/rate-1000 >= 0.8 of partitions/rate-8
replication: throughput of partitions/saturate-1000 >= 0.8 of partitions/saturate-8
sustained: throughput of three-nodes/dyno >= 3 of three-nodes/kafka
sustained: last_of_first of three-nodes/dyno >= 0.9 of three-nodes/dyno
sustained: disk_traffic of three-nodes/dyno <= 1.15
sustained: growing_written of three-nodes/dyno <= 1.15
sustained: throughput of one-node/dyno >= 1.5 of one-node/kafka
sustained: last_of_first of one-node/dyno >= 0.9 of one-node/dyno
sustained: disk_traffic of one-node/dyno <= 1.15
sustained: growing_written of one-node/dyno <= 1.15
sustained: throughput of partitions/dyno >= 1.5 of partitions/kafka
sustained: throughput of producers/dyno >= 2 of producers/kafka
sustained: throughput of small-records/dyno >= 2 of small-records/kafka
sustained: p99_of_before of latency/dyno <= 1.2
sustained: use_of_live of mixed-retention/dyno <= 1.25
sustained: write_amplification of growing/dyno <= 1.15
sustained: broker_cores of low-rate/dyno <= 0.7 of low-rate/kafka
sustained: drain_rate of cold-backlog/dyno >= 1 of cold-backlog/kafka
sustained: response_p99 of cold-backlog/dyno <= 1 of cold-backlog/kafka
sustained: throughput of four-consumers/dyno >= 1.1 of four-consumers/kafka
sustained: backlog_reads of four-consumers/dyno <= 1.25
sustained: throughput of default-producer/dyno >= 2.5 of default-producer/kafka
sustained: write_amplification of default-producer/dyno <= 1.15
sustained: elections of default-producer/dyno <= 0 always
sustained: dropped_messages of default-producer/dyno <= 0 always
sustained: worker_reads of default-producer/dyno <= 0 always
sustained: throughput of large-batches/dyno >= 1.5 of large-batches/kafka
sustained: write_amplification of large-batches/dyno <= 1.15
sustained: elections of large-batches/dyno <= 0 always
sustained: dropped_messages of large-batches/dyno <= 0 always
sustained: worker_reads of large-batches/dyno <= 0 always
sustained: throughput of fifty-producers/dyno >= 2 of fifty-producers/kafka
sustained: elections of fifty-producers/dyno <= 0 always
sustained: dropped_messages of fifty-producers/dyno <= 0 always
sustained: worker_reads of fifty-producers/dyno <= 0 always
sustained: throughput of thousand-partitions/dyno >= 1.5 of thousand-partitions/kafka
sustained: elections of low-memory/dyno <= 0 always
sustained: dropped_messages of low-memory/dyno <= 0 always
sustained: worker_reads of low-memory/dyno <= 0 always
transactions: throughput of three-nodes/transactional >= 0.8 of three-nodes/idempotent
transactions: throughput of three-nodes/transactional >= 2 of three-nodes/kafka-transactional
transactions: committed_of_uncommitted of three-nodes/transactional >= 0.95 of three-nodes/transactional
transport: throughput of pipelined/tcp >= 1 of pipelined/grpc
transport: broker_cpu of pipelined/tcp <= 1 of pipelined/grpc
transport: throughput of pipelined/tcp-tls >= 1 of pipelined/grpc-tls
transport: broker_cpu of pipelined/tcp-tls <= 1 of pipelined/grpc-tls
transport: throughput of closed/tcp >= 1 of closed/grpc
transport: throughput of closed/tcp-tls >= 1 of closed/grpc-tls
`

func TestExperimentsAskWhatWasPromised(t *testing.T) {
	text := "\n"
	for _, name := range Experiments() {
		e, quick := Plan(name, lab.ExperimentConfig{Seed: 7}), Plan(name, lab.ExperimentConfig{Quick: true})
		if got := [3]int{len(e.Cells), len(quick.Cells), len(e.Targets)}; got != sizes[name] {
			t.Errorf("%s: %d cells, quick cells and targets, want %d", name, got, sizes[name])
		}
		for _, g := range e.Targets {
			line := fmt.Sprintf("%s: %s of %s ", name, g.Measure, g.Arm)
			switch {
			case !strings.Contains(wantTargets, "\n"+name+": "):
				continue
			case !g.Bound() && g.Upper():
				line += fmt.Sprintf("<= %.4g of %s", g.AtMost, g.Against)
			case !g.Bound():
				line += fmt.Sprintf(">= %.4g of %s", g.AtLeast, g.Against)
			case g.Worst:
				line += fmt.Sprintf("<= %.5g always", g.AtMost)
			default:
				line += fmt.Sprintf("<= %.5g", g.AtMost)
			}
			text += line + "\n"
		}
	}
	if text != wantTargets {
		t.Errorf("the targets changed:%s", text)
	}
	if kills := Plan("recovery", lab.ExperimentConfig{}).Targets[0].Name; !strings.Contains(kills, "killed 54 times") {
		t.Errorf("want 54 kills: %s", kills)
	}
}

// Compared configurations must be interleaved, have enough repetitions for a confidence interval, and have distinct
// parameters. Every plan must also produce a valid result, so that an hour of measurements does not fail at the end.
func TestExperimentsCompareLikeWithLike(t *testing.T) {
	run, err := record.Open("../../../results/20261127.02-replication")
	if err != nil {
		t.Fatal(err)
	}
	run.Verdict = record.Verdict{Result: record.OK, Text: "none"}
	for _, name := range Experiments() {
		for _, cfg := range []lab.ExperimentConfig{{Seed: 7}, {Seed: 7, Repetitions: 12}, {Seed: 7, Quick: true}} {
			e := Plan(name, cfg)
			run.Question, run.Expectation, run.Units, run.Arms = e.Question, e.Expectation, e.Units, nil
			same := map[string]string{} // configuration names, keyed by their parameters
			for _, c := range e.Cells {
				run.Arms = append(run.Arms, record.Arm{Name: c.Arm, Params: c.Params})
				if params := fmt.Sprint(c.Params); same[params] != "" {
					t.Errorf("%s: %s and %s are the same", name, same[params], c.Arm)
				} else {
					same[params] = c.Arm
				}
			}
			if err := run.Validate(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			for _, g := range e.Targets {
				arm := e.Cells[armAt(t, e, g.Arm)]
				if u, ok := run.Unit(g.Measure); !ok {
					t.Errorf("%s: %s has no unit", g.Name, g.Measure)
				} else if u.Better != "" && g.Upper() != (u.Better == "lower") {
					t.Errorf("%s: the target is inverted: %s %s is better", g.Name, u.Better, g.Measure)
				}
				if !g.Bound() {
					if against := e.Cells[armAt(t, e, g.Against)]; against.Block != arm.Block ||
						against.Repetitions != arm.Repetitions {
						t.Errorf("%s: its arms are not interleaved", g.Name)
					}
				}
				n := arm.Repetitions
				enough := g.Worst && n >= conclusion.WorstReps || math.Pow(2, 1-float64(n)) <= 1-conclusion.Confidence
				if !enough && !cfg.Quick && !e.Long {
					t.Errorf("%s: %d repetitions are too few for a confidence interval", g.Name, n)
				}
				if cfg.Repetitions > 0 && (n != cfg.Repetitions || e.Config["repetitions_headline"] != n) {
					t.Errorf("%s: %d repetitions, configuration %v", g.Name, n, e.Config)
				}
			}
		}
	}
}

func armAt(t *testing.T, e lab.Experiment, arm string) int {
	t.Helper()
	i := slices.IndexFunc(e.Cells, func(c lab.Cell) bool { return c.Arm == arm })
	if i < 0 {
		t.Fatalf("no arm %s", arm)
	}
	return i
}

// The seed shuffles the configurations within each round of repetitions, so that machine drift affects them equally.
// Cells that other cells depend on run first.
// The configurations that run first are compared with each other too, so neither may always come first.
func TestOrderShufflesTheFirstArms(t *testing.T) {
	e := Plan("floor", lab.ExperimentConfig{})
	began := map[string]bool{}
	for seed := range uint64(16) {
		began[e.Cells[e.Order(seed)[0].Cell].Arm] = true
	}
	if len(began) != 2 || !began["full/dyno"] || !began["full/floor"] {
		t.Errorf("the runs began with %v, want both systems at full load", began)
	}
}

func TestOrderInterleavesComparedArms(t *testing.T) {
	for _, name := range Experiments() {
		e := Plan(name, lab.ExperimentConfig{Seed: 7})
		order := e.Order(7)
		if !reflect.DeepEqual(order, e.Order(7)) || reflect.DeepEqual(order, e.Order(8)) {
			t.Errorf("%s: the seed does not determine the order", name)
		}
		type round struct {
			block  string
			number int
		}
		seen, blocks := map[any]bool{}, map[int][]string{} // turns and rounds; blocks by repetition
		last, others := round{}, false
		for _, at := range order {
			c := &e.Cells[at.Cell]
			now := round{c.Block, at.Number}
			if seen[at] || now != last && seen[now] {
				t.Fatalf("%s: the arms of %s are apart, or one runs twice", name, c.Block)
			}
			if c.First && others || !c.First && others && at.Number < last.number {
				t.Fatalf("%s: %s, repetition %d, comes too late", name, c.Arm, at.Number)
			}
			if now != last {
				blocks[at.Number] = append(blocks[at.Number], c.Block)
			}
			seen[at], seen[now], last, others = true, true, now, !c.First
		}
		if len(blocks[1]) > 4 && slices.Equal(blocks[1], blocks[2]) {
			t.Errorf("%s: the blocks are not shuffled", name)
		}
	}
}

// Each step changes one setting, and every configuration is valid for a node.
func TestNeighboursDifferByOneSetting(t *testing.T) {
	for name, arms := range map[string][]scenario.SlowConfig{"batching": batchingConfigs, "rwlock": rwlockLadder} {
		for i := 1; i < len(arms); i++ {
			a, b := reflect.ValueOf(arms[i-1].Config), reflect.ValueOf(arms[i].Config)
			var differ []string
			for f := range a.NumField() {
				if !a.Field(f).Equal(b.Field(f)) {
					differ = append(differ, a.Type().Field(f).Name)
				}
			}
			if len(differ) != 1 {
				t.Errorf("%s: %s and %s differ by %v", name, arms[i-1].Name, arms[i].Name, differ)
			}
		}
		if last := arms[len(arms)-1]; last.Config != (variants.Config{}) {
			t.Errorf("%s ends with %s, which is not what is shipped", name, last.Name)
		}
	}
	for _, a := range slices.Concat(batchingConfigs, rwlockConfigs) {
		a.Config.OnlyToMeasure = true
		if a.Config.Check() != nil {
			t.Errorf("%s: %v", a.Name, a.Config.Check())
		}
	}
}
