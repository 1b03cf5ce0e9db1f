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

var idle = definition{
	purpose: "the cost of 0, 8 and 1,000 idle partitions in CPU, memory, network traffic and syncs",
	question: "What do 0, 8 and 1,000 idle partitions on three brokers cost in CPU, memory per replica, traffic " +
		"between the nodes, and syncs?",
	expectation: "Raft groups whose replicas are in sync become quiescent: they cause no ticks, messages or syncs, " +
		"however many there are. Only the heartbeats between each pair of nodes remain. So with 1,000 partitions " +
		"the three brokers together use at most 5 % of one core, as little as with no partitions. A replica " +
		"consists of its Raft state and a few small structures. It needs at most 16 KiB of resident memory once the " +
		"node has released the memory used to create it. The same holds after a restart.",
	build: buildIdle,
}

const (
	idlePerReplica = 16 << 10 // limit on resident memory per idle replica, in bytes
	idleCPUMax     = 5.0      // limit on the CPU use of idle brokers, in percent of one core
	// idleLimit is the timeout for one measurement of an idle cluster. It includes creating the partitions, writing to
	// them once and waiting until they are idle.
	idleLimit = 20 * time.Minute
)

var idleValues = []string{"cpu", "rss", "rss_per_replica", "heap", "wire", "messages", "syncs", "goroutines",
	"quiet_after"}

// idleConfig describes a cluster with idle partitions.
type idleConfig struct {
	name       string
	partitions int
	restarted  bool
}

func buildIdle(cfg lab.ExperimentConfig) lab.Experiment {
	p := &scenario.Plan{Cfg: cfg, E: lab.Experiment{Units: conclusion.UnitsOf(idleValues...),
		Columns: conclusion.ColumnsOf(idleValues...), DiskNeed: 4 << 30}}
	const many = scenario.ManyPartitions
	configs := []idleConfig{{"0", 0, false}, {"8", process.DefaultPartitions, false}, {"1000", many, false},
		{"1000-restarted", many, true}}
	window, quiet, reps := idleCells(p, configs)
	p.E.Config = map[string]any{"fsync": true, "nodes": process.DefaultNodes, "rf": process.DefaultNodes,
		"record_bytes": scenario.IdleRecord,
		"window_s":     window.Seconds(), "quiet_s": quiet.Seconds(), "repetitions_headline": reps, "repetitions": reps,
		"cpu_is":             "user and system time of the three brokers during the window, in percent of one core",
		"rss_is":             "resident memory of a broker at the end of the window, mean of the three",
		"rss_per_replica_is": "rss minus the rss without partitions in the same repetition, divided by the partitions"}
	for i, a := range configs {
		p.E.Cells[i].Params["restarted"] = fmt.Sprint(a.restarted)
		if a.partitions == many {
			p.Always("CPU of three brokers, "+a.name+" partitions", "cpu", a.name, idleCPUMax)
			p.Always("resident memory per replica, "+a.name+" partitions", "rss_per_replica", a.name, idlePerReplica)
			p.Always("syncs, "+a.name+" partitions", "syncs", a.name, 0)
		}
	}
	return p.E
}

// idleCells adds each configuration to the plan. For configurations with many partitions, it also arranges for the
// memory per replica to be computed. The first configuration must have no partitions.
func idleCells(p *scenario.Plan, configs []idleConfig) (window, quiet time.Duration, reps int) {
	window = scenario.IdleWindow
	quiet = scenario.IdleQuiet
	reps = p.Cfg.Once(conclusion.PlainReps)
	if p.Cfg.Quick {
		window, quiet = 2*time.Second, scenario.IdleQuickQuiet
	}
	for _, a := range configs {
		p.Add(lab.Cell{Arm: a.name, Block: "idle", Repetitions: reps, NeedsDyno: true,
			Params: map[string]string{"partitions": strconv.Itoa(a.partitions)},
			Measure: func(ctx context.Context, b *lab.CellEnv) error {
				return runWithTimeout(ctx, b, idleLimit, func(ctx context.Context) error {
					return scenario.Idle(ctx, b, a.partitions, a.restarted, quiet, window)
				})
			}})
	}
	p.E.Derive = func(run *record.Run) { deriveReplicaMemory(run, configs) }
	return window, quiet, reps
}

// runWithTimeout calls the work callback with a timeout. If the timeout expires, it marks the measurement invalid and
// returns nil.
func runWithTimeout(ctx context.Context, b *lab.CellEnv, limit time.Duration, work func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := work(limited)
	if err != nil && ctx.Err() == nil && errors.Is(limited.Err(), context.DeadlineExceeded) {
		b.Rep.Status = record.Invalid
		b.Rep.Problem = fmt.Sprintf("the repetition took longer than %v", limit)
		return nil
	}
	return err
}

// deriveReplicaMemory computes rss_per_replica for configurations with many partitions. The baseline is the
// configuration without partitions in the same repetition.
func deriveReplicaMemory(run *record.Run, configs []idleConfig) {
	for _, a := range configs {
		with, without := run.Arm(a.name), run.Arm(configs[0].name)
		if a.partitions < scenario.ManyPartitions || with == nil || without == nil {
			continue
		}
		for _, rep := range with.Repetitions {
			for _, bare := range without.Repetitions {
				v, ok := rep.Values["rss"]
				base, known := bare.Values["rss"]
				isBaseline := known && bare.Number == rep.Number && bare.Status == record.OK
				if ok && isBaseline {
					rep.Values["rss_per_replica"] = (v - base) / float64(a.partitions)
				}
			}
		}
	}
}
