package scoreboard

// part is one run of `dyno experiment`. Its result supplies some figures of the scoreboard.
type part struct {
	name       string
	experiment string
	only       string
	flags      []string
	fullFlags  []string // flags that a quick run omits
	minutes    int      // the approximate duration on two cores
	setting    string   // what a reader must know about the run
}

// parts take at most minutesMax together.
var parts = []part{
	{name: "everyday", experiment: "sustained", minutes: 38,
		only:      "default-producer,end-to-end,cold-backlog,four-consumers,low-rate",
		fullFlags: []string{"--duration", "30s"},
		setting: "Three brokers on a fast disk, without retention. Each run lasts 30 s, and starts once dyno's WAL " +
			"of 512 MiB is full. On a slower CPU and an earlier commit, dyno had 1.9 times Kafka's rate in " +
			"Kafka's producer benchmark."},
	{name: "retention", experiment: "sustained", only: "producers,restart/4GB", minutes: 10,
		setting: "Three brokers with retention and segments of 4 MiB, each of which Kafka syncs when it is full. " +
			"On earlier commits, this load had 0.99 times Kafka's rate, and other loads with retention had " +
			"1.1 to 1.55."},
	{name: "floor", experiment: "floor", only: "light,half,full", minutes: 8,
		fullFlags: []string{"--repetitions", "6"},
		setting:   "The floor is the simplest program that syncs three copies of each batch."},
	{name: "disk", experiment: "disk", flags: []string{"--disk", "20MB/s,3000iops,queue"}, minutes: 7,
		only: "ingest-1/dyno-75,ingest-1/kafka-75,cold-1/dyno-unsorted-1-in-10,cold-1/kafka-1-in-10",
		setting: "One broker on an emulated disk that queues its operations, with 20 MB/s. On a throttled disk, " +
			"Kafka had the lower p99 on an earlier commit."},
	{name: "faults", experiment: "faults", only: "kill,freeze", minutes: 14,
		setting: "Three brokers on emulated cloud disks. Kafka's outage is mostly its default session timeout."},
	{name: "age", experiment: "age", fullFlags: []string{"--duration", "10m"}, minutes: 23,
		setting: "Ten minutes of mixed load with restarts. dyno's nodes have 512 MiB, and Kafka's a heap of 1 GiB."},
}

const (
	minutesMax = 120
	figuresMax = 20
)

const (
	rateMeasure    = "throughput"
	writtenMeasure = "write_amplification" // bytes written per byte and replica
	busyMeasure    = "cpu_busy"            // the busy share of all cores
)

// rival is the system that a figure compares dyno with.
type rival string

const (
	kafka rival = "Kafka"
	floor rival = "the floor"
)

// figure is one row of the scoreboard. Its target is the one that the experiment stored with its result, so a later
// change of the experiment cannot change the verdict.
type figure struct {
	area     string
	title    string
	part     string
	measure  string
	dyno     string // the configuration of dyno
	other    string // the configuration of the rival; empty if only dyno is measured
	rival    rival
	headline bool // the README shows the figure too
}

// besideKafka returns a figure of a scenario whose configurations are named after their systems.
func besideKafka(area, title, part, scenario, measure string) figure {
	return figure{area: area, title: title, part: part, measure: measure, dyno: scenario + "/dyno",
		other: scenario + "/kafka", rival: kafka}
}

func besideFloor(area, title, scenario, measure string) figure {
	return figure{area: area, title: title, part: "floor", measure: measure, dyno: scenario + "/dyno",
		other: scenario + "/floor", rival: floor}
}

func onSlowDisk(title, measure, dyno, other string) figure {
	return figure{area: "limited disk", title: title, part: "disk", measure: measure, dyno: dyno, other: other,
		rival: kafka}
}

func headline(f figure) figure {
	f.headline = true
	return f
}

// figures include the loads with which dyno does worst. The README's first sentence quotes the first figure.
var figures = []figure{
	headline(besideKafka("produce", "Kafka's producer benchmark, 1 KiB: rate", "everyday", "default-producer",
		rateMeasure)),
	besideKafka("produce", "Kafka's producer benchmark: memory of the brokers", "everyday", "default-producer",
		"broker_rss"),
	headline(besideKafka("produce", "50 keyed producers, with retention: rate", "retention", "producers",
		rateMeasure)),
	besideFloor("produce", "saturation: rate", "full", rateMeasure),
	besideFloor("produce", "half of dyno's saturation rate: p99", "half", "response_p99"),
	besideKafka("produce", "5,000 keyed records/s: end-to-end p99", "everyday", "end-to-end", "e2e_p99"),

	besideKafka("consume", "a backlog from the disk: rate", "everyday", "cold-backlog", "drain_rate"),
	headline(besideKafka("consume", "four consumers of a cached backlog: rate", "everyday", "four-consumers",
		rateMeasure)),

	headline(besideKafka("light load", "200 records/s: p99", "everyday", "low-rate", "response_p99")),
	besideKafka("light load", "200 records/s: CPU of the brokers", "everyday", "low-rate", "broker_cores"),
	headline(besideKafka("light load", "200 records/s: bytes written per byte and replica", "everyday", "low-rate",
		writtenMeasure)),
	besideFloor("light load", "500 records/s: CPU time per record", "light", "broker_cpu"),

	headline(onSlowDisk("15 MB/s on a disk of 20 MB/s: p99", "response_p99", "ingest-1/dyno-75",
		"ingest-1/kafka-75")),
	headline(onSlowDisk("15 MB/s on a disk of 20 MB/s: p50", "response_p50", "ingest-1/dyno-75",
		"ingest-1/kafka-75")),
	headline(onSlowDisk("a cold read of 10 of 100 partitions, right after the write: rate", "drain_rate",
		"cold-1/dyno-unsorted-1-in-10", "cold-1/kafka-1-in-10")),

	headline(besideKafka("faults", "a leader is killed: outage", "faults", "kill", "outage")),
	besideKafka("faults", "a frozen broker resumes: time until it is in sync", "faults", "freeze", "recovery"),

	besideKafka("restart", "a killed broker restarts: time until it is in sync", "faults", "kill", "recovery"),
	{area: "restart", title: "a lone broker restarts with 4 GB, uncached: time until it serves", part: "retention",
		measure: "restart", dyno: "restart/4GB"},

	besideKafka("age", "mixed load: memory in the last third, divided by the middle third", "age", "mixed",
		"largest_rss_growth"),
}
