package experiments

import (
	"context"
	"fmt"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var growth = known{
	purpose:  "how long a cluster of 10 GB takes to become even when a node joins, and what clients notice",
	question: "A fourth node joins three that hold 10 GB of records each. How long until replicas and leaders are even, and what does a producer notice?",
	expectation: "The leaders send at their limit on bytes, and a move needs a few rounds beside that: even within 1.3 of the time that the limit allows. " +
		"What is copied goes through the new node's log, to the one disk of all four: the producer's p99 stays below twice its quiet value.",
	build: buildGrowth,
}

const (
	growthRecords    = 10_000_000 // of 1 KiB
	growthPartitions = 24
	growthRate       = 2_000 // records/s meanwhile
	// growthLimit is what a node sends to replicas that catch up, in bytes a second. The default is for
	// nodes with a disk each.
	growthLimit = 32 * conclusion.Mib
)

func buildGrowth(cfg lab.ExperimentConfig) lab.Experiment {
	records, quiet, reps := int64(growthRecords), 20*time.Second, cfg.Once(process.DefaultRepetitions)
	if cfg.Quick {
		records, quiet = records/50, time.Second
	}
	shown := []string{"moved", "even", "even_of_limit", "quiet_p99", "moving_p99", "p99_of_quiet", "errors", "lost", "duplicated", "reordered"}
	p := &scenario.Plan{Cfg: cfg, E: lab.Experiment{DiskNeed: 6 * records * conclusion.Kib, // four logs, and three and three quarters of the files
		Units: conclusion.UnitsOf(append(shown, "corrupted", "acked")...), Columns: conclusion.ColumnsOf(shown...)}}
	p.E.Config = map[string]any{"fsync": true, "nodes": process.DefaultNodes, "rf": process.DefaultNodes, "acks": "all", "record_bytes": conclusion.Kib, "fill_records": records,
		"partitions": growthPartitions, "rate": growthRate, "catch_up_bytes_per_second": growthLimit, "quiet_s": quiet.Seconds(), "repetitions_headline": reps, "repetitions": reps,
		"even_is":          "from dyno cluster add-node until no replica moves, all nodes have as many, and the preferred ones lead",
		"even_of_limit_is": "that time, by what the leader with most to send needs at its limit on bytes",
		"p99_is":           "from handing a record to the client until its acknowledgement"}
	fill := lab.LoadSpec{Partitions: growthPartitions, RF: process.DefaultNodes, Acks: "all", SizeBytes: conclusion.Kib, Probe: -1}
	spec := fill
	fill.Records = records
	spec.Rate, spec.Producers, spec.Spread = growthRate, 1, 1
	p.Add(lab.Cell{Arm: "join", Block: "join", Repetitions: reps, NeedsDyno: true,
		Params: map[string]string{"load": scenario.Shape{Rate: growthRate}.Word(), "verified": "all-read-back"},
		Measure: func(ctx context.Context, b *lab.CellEnv) error {
			limit, err := process.SettingsArgs(b.Dir, fmt.Sprintf("limits: {catch_up_bytes_per_second: %d}\n", growthLimit))
			if err != nil {
				return err
			}
			return scenario.MeasureOutage(ctx, b, spec, fill, scenario.Grows(quiet, limit...), limit...)
		}})
	p.Usually("time until the cluster is even, by what the limit allows", "even_of_limit", "join", 1.3)
	p.Usually("p99 meanwhile, by its quiet value", "p99_of_quiet", "join", 2)
	p.Always("errors of the producer", "errors", "join", 0)
	return p.E
}
