// Package scenario provides the building blocks of experiments. These are the systems that are compared, and the events
// that a cluster undergoes during a repetition, such as an outage, a power cut or an idle period.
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

// Plan builds the configurations and performance targets of an experiment. Most configurations run three brokers and a
// client on this machine, with replication factor 3 and acks=all. During the measurement window the client only
// produces. The client reads all records back afterwards.
type Plan struct {
	Cfg            lab.ExperimentConfig
	E              lab.Experiment
	Warmup, window time.Duration
	probe          time.Duration // time spent measuring the load generator's maximum rate; 0 means the default
	reps           int           // repetitions of configurations with a performance target
	compare        bool          // whether to compare the replicas' checksums after each measurement
	headline       Shape         // the workload that was passed to SlowHeadline
	Connect        time.Duration // timeout for all partitions to have leaders; 0 selects loadgen's default
}

// ManyPartitions is the partition count of configurations that measure the cost of many partitions.
const ManyPartitions = 1000

// NewPlan returns a plan with the defaults for experiments on clusters.
func NewPlan(cfg lab.ExperimentConfig) *Plan {
	p := &Plan{Cfg: cfg, reps: process.DefaultRepetitions, Warmup: 2 * time.Second, window: 5 * time.Second,
		E: lab.Experiment{Units: conclusion.LoadUnits, Columns: clusterColumns}}
	if cfg.Quick {
		p.Warmup = 200 * time.Millisecond
		p.window = lab.WindowMin
		p.probe = 200 * time.Millisecond
	}
	p.E.DiskNeed = lab.DiskNeed(p.Warmup + p.window)
	p.E.Config = map[string]any{"fsync": true, "nodes": process.DefaultNodes, "rf": process.DefaultNodes, "acks": "all",
		"inflight":     5,
		"sticky_bytes": loadgen.StickyBytes, "warmup_s": p.Warmup.Seconds(), "window_s": p.window.Seconds(),
		"linger_ms":   0,
		"compression": "none", "repetitions_headline": p.Headline(), "repetitions": cfg.Plain()}
	return p
}

// Headline returns the number of repetitions of a configuration that has a performance target.
func (p *Plan) Headline() int { return p.Cfg.Once(p.reps) }

// clusterColumns lists the table columns of an experiment on clusters.
var clusterColumns = conclusion.ColumnsOf(
	"throughput", "response_p50", "response_p99", "response_p999", "fsyncs", "entries_per_sync", "broker_cpu",
	"client_cpu", "disk_bytes", "broker_rss", "lost", "duplicated", "reordered",
)

// Shape describes a produce workload. The workload saturates the cluster unless Clients or Rate is set.
type Shape struct {
	SizeBytes  int
	Partitions int
	Clients    int           // number of closed-loop clients
	Rate       float64       // records/s of an open-loop load
	Nodes      int           // broker count and replication factor; 0 means process.DefaultNodes
	Acks       string        // empty means "all"
	Spread     int           // bytes sent to one partition before the next; 0 means the client's default
	Warmup     time.Duration // 0 selects the Plan's default warm-up
}

func (s Shape) Brokers() int { return cmp.Or(s.Nodes, process.DefaultNodes) }

// Word returns a short description of the workload, which results store as the "load" parameter.
func (s Shape) Word() string {
	switch {
	case s.Clients > 0:
		return "closed-" + strconv.Itoa(s.Clients)
	case s.Rate > 0:
		return "rate-" + strconv.FormatFloat(s.Rate, 'f', -1, 64)
	}
	return "pipelined"
}

// Params returns the parameters that every cluster configuration records. The parameter "verified" states that all
// records are read back after each measurement and compared with the acknowledged records.
func Params(s Shape) map[string]string {
	m := map[string]string{conclusion.ParamSystem: "dyno", "verified": "all-read-back", "load": s.Word(),
		"acks": cmp.Or(s.Acks, "all"),
		"size": strconv.Itoa(s.SizeBytes), "partitions": strconv.Itoa(s.Partitions), "nodes": strconv.Itoa(s.Brokers())}
	if s.Spread > 0 {
		m["spread-bytes"] = strconv.Itoa(s.Spread)
	}
	return m
}

// Spec returns the load generator's settings for the given workload.
func (p *Plan) Spec(s Shape) lab.LoadSpec {
	return lab.LoadSpec{Partitions: s.Partitions, RF: s.Brokers(), Acks: cmp.Or(s.Acks, "all"), SizeBytes: s.SizeBytes,
		Spread: s.Spread,
		Rate:   s.Rate, ClosedLoop: s.Clients, Warmup: cmp.Or(s.Warmup, p.Warmup), Window: p.window, Probe: p.probe,
		Connect: p.Connect}
}

// Add adds a configuration to the experiment and returns a pointer to it.
func (p *Plan) Add(c lab.Cell) *lab.Cell {
	p.E.Cells = append(p.E.Cells, c)
	return &p.E.Cells[len(p.E.Cells)-1]
}

// Dyno adds a configuration that runs a dyno cluster. The optional callback returns extra arguments for `dyno up`. If
// these arguments refer to files, the callback may write the files to the repetition's directory.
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

// Peer adds a configuration that runs a cluster of another system, started by dyno-peers. The policy argument selects
// when the brokers sync, and is passed to dyno-peers as the value of the given command-line flag.
func (p *Plan) Peer(system, name, block, flag, policy string, s Shape, reps int) *lab.Cell {
	c := p.Dyno(name, block, s, reps, func(b *lab.CellEnv) ([]string, error) {
		b.Dyno = []string{b.Peers, system}
		if system == sysNats { // NATS uses the same load generator with a NATS client.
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

// Nats adds a configuration that runs a NATS cluster, with one stream in place of each partition.
func (p *Plan) Nats(name, block, sync string, s Shape, reps int) *lab.Cell {
	c := p.Peer(sysNats, name, block, "sync", sync, s, reps)
	c.Params["verified"] = "counts-and-all-read-back"
	return c
}

// AtLeast adds a performance target that sets a lower bound on the ratio of a metric between two configurations. The
// target is met if configuration/against >= times.
func (p *Plan) AtLeast(name, measure, configuration, against string, times float64) {
	p.E.Targets = append(p.E.Targets,
		conclusion.Goal{Name: name, Arm: configuration, Against: against, Measure: measure, AtLeast: times})
}

// AtMost adds a performance target that sets an upper bound on the ratio of a metric between two configurations. The
// target is met if configuration/against <= times.
func (p *Plan) AtMost(name, measure, configuration, against string, times float64) {
	p.E.Targets = append(p.E.Targets,
		conclusion.Goal{Name: name, Arm: configuration, Against: against, Measure: measure, AtMost: times})
}

// Always adds a performance target that is met if the metric stays within the limit in every repetition.
func (p *Plan) Always(name, measure, configuration string, limit float64) {
	p.E.Targets = append(p.E.Targets,
		conclusion.Goal{Name: name, Arm: configuration, Measure: measure, AtMost: limit, Worst: true})
}

// Usually adds a performance target that is met if the metric's median over the repetitions is within the limit.
func (p *Plan) Usually(name, measure, configuration string, limit float64) {
	p.E.Targets = append(p.E.Targets, conclusion.Goal{Name: name, Arm: configuration, Measure: measure, AtMost: limit})
}
