package experiments

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/limiteddisk"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var disk = definition{
	purpose: "latency, disk traffic and cold reads on disks with limits; needs root",
	question: "If each broker has a disk with a bandwidth limit, how much of that bandwidth can producers of small " +
		"batches use at a low p99? Does background work disturb the producers, and does it get the spare bandwidth?",
	expectation: "The p99 stays within 100 ms up to 0.8 of the bandwidth, and a disk moves at most 1.25 bytes per " +
		"produced byte at 3/4. Background work at most doubles the p99, and gets 0.7 of the spare bandwidth. A cold " +
		"read gets 0.85 of the bandwidth from sorted data, and 0.7 from all partitions of unsorted data. A cold read " +
		"of few partitions of unsorted data is slow. A commit costs at most 1.1 writes.",
	build:   buildDisk,
	prepare: prepareDisk,
}

// defaultDisk is slow enough that the disk, and not the CPU, limits a small machine.
var defaultDisk = limiteddisk.Limits{BytesPerSecond: 20e6, IOPS: 3000}

const (
	// smallCache shrinks the cache of the newest entries, so that a short backlog comes from the disk.
	smallCache = "wal: {tail_bytes: 16777216}\n"
	// earlySorting replaces smallCache. By default, a run would end before its segments are old enough to be sorted.
	earlySorting = "wal: {tail_bytes: 16777216, sort_after: 1s}\n"
)

// diskMeans explains the values of the disk experiment.
var diskMeans = map[string]any{
	"offered_is": "records per second whose values take the share of one disk's bandwidth that the name gives in " +
		"percent; the loads of a system run in ascending order on one cluster",
	"disk_traffic_is": "bytes that the disks wrote and read during the window, including idle work and the scrub, " +
		"for each payload byte and replica; for Kafka, between a sync before the load and a sync after the load",
	"spare_is": "the bandwidth minus the bytes per second that a disk writes for the producers alone; on a " +
		"throttled disk, reads have the whole bandwidth",
	"work_of_spare_is": "the bytes per second that the consumer got or the scrub verified on one node, or that " +
		"the new replicas received, divided by the spare bandwidth",
	"traffic_of_spare_is": "the bytes per second that the busiest disk moved for anything but the producers, " +
		"divided by the spare bandwidth",
	"read_of_disk_is": "the payload per second that the busiest node served, divided by the bandwidth; a read " +
		"counts as taking at least the time that the limits give its disk operations",
	"writes_per_commit_is": "write operations of the busiest disk for each record; the records are 20 ms apart",
	"kafka_is":             "default settings, so it acknowledges without syncing",
}

var diskQuantities = []ownQuantity{
	{"write_amplification", "B/replica-B", "lower", "written", 1, "%.2f"},
	{"quiet_p99", "ns", "lower", "quiet p99 ms", 1e-6, "%.1f"},
	{"p99_of_quiet", "x", "lower", "p99/quiet", 1, "%.2f"},
	{"work_time", "ns", "", "work s", 1e-9, "%.1f"},
	{"work_rate", "MB/s", "higher", "work MB/s", 1, "%.1f"},
	{"work_of_spare", "x", "higher", "work/spare", 1, "%.2f"},
	{"traffic_of_spare", "x", "", "traffic/spare", 1, "%.2f"},
	{"unsorted", "B", "", "unsorted MB", 1e-6, "%.0f"},
	{"drain_rate", "MB/s", "higher", "read MB/s", 1, "%.1f"},
	{"read_of_disk", "x", "higher", "read/disk", 1, "%.2f"},
	{"drain_reads", "B/payload-B", "lower", "disk reads/byte", 1, "%.2f"},
	{"writes_per_commit", "x", "lower", "writes/commit", 1, "%.2f"},
	{"cpu_busy", "share", "", "CPU busy %", 100, "%.0f"},
	{"checked", "records", "", "", 0, ""},
}

// prepareDisk applies the default disk, and leaves out Kafka unless KAFKA_HOME is set or --only names Kafka.
func prepareDisk(e *lab.Experiment, opt *lab.Options, cfg lab.ExperimentConfig) error {
	if opt.Disk = cmp.Or(opt.Disk, defaultDisk); opt.Disk.BytesPerSecond == 0 {
		return fmt.Errorf("%w: --disk %v: the loads of experiment disk are shares of the bandwidth, so add a "+
			"bandwidth such as 20MB/s", process.ErrUsage, opt.Disk)
	}
	if os.Getenv("KAFKA_HOME") == "" {
		e.Cells = slices.DeleteFunc(e.Cells, func(c lab.Cell) bool {
			return c.NeedsPeers && !slices.Contains(cfg.Only, c.Arm)
		})
	}
	for i := range e.Cells { // A disk's image keeps the blocks that a broker has freed.
		c := &e.Cells[i]
		nodes, _ := strconv.ParseInt(c.Params["nodes"], 10, 64)
		budget, _ := strconv.ParseInt(c.Params[paramBudget], 10, 64)
		c.DiskNeed = gib + nodes*(budget+opt.Disk.BytesPerSecond*int64(5*diskWindow(cfg).Seconds()))
	}
	return opt.CheckDisk()
}

func diskWindow(cfg lab.ExperimentConfig) time.Duration {
	if cfg.Quick {
		return cmp.Or(cfg.Duration, 3*time.Second)
	}
	return cmp.Or(cfg.Duration, 20*time.Second)
}

// diskPlan builds the disk experiment. A block is named after its set and its number of nodes, as in "ingest-3".
type diskPlan struct{ scenario.Plan }

func buildDisk(cfg lab.ExperimentConfig) lab.Experiment {
	p := &diskPlan{scenario.Plan{Cfg: cfg, E: lab.Experiment{Long: true, Peers: []string{"kafka"}}}}
	shown := []string{"throughput", "response_p50", "response_p99", "errors", conclusion.ValueDiskTraffic}
	p.E.Units, p.E.Columns = withOwn(conclusion.UnitsOf(append(shown, "offered", "corrupted")...),
		conclusion.ColumnsOf(shown...), diskQuantities)
	d := scenario.LimitedDisk{Setup: scenario.Setup{Partitions: 100, RecordBytes: conclusion.Kib, Keyed: true,
		BudgetBytes: 64 * conclusion.Mib, WALSegmentBytes: 16 * conclusion.Mib, SegmentBytes: gib,
		Settings: smallCache},
		Warmup: 2 * time.Second, Window: diskWindow(cfg), Backlog: diskWindow(cfg) / 2, WarmupKafka: 10 * time.Second}
	if cfg.Quick {
		d.Partitions = 16
		d.BudgetBytes = 16 * conclusion.Mib
		d.WALSegmentBytes = 2 * conclusion.Mib
		d.Warmup, d.WarmupKafka = time.Second, 0
	}
	p.E.Config = map[string]any{"fsync": true, "acks": "all", "compression": "none", "linger_ms": 5, "producers": 1,
		"wal_segment_bytes": d.WALSegmentBytes, "settings": smallCache, "settings_with_sorting": earlySorting,
		"window_s": d.Window.Seconds(),
		"warmup_s": d.Warmup.Seconds(), "repetitions_headline": cfg.Once(3), "repetitions": cfg.Once(3)}
	maps.Copy(p.E.Config, diskMeans)
	if cfg.Duration > 0 {
		p.E.Config["duration_s"] = cfg.Duration.Seconds()
	}
	for _, d.Nodes = range []int{1, 3} {
		sorting := d
		sorting.Settings = earlySorting
		if !cfg.Quick || d.Nodes == 1 {
			p.ingest("ingest", sorting, 25, 50, 75, 80)
			p.cold(sorting)
			p.commits(d)
		}
		if !cfg.Quick || d.Nodes == 3 {
			p.beside(d)
		}
		// Each offload syncs the index of every partition. This budget causes twice the default's offloads, and a
		// window covers the time from one offload to the next.
		if !cfg.Quick {
			many := sorting
			many.Partitions = scenario.ManyPartitions
			many.BudgetBytes = 2 * gib
			many.Window = d.Window * 3 / 2
			p.ingest("partitions", many, 75)
		}
	}
	return p.E
}

// add adds a configuration of the system that d selects, and returns its name.
func (p *diskPlan) add(set, load string, d scenario.LimitedDisk, fixture *lab.Fixture,
	measure func(context.Context, *lab.CellEnv) error) string {
	block := fmt.Sprint(set, "-", d.Nodes)
	params := map[string]string{conclusion.ParamSystem: systemOf(d), "load": load, "nodes": strconv.Itoa(d.Nodes),
		"partitions": strconv.Itoa(d.Partitions), "size": strconv.Itoa(d.RecordBytes), "keyed": "true"}
	if !d.Kafka {
		params[paramBudget] = strconv.FormatInt(d.BudgetBytes, 10)
	}
	return p.Add(lab.Cell{Arm: block + "/" + systemOf(d) + "-" + load, Block: block, Set: set, Params: params,
		Repetitions: p.Cfg.Once(3), Fixture: fixture, Measure: measure, NeedsDyno: !d.Kafka, NeedsPeers: d.Kafka}).Arm
}

func systemOf(d scenario.LimitedDisk) string {
	if d.Kafka {
		return "kafka"
	}
	return "dyno"
}

// ingest adds loads at the given percentages of the bandwidth.
func (p *diskPlan) ingest(set string, d scenario.LimitedDisk, percentages ...int) {
	for _, d.Kafka = range []bool{false, true} {
		fixture := d.Fixture(fmt.Sprint(set, "-", d.Nodes, "/", systemOf(d)))
		for _, percent := range percentages {
			arm := p.add(set, strconv.Itoa(percent), d, fixture, d.Ingest(float64(percent)/100))
			if !d.Kafka && set == "ingest" {
				p.Usually(arm+": p99", "response_p99", arm, float64(100*time.Millisecond))
			}
			if !d.Kafka && percent == 75 {
				p.Usually(arm+": bytes written and read per byte", conclusion.ValueDiskTraffic, arm, 1.25)
			}
		}
	}
}

func (p *diskPlan) beside(d scenario.LimitedDisk) {
	add := func(d scenario.LimitedDisk, w scenario.Background) string {
		return p.add("beside", w.Name, d, nil, func(ctx context.Context, b *lab.CellEnv) error {
			return d.Beside(ctx, b, w)
		})
	}
	for _, w := range scenario.Backgrounds {
		if w.Nodes > d.Nodes {
			continue
		}
		arm := add(d, w)
		p.Usually(arm+": p99 vs. the quiet p99", "p99_of_quiet", arm, 2)
		switch name := arm + ": share of the spare bandwidth"; {
		case w.Metered:
			p.AtLeast(name, "work_of_spare", arm, arm, 0.7)
		case !w.Frees:
			p.AtLeast(name, "traffic_of_spare", arm, arm, 0.7)
		}
	}
	d.Kafka = true
	add(d, scenario.ColdConsumer)
}

// cold adds cold reads. The reads of unsorted data come first, before the brokers have had idle time.
func (p *diskPlan) cold(d scenario.LimitedDisk) {
	for _, d.Kafka = range []bool{false, true} {
		fixture := d.BacklogFixture(fmt.Sprint("cold-", d.Nodes, "/", systemOf(d)))
		layouts := []string{"unsorted-", "sorted-"}
		if d.Kafka {
			layouts = []string{""}
		}
		for _, layout := range layouts {
			for _, every := range []int{1, 10, 100} {
				part := fmt.Sprint("1-in-", every)
				if every == 1 {
					part = "all"
				}
				arm := p.add("cold", layout+part, d, fixture, d.ColdRead(every, layout == "sorted-"))
				if layout == "sorted-" {
					p.AtLeast(arm+": share of the bandwidth", "read_of_disk", arm, arm, 0.85)
				} else if layout == "unsorted-" && every == 1 {
					p.AtLeast(arm+": share of the bandwidth", "read_of_disk", arm, arm, 0.7)
				}
			}
		}
	}
}

func (p *diskPlan) commits(d scenario.LimitedDisk) {
	arm := p.add("commits", "50-per-s", d, nil, func(ctx context.Context, b *lab.CellEnv) error {
		return d.Commits(ctx, b, 50)
	})
	p.Usually(arm+": device writes per commit and node", "writes_per_commit", arm, 1.1)
}
