package experiments

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
)

var sustained = definition{
	purpose: "the steady state, with WAL reclaim and retention active, vs. Apache Kafka",
	question: "What throughput does dyno sustain once its WAL exceeds the budget and retention deletes records, " +
		"compared with Apache Kafka at the same retention? What do stored records cost in latency, disk space and " +
		"restart time?",
	expectation: "dyno writes each byte of a large batch once, so the last minute is as fast as the first seconds, " +
		"and the disk transfers at most 1.15 bytes per payload byte and replica. dyno sustains 1.5x to 2.5x the " +
		"throughput of Kafka, unless the disk is the limit. It serves old records about as fast as Kafka, and needs " +
		"less CPU at low rates. Reclaim and retention barely raise the producers' p99. A long-lived topic does not " +
		"pin the disk space of other topics.",
	build: buildSustained,
}

const (
	gib = 1 << 30
	gb  = 1_000_000_000

	defaultBudget = 4 * gib // dyno's default WAL budget
	// rawShare is a fraction of the disk's raw write rate. If dyno's payload rate reaches this fraction, the throughput
	// target of a scenario with large batches is met regardless of Kafka's rate.
	rawShare = 0.9

	longRow, shortRow = 10 * time.Minute, 3 * time.Minute
)

// usualClient holds the producer settings that `dyno load --saturate` uses by default for records of 1 KiB.
var usualClient = scenario.Client{Producers: 2, Buffered: 4096}

// clients lists the producer settings that are tried on each system. Larger buffers and a linger time produce larger
// batches, which help Kafka more than dyno. The settings that suit Kafka are tried last, when its JVM has had the most
// time to warm up.
var clients = []scenario.Client{
	usualClient,
	{Producers: 1, Buffered: 65_536, Linger: 50 * time.Millisecond},
	{Producers: 1, Buffered: 20_000, Linger: 10 * time.Millisecond},
	{Producers: 1, Buffered: 20_000, RoundRobin: true},
}

// fiftyClients lists the producer settings for the comparison that always uses 50 producers.
var fiftyClients = []scenario.Client{
	{Producers: 50, Buffered: 1024},
	{Producers: 50, Buffered: 4096},
	{Producers: 50, Buffered: 4096, Linger: 100 * time.Millisecond},
}

// comparison is one scenario. It saturates dyno and Kafka with the same topic settings.
type comparison struct {
	name, title string
	setup       scenario.Setup
	duration    time.Duration
	clients     []scenario.Client
	times       float64 // required throughput of dyno, as a multiple of Kafka's
}

// eightPartitions returns a setup with eight partitions and dyno's default WAL budget. With this setup, three nodes
// store at most 42 GB of records.
func eightPartitions(nodes int) scenario.Setup {
	return scenario.Setup{Nodes: nodes, Partitions: process.DefaultPartitions, RecordBytes: conclusion.Kib,
		BudgetBytes: defaultBudget, SegmentBytes: 128 * conclusion.Mib}
}

// The comparisons with short runs have smaller WAL budgets, so that both systems reach their retention limit about
// halfway through the run. Their log segments are kept as large as possible, because Kafka syncs each segment that it
// closes.
var comparisons = []comparison{
	{"three-nodes", "3 nodes, 8 partitions", eightPartitions(3), longRow, clients, 3},
	{"one-node", "1 node, 8 partitions", eightPartitions(1), longRow, clients, 1.5},
	{"partitions", "1 node, 1,000 keyed partitions", scenario.Setup{Nodes: 1, Partitions: scenario.ManyPartitions,
		RecordBytes: conclusion.Kib, Keyed: true, BudgetBytes: gib, SegmentBytes: 4 * conclusion.Mib},
		shortRow, clients, 1.5},
	{"producers", "3 nodes, 50 producers with keys on 288 partitions", scenario.Setup{Nodes: 3, Partitions: 288,
		RecordBytes: conclusion.Kib, Keyed: true, BudgetBytes: gib / 2, SegmentBytes: 4 * conclusion.Mib},
		shortRow, fiftyClients, 2},
	{"small-records", "3 nodes, 8 partitions, records of 100 bytes", scenario.Setup{Nodes: 3,
		Partitions: process.DefaultPartitions, RecordBytes: 100, BudgetBytes: gib, SegmentBytes: 64 * conclusion.Mib},
		shortRow, clients, 2},
}

// sustainedPlan builds the sustained experiment. Configurations that are compared with each other form a scenario,
// which is one row of the result table. They share a name prefix and run consecutively.
type sustainedPlan struct{ scenario.Plan }

// newSustainedPlan returns a plan without scenarios.
func newSustainedPlan(cfg lab.ExperimentConfig) *sustainedPlan {
	p := &sustainedPlan{scenario.Plan{Cfg: cfg, E: lab.Experiment{Long: true, Peers: []string{"kafka"},
		Alternatives: map[string]conclusion.Goal{}, Derive: describeLoads}}}
	p.E.Units, p.E.Columns = sustainedQuantities()
	reps := cfg.Once(1)
	p.E.Config = map[string]any{"fsync": true, "acks": "all", "compression": "none", "batch_bytes_max": 1_000_000,
		"retention_check_s": lab.RetentionEvery.Seconds(), "retained_budgets": lab.RetainedBudgets,
		"repetitions_headline": reps, "repetitions": reps}
	maps.Copy(p.E.Config, sustainedMeans)
	if cfg.Duration > 0 {
		p.E.Config["duration_s"] = cfg.Duration.Seconds()
	}
	return p
}

func buildSustained(cfg lab.ExperimentConfig) lab.Experiment {
	p := newSustainedPlan(cfg)
	p.E.Answer = restartFactors
	for _, c := range comparisons {
		p.compare(c)
	}
	p.latency()
	p.backlog()
	p.mixedRetention()
	p.restart()
	p.everyday()
	if cfg.BaseDyno != "" {
		p.againstBase()
	}
	return p.E
}

// load returns the workload for one scenario. It applies the user's --duration, and scales the workload down for a
// quick run. The argument duration is 0 if the workload ends as soon as its measurements are complete.
func (p *sustainedPlan) load(setup scenario.Setup, duration time.Duration, list ...scenario.Client) scenario.Sustained {
	s := scenario.Sustained{Setup: setup, Clients: list, Timing: scenario.Timing{Duration: duration,
		Settle: 10 * time.Second, SteadyMin: 30 * time.Second, First: 10 * time.Second, Last: time.Minute,
		WarmupDyno: 3 * time.Second, WarmupKafka: 30 * time.Second, Trial: 4 * time.Second, KafkaRounds: 3,
		FixedRate: 30 * time.Second, RawBytes: gib}}
	if p.Cfg.Quick {
		s.Partitions = min(s.Partitions, 16)
		s.BudgetBytes = 16 * conclusion.Mib
		s.SegmentBytes = 2 * conclusion.Mib
		s.Clients = list[max(0, len(list)-2):]
		s.Timing = scenario.Timing{Duration: 5 * time.Second, SteadyMin: 2 * time.Second, First: time.Second,
			Last: 2 * time.Second, WarmupDyno: 200 * time.Millisecond, WarmupKafka: time.Second,
			Trial: 400 * time.Millisecond, KafkaRounds: 1, FixedRate: time.Second, RawBytes: 32 * conclusion.Mib}
	}
	switch {
	case duration == 0:
		s.Duration = 0
	case p.Cfg.Duration > 0:
		s.Duration = p.Cfg.Duration
	}
	return s
}

// scaled returns the given size or rate unchanged in a full run, and divided by 100 in a quick run.
func (p *sustainedPlan) scaled(full int64) int64 {
	if p.Cfg.Quick {
		return full / 100
	}
	return full
}

// add adds a configuration to a scenario. storedBytes is the disk space that the configuration needs in addition to its
// retention-limited topic.
func (p *sustainedPlan) add(row, name string, s scenario.Sustained, storedBytes int64,
	measure func(context.Context, *lab.CellEnv) error) *lab.Cell {
	// A node needs room for the retained records and for one extra segment file per partition. It also needs room for
	// WAL segments that hold only records that have expired or were copied to partition files.
	node := int64(s.Partitions)*(s.RetentionBytes()+s.SegmentBytes) + s.BudgetBytes/2
	params := map[string]string{conclusion.ParamSystem: "dyno", "nodes": strconv.Itoa(s.Nodes),
		"rf": strconv.Itoa(s.Nodes), "partitions": strconv.Itoa(s.Partitions), "size": strconv.Itoa(s.RecordBytes),
		"keyed": strconv.FormatBool(s.Keyed), "segment-bytes": strconv.FormatInt(s.SegmentBytes, 10),
		"retention-bytes": strconv.FormatInt(s.RetentionBytes(), 10), paramBudget: strconv.FormatInt(s.BudgetBytes, 10)}
	if s.Duration > 0 {
		params["duration"] = s.Duration.String()
	}
	if s.CommitEvery > 0 {
		params["commit-every"] = s.CommitEvery.String()
	}
	if s.Compacted {
		params["cleanup-policy"], params["retention-bytes"] = "compact", "-1"
	}
	if s.Keys > 0 {
		params["keys"] = strconv.Itoa(s.Keys)
	}
	if s.Secure {
		params["protocol"], params["acls"] = "SASL_SSL", strconv.Itoa(scenario.ACLs)
	}
	if s.Binary != "" {
		params[conclusion.ParamSystem] = systemBase
	}
	if s.Kafka {
		params[conclusion.ParamSystem], params["flush"] = "kafka", "default"
		delete(params, paramBudget)
	}
	return p.Add(lab.Cell{Arm: row + "/" + name, Block: row, Params: params, Repetitions: p.Cfg.Once(1),
		Measure: measure, NeedsDyno: !s.Kafka, NeedsPeers: s.Kafka, DiskNeed: int64(s.Nodes)*node + storedBytes + gib})
}

const paramBudget = "wal-budget-bytes"

// atLeast adds a performance target that sets a lower bound on a metric that is itself a ratio.
func (p *sustainedPlan) atLeast(name, measure, configuration string, least float64) {
	p.AtLeast(name, measure, configuration, configuration, least)
}

func (p *sustainedPlan) compare(c comparison) {
	s := p.load(c.setup, c.duration, c.clients...)
	dyno := p.add(c.name, "dyno", s, 0, s.Saturate).Arm
	s.Kafka = true
	kafka := p.add(c.name, "kafka", s, 0, s.Saturate).Arm
	p.E.Config["title_"+c.name] = c.title
	name := c.title + ", throughput vs. Kafka"
	p.AtLeast(name, "throughput", dyno, kafka, c.times)
	if !c.setup.Keyed {
		p.orDiskBound(name, dyno)
	}
	if c.duration == longRow {
		p.atLeast(c.title+", last minute vs. the first 10 s", "last_of_first", dyno, 0.9)
		p.Usually(c.title+", disk traffic in the steady state", conclusion.ValueDiskTraffic, dyno, 1.15)
		p.Usually(c.title+", bytes written while the data grows", "growing_written", dyno, 1.15)
	}
}

// orDiskBound lets a throughput target count as met if the disk limits the given configuration.
func (p *sustainedPlan) orDiskBound(target, dyno string) {
	p.E.Alternatives[target] = conclusion.Goal{Name: "payload vs. the disk's raw rate", Measure: "payload_of_raw",
		Arm: dyno, Against: dyno, AtLeast: rawShare}
}

func (p *sustainedPlan) latency() {
	s := p.load(eightPartitions(3), 0, usualClient)
	dyno := p.add("latency", "dyno", s, 0, s.Latency).Arm
	p.E.Config["title_latency"] = "3 nodes, 8 partitions, until the sustained rate is known"
	p.Usually("p99 at half of the sustained rate, after reclaim and retention begin vs. before",
		"p99_of_before", dyno, 1.2)
}

func (p *sustainedPlan) backlog() {
	s, bytes := p.load(eightPartitions(1), 0, usualClient), p.scaled(10*gb)
	c := p.add("backlog", "dyno", s, bytes, func(ctx context.Context, b *lab.CellEnv) error {
		return s.Backlog(ctx, b, bytes)
	})
	c.Params["backlog-bytes"] = strconv.FormatInt(bytes, 10)
	p.E.Config["title_backlog"] = "1 node, 8 partitions, beside a backlog, until the sustained rate is known"
}

// longLived lists the topics that keep every record in the mixed-retention measurement. The topic kept-large has large
// batches, which can stay in the WAL's segments. The topic kept-small has batches of about one record, which must be
// copied out of the WAL.
var longLived = []scenario.LongLived{
	{Topic: "kept-large", Rate: 20_000, Client: scenario.Client{Producers: 1, Linger: 50 * time.Millisecond}},
	{Topic: "kept-small", Rate: 1_000, Client: scenario.Client{Producers: 1, RoundRobin: true}},
}

func (p *sustainedPlan) mixedRetention() {
	s, rate := p.load(eightPartitions(1), shortRow, usualClient), 0.0
	others := slices.Clone(longLived)
	for i := range others {
		others[i].Rate = float64(p.scaled(int64(others[i].Rate)))
		rate += others[i].Rate
	}
	kept := int64(rate*s.Duration.Seconds()) * int64(s.RecordBytes)
	c := p.add("mixed-retention", "dyno", s, 2*kept, func(ctx context.Context, b *lab.CellEnv) error {
		return s.MixedRetention(ctx, b, others)
	})
	c.Params["long-lived-rate"] = strconv.FormatFloat(rate, 'f', -1, 64)
	p.E.Config["title_mixed-retention"] = "1 node, 8 partitions, alongside topics that keep every record"
	p.Usually("mixed retention, disk use above the WAL budget vs. the live data", "use_of_live", c.Arm, 1.25)
}

const restartSmall, restartLarge = "restart/4GB", "restart/40GB"

func (p *sustainedPlan) restart() {
	s := p.load(eightPartitions(1), 0, usualClient)
	for _, size := range []int64{4, 40} {
		bytes := p.scaled(size * gb)
		c := p.add("restart", fmt.Sprintf("%dGB", size), s, 0, func(ctx context.Context, b *lab.CellEnv) error {
			return s.Restart(ctx, b, bytes)
		})
		c.Params["stored-bytes"], c.Params["retention-bytes"] = strconv.FormatInt(bytes, 10), "-1"
		c.DiskNeed = bytes + 2*s.BudgetBytes + gib
	}
}

// restartFactors returns the factors by which restart time and heap grow when the brokers store ten times as much data.
func restartFactors(run *record.Run) (_ string, factors []record.Factor) {
	for _, f := range [][2]string{{"restart", "restart time"}, {"heap", "heap after the restart"}} {
		if factor, ok := conclusion.Factor(run, f[1]+", 40 GB vs. 4 GB", f[0], restartLarge, restartSmall, 0); ok {
			factors = append(factors, factor)
		}
	}
	return "", factors
}

// describeLoads adds notes for each configuration. The notes state the client settings, which period of the load was
// measured, and the WAL budget if that budget was scaled down.
func describeLoads(run *record.Run) {
	for _, arm := range run.Arms {
		var parts []string
		if budget, err := strconv.ParseInt(arm.Params[paramBudget], 10, 64); err == nil && budget < defaultBudget {
			parts = append(parts, fmt.Sprintf("WAL budget scaled down from %s to %s, and any retention limit with it",
				conclusion.ByteWord(defaultBudget), conclusion.ByteWord(budget)))
		}
		if size, err := strconv.ParseInt(arm.Params["segment-bytes"], 10, 64); err == nil &&
			arm.Params[conclusion.ParamSystem] == "kafka" {
			parts = append(parts, "Kafka syncs each segment that it closes, here every "+conclusion.ByteWord(size))
		}
		for _, key := range slices.Sorted(maps.Keys(arm.Observed)) {
			parts = append(parts, key+": "+arm.Observed[key])
		}
		for _, part := range parts {
			run.Notes = append(run.Notes, arm.Name+": "+part)
		}
	}
}
