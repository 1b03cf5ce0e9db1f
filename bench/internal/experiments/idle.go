package experiments

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
)

var idle = known{
	purpose:  "what 0, 8 and 1,000 unused partitions cost: CPU, memory, network and syncs",
	question: "What do unused partitions cost: CPU, memory of each replica, bytes between the nodes and syncs, with 0, 8 and 1,000 of them on three brokers?",
	expectation: "Groups whose replicas match go quiet: no ticks, no messages, no syncs, whatever their number; what is left are the heartbeats of each pair of nodes. " +
		"So 1,000 partitions use at most 5 % of one core in all three brokers, as little as none. A replica is its Raft state and a few small structures: at most 16 KiB " +
		"of resident memory once the node has given back what making it took. A restart changes nothing of that.",
	build: buildIdle,
}

const (
	idlePerReplica = 16 << 10 // bytes
	idleMost       = 5.0      // percent of one core
	// idleLimit bounds a repetition: partitions made, written to once, quiet and looked at.
	idleLimit = 20 * time.Minute
)

var idleValues = []string{"cpu", "rss", "rss_per_replica", "heap", "wire", "messages", "syncs", "goroutines", "quiet_after"}

// idleConfig is a cluster with unused partitions.
type idleConfig struct {
	name       string
	partitions int
	restarted  bool
}

func buildIdle(cfg lab.ExperimentConfig) lab.Experiment {
	p := &scenario.Plan{Cfg: cfg, E: lab.Experiment{Units: conclusion.UnitsOf(idleValues...), Columns: conclusion.ColumnsOf(idleValues...), DiskNeed: 4 << 30}}
	const many = scenario.ManyPartitions
	configs := []idleConfig{{"0", 0, false}, {"8", process.DefaultPartitions, false}, {"1000", many, false}, {"1000-restarted", many, true}}
	window, quiet, reps := idleCells(p, configs)
	p.E.Config = map[string]any{"fsync": true, "nodes": process.DefaultNodes, "rf": process.DefaultNodes, "record_bytes": scenario.IdleRecord,
		"window_s": window.Seconds(), "quiet_s": quiet.Seconds(), "repetitions_headline": reps, "repetitions": reps,
		"cpu_is":             "user and system time of the three brokers over the window, of one core",
		"rss_is":             "resident memory of a broker at the end of the window, mean of the three",
		"rss_per_replica_is": "what that is above the configuration without partitions of the same repetition, by partitions"}
	for i, a := range configs {
		p.E.Cells[i].Params["restarted"] = fmt.Sprint(a.restarted)
		if a.partitions == many {
			p.Always("CPU of three brokers, "+a.name+" partitions", "cpu", a.name, idleMost)
			p.Always("resident memory of a replica, "+a.name+" partitions", "rss_per_replica", a.name, idlePerReplica)
			p.Always("syncs, "+a.name+" partitions", "syncs", a.name, 0)
		}
	}
	return p.E
}

// idleCells adds a cell for each configuration, and derives what a replica holds where there are many. The
// first configuration has none.
func idleCells(p *scenario.Plan, configs []idleConfig) (window, quiet time.Duration, reps int) {
	window, quiet, reps = scenario.IdleWindow, scenario.IdleQuiet, p.Cfg.Once(conclusion.PlainReps)
	if p.Cfg.Quick {
		window, quiet = 2*time.Second, scenario.IdleQuickQuiet
	}
	for _, a := range configs {
		p.Add(lab.Cell{Arm: a.name, Block: "idle", Repetitions: reps, NeedsDyno: true, Params: map[string]string{"partitions": strconv.Itoa(a.partitions)},
			Measure: func(ctx context.Context, b *lab.CellEnv) error {
				return within(ctx, b, idleLimit, func(ctx context.Context) error {
					return scenario.Idle(ctx, b, a.partitions, a.restarted, quiet, window)
				})
			}})
	}
	p.E.Derive = func(run *record.Run) { perReplica(run, configs) }
	return window, quiet, reps
}

// within gives the work of a repetition a limit. One that does not end by then says
// nothing but that.
func within(ctx context.Context, b *lab.CellEnv, limit time.Duration, work func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := work(limited)
	if err != nil && ctx.Err() == nil && errors.Is(limited.Err(), context.DeadlineExceeded) {
		b.Rep.Status, b.Rep.Problem = record.Invalid, fmt.Sprintf("it took longer than %v", limit)
		return nil
	}
	return err
}

// perReplica compares what brokers with many partitions hold with what the ones without
// held in the same repetition.
func perReplica(run *record.Run, configs []idleConfig) {
	for _, a := range configs {
		with, without := run.Arm(a.name), run.Arm(configs[0].name)
		if a.partitions < scenario.ManyPartitions || with == nil || without == nil {
			continue
		}
		for _, rep := range with.Repetitions {
			for _, bare := range without.Repetitions {
				v, ok := rep.Values["rss"]
				if base, known := bare.Values["rss"]; ok && known && bare.Number == rep.Number && bare.Status == record.OK {
					rep.Values["rss_per_replica"] = (v - base) / float64(a.partitions)
				}
			}
		}
	}
}
