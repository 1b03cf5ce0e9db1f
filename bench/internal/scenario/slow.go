package scenario

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/engine/variants"
)

// What the experiments rwlock and batching share: configurations that are slow on purpose
// (engine/variants), many short cells, and an answer in factors.

// SlowConfig is one produce path.
type SlowConfig struct {
	Name   string
	Config variants.Config
}

const (
	// SlowReps is how often a headline cell runs: ten cover the median with 97.9 %.
	SlowReps   = 10
	SlowWarmup = 500 * time.Millisecond
	// slowProbe is how long the generator's own capacity is probed, in each cell.
	slowProbe = 300 * time.Millisecond
	// FamilyHeadline is the family of the cells that the answer rests on.
	FamilyHeadline = "headline"
)

// slowColumns is the table of an experiment about slow configurations.
var slowColumns = conclusion.ColumnsOf(
	"throughput", "response_p50", "response_p99", "response_p999", "fsyncs", "entries_per_proposal",
	"proposals_per_batch", "polls", "mutex_wait", "broker_cpu:%.1f", "broker_cpu_1", "broker_cpu_2", "broker_cpu_3",
	"client_cpu:%.1f", "lost", "lookup", "lookup_writes",
)

// NewSlowPlan is NewPlan with short windows, for many cells, and with the
// replicas compared after each.
func NewSlowPlan(cfg lab.ExperimentConfig) *Plan {
	p := NewPlan(cfg)
	p.window, p.Warmup, p.compare, p.probe, p.reps = lab.WindowMin, SlowWarmup, true, slowProbe, SlowReps
	if cfg.Quick {
		p.Warmup, p.probe = 200*time.Millisecond, 200*time.Millisecond
	}
	p.E.Columns = slowColumns
	p.E.DiskNeed = lab.DiskNeed(p.Warmup + p.window)
	p.E.Config["warmup_s"], p.E.Config["window_s"], p.E.Config["repetitions_headline"] = p.Warmup.Seconds(), p.window.Seconds(), p.Headline()
	p.E.Config["replicas"] = "compared byte for byte after each window"
	return p
}

// SlowHeadline adds configurations with the load that the answer rests on.
func (p *Plan) SlowHeadline(s Shape, configs ...SlowConfig) {
	p.headline = s
	for _, a := range configs {
		p.slow(HeadlineName(a), FamilyHeadline, a, s, p.Headline())
	}
}

// LockedMost is how many clients one partition may have in a configuration that answers one at
// a time: more would wait longer than a client does (10 s), and try again.
const LockedMost = 64

// SlowFamily adds all configurations, next to each other, with each load but the headline's: small and
// large records of each number of clients. A quick run leaves it out: the headline shows that
// every configuration runs.
func (p *Plan) SlowFamily(family string, configs []SlowConfig, s Shape, clients []int) {
	if p.Cfg.Quick {
		return
	}
	for _, s.SizeBytes = range []int{256, conclusion.Kib} {
		for _, s.Clients = range clients {
			load := fmt.Sprintf("%d-%s", s.Clients, conclusion.SizeName(s.SizeBytes))
			for _, a := range configs {
				if s != p.headline && (a.Config.Lock != variants.LockPartition || s.Clients <= LockedMost*s.Partitions) {
					p.slow(family+"/"+a.Name+"-"+load, fmt.Sprintf("%s-%s-%d", family, load, s.Partitions), a, s, p.Cfg.Plain())
				}
			}
		}
	}
}

// HeadlineName names the cell of a configuration that the answer rests on.
func HeadlineName(a SlowConfig) string { return FamilyHeadline + "/" + a.Name }

// slow adds a cell: the configuration's settings go to every node.
func (p *Plan) slow(name, block string, a SlowConfig, s Shape, reps int) {
	c := p.Dyno(name, block, s, reps, func(b *lab.CellEnv) ([]string, error) { return slowArgs(b.Dir, a.Config) })
	load := c.Measure
	c.Measure = func(ctx context.Context, b *lab.CellEnv) error {
		if err := load(ctx, b); err != nil || b.Rep.Status != record.OK {
			return err
		}
		if why := strays(a.Config, s.Brokers(), b.Rep.Values); why != "" {
			b.Rep.Status, b.Rep.Problem = record.Invalid, "it did not do what its configuration says: "+why
		}
		return nil
	}
	c.Params[conclusion.ParamPath], c.Params[conclusion.ParamProducers] = a.Name, strconv.Itoa(s.Clients)
	for _, set := range settings(a.Config) {
		c.Params[set[0]] = set[1]
	}
}

// settings are the keys and values in which a configuration differs from the path as shipped, as a
// node takes them.
func settings(c variants.Config) (list [][2]string) {
	for _, s := range [][2]string{{"lock", string(c.Lock)}, {"batch", string(c.Batch)}, {"poll", string(c.Poll)}, {"sync", string(c.Sync)},
		{"nested", strconv.FormatBool(c.Nested)}, {"sync_wait", c.SyncWait.String()}} {
		if s[1] != "" && s[1] != "false" && s[1] != "0s" {
			list = append(list, s)
		}
	}
	return list
}

// slowArgs are the arguments of `dyno up` for one configuration; nothing for the path as
// shipped. The settings are written into dir.
func slowArgs(dir string, c variants.Config) ([]string, error) {
	if c.Shipped() {
		return nil, nil
	}
	text := "experiment:\n  only_to_measure: true\n"
	for _, s := range settings(c) {
		text += "  " + s[0] + ": " + s[1] + "\n"
	}
	return process.SettingsArgs(dir, text)
}

// strays says how what a cluster did differs from the rule of its configuration; "" where it does
// not. The bounds leave room for a window's ends and for what else is written, a twentieth
// and more. What a broker does not count is not judged.
func strays(c variants.Config, nodes int, did map[string]float64) string {
	perRecord, perRequest := float64(nodes), 1.0
	if c.Nested { // a second entry, of the metadata group
		perRecord, perRequest = 2*perRecord, 2
	}
	polls, entries, requests, syncs := [2]float64{0, 0}, [2]float64{1, math.Inf(1)}, [2]float64{0, 1.1 * perRequest}, [2]float64{0, 1.15 * perRecord}
	if c.Poll == variants.Poll10ms {
		rate := float64(nodes) / variants.PollEvery.Seconds()
		polls = [2]float64{0.8 * rate, 1.1 * rate}
	}
	if c.Batch == variants.BatchSingle || c.Lock == variants.LockExclusive || c.Lock == variants.LockPartition {
		entries[1], requests[0] = 1.01, 0.9*perRequest
	}
	if c.Sync == variants.SyncEach {
		syncs = [2]float64{0.9 * perRecord, 1.3 * perRecord}
	}
	for _, r := range []struct {
		what   string
		got    float64
		there  bool
		bounds [2]float64
	}{
		{"polls a second", did["polls"], conclusion.Has(did, "polls"), polls},
		{"entries a proposal", did["entries_per_proposal"], conclusion.Has(did, "entries_per_proposal"), entries},
		{"proposals a request", did["proposals_per_batch"], conclusion.Has(did, "proposals_per_batch"), requests},
		{"syncs a record", did["fsyncs"] / did["throughput"], conclusion.Has(did, "fsyncs") && did["throughput"] > 0, syncs},
	} {
		if r.there && !(r.got >= r.bounds[0] && r.got <= r.bounds[1]) {
			return fmt.Sprintf("%.4g %s, where it has %.4g to %.4g", r.got, r.what, r.bounds[0], r.bounds[1])
		}
	}
	return ""
}

// Ladder is the factor of each configuration against the one before it, and then of the last
// against the first, in the headline.
func Ladder(run *record.Run, configs []SlowConfig, claimed float64) []record.Factor {
	var out []record.Factor
	step := func(name string, from, to SlowConfig, claimed float64) {
		if f, ok := conclusion.Factor(run, name, "throughput", HeadlineName(to), HeadlineName(from), claimed); ok {
			out = append(out, f)
		}
	}
	for i := 1; i < len(configs); i++ {
		step(configs[i-1].Name+" -> "+configs[i].Name, configs[i-1], configs[i], 0)
	}
	first, last := configs[0], configs[len(configs)-1]
	step("in all: "+first.Name+" -> "+last.Name, first, last, claimed)
	return out
}
