package experiments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/limiteddisk"
	"dyno/bench/internal/limitednet"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var faults = definition{
	purpose: "outages, p99 and recovery with dead, frozen, slow and cut-off nodes, beside Apache Kafka",
	question: "What do producers notice if one of three nodes dies, freezes, has a slow disk or link, loses its " +
		"link to the controller, or catches up over a busy link? How long does the cluster take to recover?",
	expectation: "A majority does not wait for its slowest replica, so a slow follower raises dyno's p99 by at most " +
		"a fifth, from the first second. A slow leader hands over its partitions, and the p99 is within twice the " +
		"quiet p99 after 30 s. With one broken link, all partitions accept new clients within 10 s. A catch-up at " +
		"most doubles the p99. No leadership moves without a fault. Kafka waits for every in-sync replica, so it " +
		"stalls until its timeouts expire, and follows a slow link. Kafka does not sync, so a slow disk barely " +
		"affects it.",
	build:   buildFaults,
	prepare: prepareFaults,
}

// faultMeans explains the values of the faults experiment.
var faultMeans = map[string]any{
	"outage_is": "the longest time without an acknowledgement on any one partition, from the start of the fault",
	"fault_p99_is": "the p99 of the records that were sent during the fault, or during the catch-up; " +
		"first_of_quiet covers the first second, and late_of_quiet the time after 30 s or the last third",
	"adapted_is": "the first second from which the rest of the fault has at most twice the quiet p99, or the length " +
		"of the fault",
	"new_clients_is": "the time from which every new client wrote to all partitions within 2 s, or the length of " +
		"the fault",
	"recovery_is":    "the time from the end of the fault until all replicas are in sync and at most 250 ms behind",
	"quiet_moves_is": "the partitions whose leader or leader epoch changed in the quiet phase",
	"kafka_is":       "default settings and min.insync.replicas=2, so it acknowledges without syncing",
}

var faultQuantities = []ownQuantity{
	{conclusion.ValueFaultP99, "ns", "lower", "p99 ms", 1e-6, "%.1f"},
	{conclusion.ValueQuietP99, "ns", "lower", "quiet ms", 1e-6, "%.1f"},
	{"p99_of_quiet", "x", "lower", "p99/quiet", 1, "%.2f"},
	{"first_of_quiet", "x", "lower", "", 0, ""},
	{"late_of_quiet", "x", "lower", "", 0, ""},
	{"outage", "ns", "lower", "outage s", 1e-9, "%.2f"},
	{"adapted", "ns", "lower", "adapted s", 1e-9, "%.0f"},
	{"new_clients", "ns", "lower", "new clients s", 1e-9, "%.1f"},
	{"recovery", "ns", "lower", "recovery s", 1e-9, "%.1f"},
	{"quiet_moves", "partitions", "lower", "", 0, ""},
	{"cpu_busy", "share", "", "CPU %", 100, "%.0f"},
	{"broker_cores", "cores", "lower", "", 0, ""},
	{"link_rate", "MB/s", "", "", 0, ""},
	{conclusion.ValueQuietTime, "ns", "", "", 0, ""},
	{conclusion.ValueFaultTime, "ns", "", "", 0, ""},
	{conclusion.SeriesP99, "ns", "lower", "", 0, ""},
}

// faultDurationMin is the shortest --duration for which the targets can be judged.
const faultDurationMin = scenario.AdaptTime * 3 / 2

func buildFaults(cfg lab.ExperimentConfig) lab.Experiment {
	p := &scenario.Plan{Cfg: cfg, E: lab.Experiment{Long: true, Peers: []string{"kafka"}, DiskNeed: 10 * gib}}
	p.E.Units, p.E.Columns = withOwn(nil, nil, faultQuantities)
	p.E.Units = append(p.E.Units, conclusion.UnitsOf("errors", "acked", "lost", "duplicated", "reordered",
		"corrupted")...)
	p.E.Columns = append(p.E.Columns, conclusion.ColumnsOf("errors", "lost")...)
	dyno := scenario.FaultLoad{Warmup: 5 * time.Second, WarmupCold: 5 * time.Second, Quiet: 15 * time.Second,
		After: 3 * time.Second}
	kafka := dyno
	kafka.WarmupCold = 3 * kafkaWarmup // A JVM compiles later at this low rate.
	if cfg.Quick {
		dyno = scenario.FaultLoad{Warmup: time.Second, WarmupCold: time.Second, Quiet: 2 * time.Second,
			After: time.Second}
		kafka, p.E.DiskNeed = dyno, 3*gib
	}
	kafka.Kafka = true
	p.E.Config = map[string]any{"fsync": true, "nodes": process.DefaultNodes, "rf": process.DefaultNodes, "acks": "all",
		"partitions": scenario.FaultPartitions, "rate": scenario.FaultRate, "record_bytes": scenario.FaultRecordBytes,
		"linger_ms": 0, "compression": "none", "client_retry_ms": lab.SteadyRetry.Milliseconds(),
		"quiet_s": dyno.Quiet.Seconds(), "warmup_s": dyno.Warmup.Seconds(),
		"warmup_kafka_s": kafka.WarmupCold.Seconds(), "repetitions_headline": cfg.Once(3), "repetitions": cfg.Once(3)}
	maps.Copy(p.E.Config, faultMeans)
	if cfg.Duration > 0 {
		p.E.Config["duration_s"] = cfg.Duration.Seconds()
	}
	// Each fault gets a new dyno cluster, because dyno starts quickly and remembers which nodes were slow.
	warmJVMs := kafka.Fixture("kafka")
	for _, f := range scenario.Faults {
		if cfg.Quick {
			f.Length = 4 * time.Second
		}
		f.Length = cmp.Or(cfg.Duration, f.Length)
		p.E.Config["title_"+f.Name] = f.Title
		if f.RequestTimeout > 0 {
			p.E.Config["request_timeout_"+f.Name+"_s"] = f.RequestTimeout.Seconds()
		}
		addFaultTargets(p, f, addFault(p, f, "dyno", dyno, nil))
		addFault(p, f, "kafka", kafka, warmJVMs)
	}
	for _, c := range p.E.Cells {
		if c.NeedsDyno {
			p.Always(c.Arm+": leaderships that moved before the fault", "quiet_moves", c.Arm, 0)
		}
	}
	return p.E
}

// addFault adds the configuration of one system under one fault, and returns its name.
func addFault(p *scenario.Plan, f scenario.Fault, system string, load scenario.FaultLoad, shared *lab.Fixture) string {
	return p.Add(lab.Cell{Arm: f.Name + "/" + system, Block: f.Name, Set: system, Repetitions: p.Cfg.Once(3),
		Params:  map[string]string{conclusion.ParamSystem: system, "verified": "all-read-back"},
		Fixture: shared, NeedsDyno: !load.Kafka, NeedsPeers: load.Kafka,
		Measure: func(ctx context.Context, b *lab.CellEnv) error { return load.Measure(ctx, b, f) }}).Arm
}

func addFaultTargets(p *scenario.Plan, f scenario.Fault, arm string) {
	switch {
	case f.CatchUp != nil:
		p.Usually(arm+": p99 vs. the quiet p99", "p99_of_quiet", arm, 2)
		// A node that never catches up disturbs nobody.
		p.Always(arm+": time to catch up", "recovery", arm, float64(scenario.RecoveryTimeout))
	case f.Probed && f.NeedsNetwork:
		p.Always(arm+": time until all partitions accept new clients", "new_clients", arm, float64(10*time.Second))
	case f.Leaders == scenario.VictimFollows:
		p.Usually(arm+": p99 vs. the quiet p99", "p99_of_quiet", arm, 1.2)
		p.Usually(arm+": p99 of the first second vs. the quiet p99", "first_of_quiet", arm, 1.2)
	case !f.Probed:
		p.Usually(arm+": p99 after 30 s vs. the quiet p99", "late_of_quiet", arm, scenario.AdaptedRatio)
	}
}

// prepareFaults gives the brokers disks and links with limits, and leaves out what this machine cannot run.
func prepareFaults(e *lab.Experiment, opt *lab.Options, cfg lab.ExperimentConfig) error {
	if !cfg.Quick && cfg.Duration != 0 && cfg.Duration < faultDurationMin {
		return fmt.Errorf("%w: --duration %v: the targets need faults of at least %v; add --quick for a first look",
			process.ErrUsage, cfg.Duration, faultDurationMin)
	}
	if err := opt.CheckDisk(); err != nil {
		return err
	}
	limits := cmp.Or(opt.Disk, limiteddisk.Cloud)
	noDisks := limits.Check()
	noNetwork := limitednet.Check()
	var noKafka error
	if noDisks == nil {
		opt.Disk, e.Config["disk_slow"] = limits, scenario.SlowDisk(limits).String()
	}
	if noNetwork == nil {
		e.Config["link"], e.Config["link_slow"] = scenario.QuietLink.String(), scenario.SlowLink.String()
	}
	if os.Getenv("KAFKA_HOME") == "" {
		noKafka = errors.New("KAFKA_HOME does not name an Apache Kafka")
	}
	return leaveOutFaults(e, cfg, noKafka, noDisks, noNetwork)
}

// leaveOutFaults leaves out the configurations that need something whose error is not nil.
func leaveOutFaults(e *lab.Experiment, cfg lab.ExperimentConfig, noKafka, noDisks, noNetwork error) error {
	faultOf := func(c lab.Cell) scenario.Fault {
		i := slices.IndexFunc(scenario.Faults, func(f scenario.Fault) bool { return f.Name == c.Block })
		return scenario.Faults[i]
	}
	for _, lack := range []struct {
		why   error
		needs func(lab.Cell) bool
	}{
		{noKafka, func(c lab.Cell) bool { return c.NeedsPeers }},
		{noDisks, func(c lab.Cell) bool { return faultOf(c).NeedsDisks }},
		{noNetwork, func(c lab.Cell) bool { return faultOf(c).NeedsNetwork }},
	} {
		if lack.why == nil {
			continue
		}
		if err := e.LeaveOut(cfg, lack.why, lack.needs); err != nil {
			return err
		}
	}
	return nil
}
