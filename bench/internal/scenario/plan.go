// Package scenario has the parts that experiments are made of: the systems that are compared,
// and what happens to a cluster during a repetition, such as an outage, a power cut or nothing.
package scenario

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

// Plan builds an experiment: its cells, and what is promised of them. Most are clusters:
// three brokers and their client on this machine, every record on three of them, answered when a
// majority has synced it. A window of produce alone, everything read back after it.
type Plan struct {
	Cfg            lab.ExperimentConfig
	E              lab.Experiment
	Warmup, window time.Duration
	probe          time.Duration // of the generator's own capacity; 0: loadgen's default
	reps           int           // of headline cells
	compare        bool          // the replicas after each window
	headline       Shape         // of slow configurations
	Connect        time.Duration // most until all partitions have leaders; 0: loadgen's default
}

// ManyPartitions is how many there are where it matters that they are many.
const ManyPartitions = 1000

// NewPlan is a plan of clusters.
func NewPlan(cfg lab.ExperimentConfig) *Plan {
	p := &Plan{Cfg: cfg, reps: process.DefaultRepetitions, Warmup: 2 * time.Second, window: 5 * time.Second,
		E: lab.Experiment{Units: lab.LoadUnits, Columns: clusterColumns}}
	if cfg.Quick {
		p.Warmup, p.window, p.probe = 200*time.Millisecond, lab.WindowMin, 200*time.Millisecond
	}
	p.E.DiskNeed = lab.DiskNeed(p.Warmup + p.window)
	p.E.Config = map[string]any{"fsync": true, "nodes": process.DefaultNodes, "rf": process.DefaultNodes, "acks": "all", "inflight": 5,
		"sticky_bytes": loadgen.StickyBytes, "warmup_s": p.Warmup.Seconds(), "window_s": p.window.Seconds(), "linger_ms": 0,
		"compression": "none", "repetitions_headline": p.Headline(), "repetitions": cfg.Plain()}
	return p
}

// Headline is how often a cell with a target runs.
func (p *Plan) Headline() int { return p.Cfg.Once(p.reps) }

// clusterColumns is the table of an experiment about clusters.
var clusterColumns = conclusion.ColumnsOf(
	"throughput", "response_p50", "response_p99", "response_p999", "fsyncs", "entries_per_sync", "broker_cpu",
	"client_cpu", "disk_bytes", "broker_rss", "lost", "duplicated", "reordered",
)

// Shape is how a load offers its records: as fast as it can unless it is told otherwise.
type Shape struct {
	SizeBytes  int
	Partitions int
	Clients    int           // of a closed loop
	Rate       float64       // records/s of an open one
	Nodes      int           // brokers, each partition on all of them; 0: process.DefaultNodes
	Acks       string        // "": all
	Spread     int           // bytes to one partition before the next; 0: as clients do
	Warmup     time.Duration // 0: the plan's
}

func (s Shape) Brokers() int { return cmp.Or(s.Nodes, process.DefaultNodes) }

// Word names the shape as parameters do.
func (s Shape) Word() string {
	switch {
	case s.Clients > 0:
		return "closed-" + strconv.Itoa(s.Clients)
	case s.Rate > 0:
		return "rate-" + strconv.FormatFloat(s.Rate, 'f', -1, 64)
	}
	return "pipelined"
}

// Params are what every cluster's configuration says of itself. After each window everything is read
// back and compared with what had been acknowledged.
func Params(s Shape) map[string]string {
	m := map[string]string{conclusion.ParamSystem: "dyno", "verified": "all-read-back", "load": s.Word(), "acks": cmp.Or(s.Acks, "all"),
		"size": strconv.Itoa(s.SizeBytes), "partitions": strconv.Itoa(s.Partitions), "nodes": strconv.Itoa(s.Brokers())}
	if s.Spread > 0 {
		m["spread-bytes"] = strconv.Itoa(s.Spread)
	}
	return m
}

// Spec is the load of a shape.
func (p *Plan) Spec(s Shape) lab.LoadSpec {
	return lab.LoadSpec{Partitions: s.Partitions, RF: s.Brokers(), Acks: cmp.Or(s.Acks, "all"), SizeBytes: s.SizeBytes, Spread: s.Spread,
		Rate: s.Rate, ClosedLoop: s.Clients, Warmup: cmp.Or(s.Warmup, p.Warmup), Window: p.window, Probe: p.probe, Connect: p.Connect}
}

// Add adds a cell.
func (p *Plan) Add(c lab.Cell) *lab.Cell {
	p.E.Cells = append(p.E.Cells, c)
	return &p.E.Cells[len(p.E.Cells)-1]
}

// Dyno adds a configuration that is a cluster of dyno. up gives the arguments of `dyno up`
// beside the usual ones, and may write files that they name into the directory of the repetition; nil is none.
func (p *Plan) Dyno(name, block string, s Shape, reps int, up func(b *lab.CellEnv) ([]string, error)) *lab.Cell {
	spec := p.Spec(s)
	return p.Add(lab.Cell{Arm: name, Block: block, Repetitions: reps, Params: Params(s), NeedsDyno: true,
		Measure: func(ctx context.Context, b *lab.CellEnv) (err error) {
			var more []string
			if up != nil {
				if more, err = up(b); err != nil {
					return err
				}
			}
			b.Compare = p.compare
			return b.Load(ctx, s.Brokers(), spec, more...)
		}})
}

// Peer adds a configuration that is a cluster of another system, which dyno-peers starts as
// `dyno up` starts one of dyno. policy says when its brokers sync, as the flag of that
// name has it.
func (p *Plan) Peer(system, name, block, flag, policy string, s Shape, reps int) *lab.Cell {
	c := p.Dyno(name, block, s, reps, func(b *lab.CellEnv) ([]string, error) {
		b.Dyno = []string{b.Peers, system}
		if system == sysNats { // the generator is the same, with a client of its own
			b.Client = []string{b.Peers, "child"}
		}
		return []string{"--" + flag, policy}, nil
	})
	c.Params[conclusion.ParamSystem], c.Params[flag] = system, policy
	c.NeedsDyno, c.NeedsPeers = false, true
	return c
}

const sysNats = "nats"

// The fsync policies of NATS.
const (
	NatsAlways  = "always"
	NatsDefault = "default"
)

// Nats adds a configuration that is a cluster of NATS servers with a stream for each partition.
func (p *Plan) Nats(name, block, sync string, s Shape, reps int) *lab.Cell {
	c := p.Peer(sysNats, name, block, "sync", sync, s, reps)
	c.Params["verified"] = "counts-and-all-read-back"
	return c
}

// AtLeast promises that configuration has at least that many times what against has.
func (p *Plan) AtLeast(name, measure, configuration, against string, times float64) {
	p.E.Targets = append(p.E.Targets, conclusion.Goal{Name: name, Arm: configuration, Against: against, Measure: measure, AtLeast: times})
}

// AtMost promises that configuration has at most that many times what against has: that
// against has at least one part in times of what configuration has.
func (p *Plan) AtMost(name, measure, configuration, against string, times float64) {
	p.AtLeast(name, measure, against, configuration, 1/times)
}

// Always promises that no repetition of configuration measures more than most.
func (p *Plan) Always(name, measure, configuration string, most float64) {
	p.E.Targets = append(p.E.Targets, conclusion.Goal{Name: name, Arm: configuration, Measure: measure, AtMost: most, Worst: true})
}

// Usually promises that the median of configuration is at most that.
func (p *Plan) Usually(name, measure, configuration string, most float64) {
	p.E.Targets = append(p.E.Targets, conclusion.Goal{Name: name, Arm: configuration, Measure: measure, AtMost: most})
}
