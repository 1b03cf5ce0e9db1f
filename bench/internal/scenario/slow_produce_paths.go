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

// This file contains the code that the rwlock and batching experiments share. Both experiments run short measurements
// on many configurations of deliberately slow produce paths (engine/variants), and report the ratios between the paths.

// SlowConfig describes one variant of the broker's produce path, typically a deliberately slow one.
type SlowConfig struct {
	Name   string
	Config variants.Config
}

const (
	// SlowReps is the number of repetitions of each configuration in FamilyHeadline. Ten repetitions give a 97.9 %
	// confidence interval for the median.
	SlowReps   = 10
	SlowWarmup = 500 * time.Millisecond
	// slowProbe is the time spent measuring the load generator's maximum rate in each configuration.
	slowProbe = 300 * time.Millisecond
	// FamilyHeadline is the name prefix of the configurations from which the experiment's conclusion is computed.
	FamilyHeadline = conclusion.FamilyHeadline
)

// slowColumns lists the table columns of an experiment on deliberately slow produce paths.
var slowColumns = conclusion.ColumnsOf(
	"throughput", "response_p50", "response_p99", "response_p999", "fsyncs", "entries_per_proposal",
	"proposals_per_batch", "polls", "mutex_wait", "broker_cpu:%.1f", "broker_cpu_1", "broker_cpu_2", "broker_cpu_3",
	"client_cpu:%.1f", "lost", "lookup", "lookup_writes",
)

// NewSlowPlan is like NewPlan, but uses short measurement windows because there are many configurations. The plan also
// compares the replicas' checksums after each measurement.
func NewSlowPlan(cfg lab.ExperimentConfig) *Plan {
	p := NewPlan(cfg)
	p.window = lab.WindowMin
	p.Warmup = SlowWarmup
	p.compare = true
	p.probe = slowProbe
	p.reps = SlowReps
	if cfg.Quick {
		p.Warmup, p.probe = 200*time.Millisecond, 200*time.Millisecond
	}
	p.E.Columns = slowColumns
	p.E.DiskNeed = lab.DiskNeed(p.Warmup + p.window)
	p.E.Config["warmup_s"] = p.Warmup.Seconds()
	p.E.Config["window_s"] = p.window.Seconds()
	p.E.Config["repetitions_headline"] = p.Headline()
	p.E.Config["replicas"] = "compared byte for byte after each window"
	return p
}

// SlowHeadline adds the experiment's main comparison, which measures each produce path under the workload s.
func (p *Plan) SlowHeadline(s Shape, configs ...SlowConfig) {
	p.headline = s
	for _, a := range configs {
		p.addSlow(HeadlineName(a), FamilyHeadline, a, s, p.Headline())
	}
}

// LockedMost is the maximum number of clients per partition if the broker handles one request at a time. With more
// clients, requests would exceed the client timeout of 10 s and be retried.
const LockedMost = 64

// SlowFamily adds a configuration for each combination of produce path, record size and number of clients. It skips the
// workload that SlowHeadline already measures. Configurations with the same workload run consecutively. In a quick run
// SlowFamily adds nothing, because SlowHeadline already exercises every produce path.
func (p *Plan) SlowFamily(family string, configs []SlowConfig, s Shape, clients []int) {
	if p.Cfg.Quick {
		return
	}
	for _, s.SizeBytes = range []int{256, conclusion.Kib} {
		for _, s.Clients = range clients {
			load := fmt.Sprintf("%d-%s", s.Clients, conclusion.SizeName(s.SizeBytes))
			for _, a := range configs {
				if s != p.headline &&
					(a.Config.Lock != variants.LockPartition || s.Clients <= LockedMost*s.Partitions) {
					p.addSlow(family+"/"+a.Name+"-"+load, fmt.Sprintf("%s-%s-%d", family, load, s.Partitions), a, s,
						p.Cfg.Plain())
				}
			}
		}
	}
}

// HeadlineName returns the name of a produce path's configuration in the experiment's main comparison.
func HeadlineName(a SlowConfig) string { return FamilyHeadline + "/" + a.Name }

// addSlow adds a configuration that applies the settings of a produce path to every node.
func (p *Plan) addSlow(name, block string, a SlowConfig, s Shape, reps int) {
	c := p.Dyno(name, block, s, reps, func(b *lab.CellEnv) ([]string, error) { return slowArgs(b.Dir, a.Config) })
	load := c.Measure
	c.Measure = func(ctx context.Context, b *lab.CellEnv) error {
		if err := load(ctx, b); err != nil || b.Rep.Status != record.OK {
			return err
		}
		if why := findDeviation(a.Config, s.Brokers(), b.Rep.Values); why != "" {
			b.Rep.Status, b.Rep.Problem = record.Invalid, "the brokers did not behave as configured: "+why
		}
		return nil
	}
	c.Params[conclusion.ParamPath], c.Params[conclusion.ParamProducers] = a.Name, strconv.Itoa(s.Clients)
	for _, set := range settings(a.Config) {
		c.Params[set[0]] = set[1]
	}
}

// settings returns the node settings that differ between c and dyno's default produce path, as key-value pairs.
func settings(c variants.Config) (list [][2]string) {
	for _, s := range [][2]string{{"lock", string(c.Lock)}, {"batch", string(c.Batch)}, {"poll", string(c.Poll)},
		{"sync", string(c.Sync)},
		{"nested", strconv.FormatBool(c.Nested)}, {"sync_wait", c.SyncWait.String()}} {
		if s[1] != "" && s[1] != "false" && s[1] != "0s" {
			list = append(list, s)
		}
	}
	return list
}

// slowArgs writes the settings of c to a file in dir, and returns the arguments that pass the file to `dyno up`. It
// returns nil if c is dyno's default produce path.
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

// findDeviation checks that the measured values match the behaviour expected of the produce path c. It describes the
// first mismatch, or returns "" if there is none. The bounds have at least 5 % of slack for requests that straddle the
// ends of the measurement window and for unrelated writes. Values that the brokers do not report are skipped.
func findDeviation(c variants.Config, nodes int, did map[string]float64) string {
	perRecord, perRequest := float64(nodes), 1.0
	if c.Nested { // Each request also appends an entry to the metadata Raft group.
		perRecord, perRequest = 2*perRecord, 2
	}
	polls := [2]float64{0, 0}
	entries := [2]float64{1, math.Inf(1)}
	requests := [2]float64{0, 1.1 * perRequest}
	syncs := [2]float64{0, 1.15 * perRecord}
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
		{"polls per second", did["polls"], conclusion.Has(did, "polls"), polls},
		{"entries per proposal", did["entries_per_proposal"], conclusion.Has(did, "entries_per_proposal"), entries},
		{"proposals per request", did["proposals_per_batch"], conclusion.Has(did, "proposals_per_batch"), requests},
		{"syncs per record", did["fsyncs"] / did["throughput"], conclusion.Has(did, "fsyncs") && did["throughput"] > 0,
			syncs},
	} {
		if r.there && !(r.got >= r.bounds[0] && r.got <= r.bounds[1]) {
			return fmt.Sprintf("%.4g %s, expected %.4g to %.4g", r.got, r.what, r.bounds[0], r.bounds[1])
		}
	}
	return ""
}

// Ladder returns the throughput of each configuration relative to the previous one, followed by the throughput of the
// last configuration relative to the first. It uses the measurements in FamilyHeadline.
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
	step("total: "+first.Name+" -> "+last.Name, first, last, claimed)
	return out
}
