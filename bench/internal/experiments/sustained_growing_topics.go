package experiments

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/scenario"
)

// This file adds the scenarios of the sustained experiment whose topics grow. Without retention, they can use Kafka's
// default segment size with any number of partitions.

// javaDefaults has the defaults of the Java producer of Kafka 4: buffer.memory, linger.ms and batch.size.
var javaDefaults = scenario.Client{Producers: 1, Buffered: 32 * conclusion.Mib / conclusion.Kib,
	Linger: 5 * time.Millisecond, BatchBytes: 16 * conclusion.Kib}

// everydayRow is a scenario. Scenarios with the same nodes and memory share a cluster.
type everydayRow struct {
	name, title       string
	set               string // default "everyday"
	load              scenario.EverydayLoad
	nodes, partitions int // default 3 and 12
	keyed             bool
	memoryBytes       int64 // if set, only dyno is measured
	client            scenario.Client
	kafkaClient       scenario.Client // default client
	rate              float64
	consumers         int
	targets           []everydayTarget
	diskBound         bool // the throughput target is also met at rawShare of the disk's rate on new space
}

// everydayTarget is a target for dyno. The fields least and most limit the ratio to Kafka, and bound limits the value.
type everydayTarget struct {
	name, measure      string
	least, most, bound float64
}

func faster(times float64) everydayTarget {
	return everydayTarget{name: "throughput vs. Kafka", measure: "throughput", least: times}
}

// A target without a limit requires a count of 0 in every repetition.
var (
	writtenOnce = everydayTarget{name: "bytes written per byte", measure: "write_amplification", bound: 1.15}
	noElections = everydayTarget{name: "elections", measure: "elections"}
	noDrops     = everydayTarget{name: "dropped messages", measure: "dropped_messages"}
	noReads     = everydayTarget{name: "disk reads by Raft workers", measure: "worker_reads"}
)

// everydayRows lists the scenarios in the order in which they run. The scenario growing is first, because dyno would
// reuse the WAL segments of an earlier scenario's deleted topic. The scenario sparse-partitions is last on its cluster,
// because its topic is slow to delete. The set "saturated" uses the client settings that won the trials of the
// scenarios in comparisons.
var everydayRows = []everydayRow{
	{name: "growing", title: "30 MB/s in batches of 16 KiB", load: scenario.Everyday.Paced,
		client: javaDefaults, rate: 29_300, targets: []everydayTarget{writtenOnce}},
	{name: "low-rate", title: "200 records/s", load: scenario.Everyday.Paced,
		client: scenario.Client{Producers: 1}, rate: 200,
		targets: []everydayTarget{{name: "brokers' CPU vs. Kafka", measure: "broker_cores", most: 0.7}}},
	{name: "cold-backlog", title: "a cold backlog beside 2,000 records/s", load: scenario.Everyday.ColdBacklog,
		client: scenario.Client{Producers: 1}, rate: 2000,
		targets: []everydayTarget{{name: "read rate vs. Kafka", measure: "drain_rate", least: 1},
			{name: "producer's p99 vs. Kafka", measure: "response_p99", most: 1}}},
	// Reading the backlog once costs more than its payload, because the disk reads whole pages.
	{name: "four-consumers", title: "four consumers of one backlog", load: scenario.Everyday.FanOut, consumers: 4,
		targets: []everydayTarget{faster(1.1), {name: "disk reads per byte", measure: "backlog_reads", bound: 1.25}}},
	{name: "end-to-end", title: "10 keyed producers and 2 consumers at 5,000 records/s", load: scenario.Everyday.Paced,
		partitions: 100, keyed: true, client: scenario.Client{Producers: 10, Linger: javaDefaults.Linger},
		rate: 5000, consumers: 2},
	{name: "default-producer", title: "Kafka's producer benchmark", load: scenario.Everyday.KafkaTool,
		client: javaDefaults, targets: []everydayTarget{faster(2.5), writtenOnce, noElections, noDrops, noReads}},
	{name: "large-batches", title: "large batches on 8 growing partitions", load: scenario.Everyday.Saturated,
		set: "saturated", partitions: 8, client: clients[1], kafkaClient: clients[2], diskBound: true,
		targets: []everydayTarget{faster(1.5), writtenOnce, noElections, noDrops, noReads}},
	{name: "fifty-producers", title: "50 keyed producers on 288 growing partitions", load: scenario.Everyday.Saturated,
		set: "saturated", partitions: 288, keyed: true, client: fiftyClients[1], kafkaClient: fiftyClients[2],
		targets: []everydayTarget{faster(2), noElections, noDrops, noReads}},
	{name: "sparse-partitions", title: "200 records/s on 2,000 partitions", load: scenario.Everyday.Paced,
		partitions: 2000, keyed: true, client: scenario.Client{Producers: 1}, rate: 200, consumers: 2},
	{name: "thousand-partitions", title: "1 node, 1,000 growing keyed partitions", load: scenario.Everyday.Saturated,
		set: "saturated", nodes: 1, partitions: scenario.ManyPartitions, keyed: true, client: clients[1],
		targets: []everydayTarget{faster(1.5)}},
	{name: "low-memory", title: "50 keyed producers on nodes with 512 MiB", load: scenario.Everyday.Saturated,
		partitions: 288, keyed: true, memoryBytes: gib / 2, client: fiftyClients[1],
		targets: []everydayTarget{noElections, noDrops, noReads}},
}

var everydayOwn = []ownQuantity{
	{"e2e_p99", "ns", "lower", "end-to-end p99 ms", 1e-6, "%.1f"},
	{"broker_cores", "cores", "lower", "cores", 1, "%.2f"},
	{"backlog_reads", "B/payload-B", "lower", "backlog reads", 1, "%.2f"},
	{"disk_growth_rate", "MB/s", "", "new space MB/s", 1, "%.0f"},
	{"disk_growth_rate_after", "MB/s", "", "", 0, ""},
	{"payload_of_growth", "x", "higher", "payload/new space", 1, "%.2f"},
	{"elections", "elections", "lower", "elections", 1, "%.0f"},
	{"dropped_messages", "messages", "lower", "dropped", 1, "%.0f"},
	{"worker_reads", "reads", "lower", "worker reads", 1, "%.0f"},
	{"rejected_appends", "appends", "lower", "rejected", 1, "%.0f"},
}

var everydayMeans = map[string]any{
	"set_is": "rows with this parameter keep every record, run three times by default, use the default interval of " +
		"retention checks, and are measured after a warm-up and past dyno's WAL budget; " +
		"throughput of four-consumers is the records/s that all consumers read after their first pass",
	"broker_cores_is":  "CPU seconds per second of all brokers; broker_rss is also the sum over all brokers",
	"backlog_reads_is": "bytes that the disk read during a cold pass and a second pass, for each byte of the backlog",
	"disk_growth_rate_is": "the synced write rate into newly allocated space, with one writer for each node; " +
		"the mean of the rates before and after the load",
	"payload_of_growth_is": "the payload of all replicas, which share one disk, divided by disk_growth_rate",
	"elections_is": "counted during the load and its warm-up, as are dropped_messages, worker_reads and " +
		"rejected_appends",
}

// everyday adds everydayRows and their targets.
func (p *sustainedPlan) everyday() {
	shared := []string{"response_p50", "response_p99", "broker_rss"}
	p.E.Units, p.E.Columns = withOwn(append(p.E.Units, conclusion.UnitsOf(shared...)...),
		append(p.E.Columns, conclusion.ColumnsOf(shared...)...), everydayOwn)
	maps.Copy(p.E.Config, everydayMeans)
	fixtures := map[scenario.Setup]*lab.Fixture{}
	for _, row := range everydayRows {
		p.E.Config["title_"+row.name] = row.title
		p.addEveryday(row, "dyno", fixtures)
		if row.memoryBytes == 0 {
			row.client = cmp.Or(row.kafkaClient, row.client)
			p.addEveryday(row, "kafka", fixtures)
		}
		dyno, kafka := row.name+"/dyno", row.name+"/kafka"
		for _, t := range row.targets {
			switch name := row.title + ", " + t.name; {
			case t.least > 0:
				p.AtLeast(name, t.measure, dyno, kafka, t.least)
				if row.diskBound {
					p.E.Alternatives[name] = conclusion.Goal{Name: "payload vs. the disk's rate on new space",
						Measure: "payload_of_growth", Arm: dyno, Against: dyno, AtLeast: rawShare}
				}
			case t.most > 0:
				p.AtMost(name, t.measure, dyno, kafka, t.most)
			case t.bound > 0:
				p.Usually(name, t.measure, dyno, t.bound)
			default:
				p.Always(name, t.measure, dyno, 0)
			}
		}
	}
}

// addEveryday adds the configuration of one system to a scenario.
func (p *sustainedPlan) addEveryday(row everydayRow, system string, fixtures map[scenario.Setup]*lab.Fixture) {
	base := p.everydayLoad(everydayRow{nodes: row.nodes, memoryBytes: row.memoryBytes, client: javaDefaults}, system)
	if row.set == systemBase { // These scenarios read no backlog.
		base.BacklogBytes /= 100
	}
	if fixtures[base.Setup] == nil {
		fixtures[base.Setup] = base.Fixture(fmt.Sprintf("%d-node %s cluster", base.Nodes, system))
	}
	e := p.everydayLoad(row, system)
	c := p.add(row.name, system, e.Sustained, 0, e.Measure(row.load))
	c.Fixture = fixtures[base.Setup]
	c.Set = cmp.Or(row.set, "everyday")
	c.Repetitions = p.Cfg.Once(3)
	c.Params["set"], c.Params["retention-bytes"] = c.Set, "-1"
	var grown int64
	length := e.Warmup + e.Duration
	if e.Rate > 0 {
		c.Params["rate"] = strconv.FormatFloat(e.Rate, 'f', -1, 64)
		grown = int64(e.Rate*length.Seconds()) * int64(e.Nodes*e.RecordBytes)
	} else if e.Consumers == 0 {
		grown = min(scenario.GrownBytesMax, lab.DiskNeed(length))
	}
	c.DiskNeed = grown + int64(e.Nodes)*(e.BacklogBytes+3*e.BudgetBytes) + gib
}

// everydayLoad returns the load of a scenario. The WAL budget is the smallest that gets WAL segments of the default
// size.
func (p *sustainedPlan) everydayLoad(row everydayRow, system string) scenario.Everyday {
	setup := scenario.Setup{Kafka: system == "kafka", Nodes: cmp.Or(row.nodes, 3), Keyed: row.keyed, Growing: true,
		Partitions: cmp.Or(row.partitions, 12), RecordBytes: conclusion.Kib, BudgetBytes: gib / 2, SegmentBytes: gib,
		MemoryBytes: row.memoryBytes}
	if system == systemBase {
		setup.Binary = p.Cfg.BaseDyno
	}
	e := scenario.Everyday{Sustained: p.load(setup, time.Minute, row.client), Rate: row.rate, Consumers: row.consumers,
		BacklogBytes: p.scaled(1.5 * gb)}
	e.Warmup = max(e.WarmupDyno, e.Duration/6)
	if p.Cfg.Quick {
		e.Duration = cmp.Or(p.Cfg.Duration, lab.WindowMin)
	} else {
		e.WarmupKafka = time.Duration(e.Nodes) * 80 * time.Second // the JVMs compile on the same cores
	}
	return e
}
