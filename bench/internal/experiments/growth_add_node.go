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

var growth = definition{
	purpose: "how long a 10 GB cluster takes to rebalance after a node joins, and the effect on clients",
	question: "A fourth node joins three nodes that store 10 GB of records each. How long does it take until " +
		"replicas and leaders are balanced, and how is a producer affected?",
	expectation: "The leaders send at their catch-up rate limit, and each move adds a few round trips. The cluster " +
		"is balanced within 1.3x of the minimum time that the limit allows. The copied data passes through the new " +
		"node's log to the disk that all four nodes share. The producer's p99 stays below twice its value before " +
		"the join.",
	build: buildGrowth,
}

const (
	growthRecords    = 10_000_000 // records of 1 KiB that are stored before the node is added
	growthPartitions = 24
	growthRate       = 2_000 // records/s during the rebalance
	// growthLimit limits the bytes per second that a node sends to replicas that are catching up. It replaces dyno's
	// default limit, which assumes that each node has its own disk.
	growthLimit = 32 * conclusion.Mib
)

func buildGrowth(cfg lab.ExperimentConfig) lab.Experiment {
	records := int64(growthRecords)
	quiet := 20 * time.Second
	reps := cfg.Once(process.DefaultRepetitions)
	if cfg.Quick {
		records, quiet = records/50, time.Second
	}
	shown := []string{"moved", "even", "even_of_limit", "quiet_p99", "moving_p99", "p99_of_quiet", "errors", "lost",
		"duplicated", "reordered"}
	// The disk must hold four WALs, plus 3.75 copies of the partition files.
	p := &scenario.Plan{Cfg: cfg, E: lab.Experiment{DiskNeed: 6 * records * conclusion.Kib,
		Units: conclusion.UnitsOf(append(shown, "corrupted", "acked")...), Columns: conclusion.ColumnsOf(shown...)}}
	p.E.Config = map[string]any{"fsync": true, "nodes": process.DefaultNodes, "rf": process.DefaultNodes, "acks": "all",
		"record_bytes": conclusion.Kib, "fill_records": records,
		"partitions": growthPartitions, "rate": growthRate, "catch_up_bytes_per_second": growthLimit,
		"quiet_s": quiet.Seconds(), "repetitions_headline": reps, "repetitions": reps,
		"even_is": "time from dyno cluster add-node until no replica is moving, all nodes have equally many " +
			"replicas, and the preferred leaders lead",
		"even_of_limit_is": "that time, divided by the time that the busiest leader needs at its rate limit",
		"p99_is":           "from handing a record to the client until its acknowledgement"}
	fill := lab.LoadSpec{Partitions: growthPartitions, RF: process.DefaultNodes, Acks: "all", SizeBytes: conclusion.Kib,
		Probe: -1}
	spec := fill
	fill.Records = records
	spec.Rate = growthRate
	spec.Producers = 1
	spec.Spread = 1
	p.Add(lab.Cell{Arm: "join", Block: "join", Repetitions: reps, NeedsDyno: true,
		Params: map[string]string{"load": scenario.Shape{Rate: growthRate}.Word(), "verified": "all-read-back"},
		Measure: func(ctx context.Context, b *lab.CellEnv) error {
			limit, err := process.SettingsArgs(b.Dir,
				fmt.Sprintf("limits: {catch_up_bytes_per_second: %d}\n", growthLimit))
			if err != nil {
				return err
			}
			return scenario.MeasureOutage(ctx, b, spec, fill, scenario.Grows(quiet, limit...), limit...)
		}})
	p.Usually("rebalance time, relative to the minimum at the rate limit", "even_of_limit", "join", 1.3)
	p.Usually("p99 during the rebalance, relative to before", "p99_of_quiet", "join", 2)
	p.Always("producer errors", "errors", "join", 0)
	return p.E
}
