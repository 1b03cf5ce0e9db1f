package scenario

import (
	"fmt"
	"strconv"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/loadgen"
)

// Age describes a long, mixed load on three nodes. Retention and the WAL's budget follow from the duration, so that the
// live data stops growing within the first third of the run.
type Age struct {
	Kafka    bool
	Duration time.Duration
	// Tail is for how long the load continues after Duration, while the node that has never been restarted is killed.
	Tail     time.Duration
	Restarts int // within Duration
	// Divisor divides all rates, and the number of quiet partitions.
	Divisor     int
	MemoryBytes int64 // of each dyno node
}

const (
	busyTopic           = "busy"
	busyRate, quietRate = 5000, 500 // records/s
	smallRecordBytes    = 100
	mediumRecordBytes   = 256
	quietTopics         = 4
	quietPartitions     = 50 // of each quiet topic

	// ageRetentionMin is longer than a restart, so that retention does not overtake the verification.
	ageRetentionMin = 30 * time.Second
	// The upper limits of the retention keep the disk use of any run below 60 GB.
	busyRetentionMax, quietRetentionMax = 10 * time.Minute, time.Hour
	// kafkaRetentionEvery is Kafka's default log.retention.check.interval.ms.
	kafkaRetentionEvery = 5 * time.Minute
)

// BusyRetention returns the retention of the busy topic.
func (a Age) BusyRetention() time.Duration {
	return min(max(a.Duration/20, ageRetentionMin), busyRetentionMax)
}

// QuietRetention returns the retention of all other topics that are not compacted.
func (a Age) QuietRetention() time.Duration {
	return min(max(a.Duration/5, ageRetentionMin), quietRetentionMax)
}

func (a Age) rate(full float64) float64 { return full / float64(a.Divisor) }

// busyBytes returns the payload that the busy topic receives in the given time.
func (a Age) busyBytes(d time.Duration) int64 {
	return int64(a.rate(busyRate) * conclusion.Kib * d.Seconds())
}

// WALBudget returns the WAL budget of a dyno node. A full run of an hour or more has the default budget.
func (a Age) WALBudget() int64 {
	const least = 16 * conclusion.Mib
	return min(max(a.busyBytes(a.Duration/4)/conclusion.Mib*conclusion.Mib, least), lab.DefaultWALBudget)
}

// DiskNeed returns the disk space of all nodes. It allows for twice the live data, and for Kafka's late retention.
func (a Age) DiskNeed() int64 {
	const otherShare = 10 // the other topics together receive less than a tenth of the bytes of the busy topic
	late := min(kafkaRetentionEvery, a.Duration)
	live := a.busyBytes(a.BusyRetention()+late) + a.busyBytes(a.QuietRetention())/otherShare
	return faultNodes*(a.WALBudget()+2*live) + 2*freeBytesMin
}

// dynoSettings returns the node.yaml of a dyno node. It changes no default in a full run of an hour or more.
func (a Age) dynoSettings() string {
	const defaultRetentionEvery = 30 * time.Second
	storage := lab.NewStorage(a.WALBudget(), faultNodes, 1, faultNodes)
	return fmt.Sprintf("wal: {budget_bytes: %d, segment_bytes: %d}\nlimits: {retention_every: %v}\n",
		storage.WALBudget, storage.WALSegment, min(a.BusyRetention()/6, defaultRetentionEvery))
}

// expiring returns the configs of a topic whose records expire in small steps.
func expiring(retention time.Duration) map[string]string {
	ms := func(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }
	return map[string]string{
		"retention.ms": ms(retention), "segment.ms": ms(retention / 4), "file.delete.delay.ms": "0",
	}
}

// spec returns a load at a fixed rate that creates its topic, and verifies its records while it runs.
func (a Age) spec(topic string, partitions int, rate float64, recordBytes int) lab.LoadSpec {
	s := lab.LoadSpec{Topic: topic, Partitions: partitions, RF: faultNodes, Acks: "all", Rate: a.rate(rate),
		Window: a.Duration + a.Tail, Connect: adminTimeout, Probe: -1, Live: true, FitSpread: true,
		Shape: &cell.LoadShape{Linger: 10 * time.Millisecond, TopicConfigs: expiring(a.QuietRetention())}}
	s.Shape.Workload.Size.Fixed = recordBytes
	return s
}

// lastingLoads returns the loads that run from the start to the end. The first load is that of the busy topic.
func (a Age) lastingLoads() []lab.LoadSpec {
	busy := a.spec(busyTopic, FaultPartitions, busyRate, conclusion.Kib)
	busy.Shape.TopicConfigs = expiring(a.BusyRetention())

	quiet := a.spec("quiet", quietPartitions/a.Divisor, quietRate, smallRecordBytes)
	quiet.Shape.Topics, quiet.Producers = quietTopics, quietTopics
	quiet.Spread, quiet.Shape.Linger = 1, 0 // each batch has one record

	table := a.spec("compacted", 6, 1000, mediumRecordBytes)
	table.Live = false // the last value of each key is verified at the end
	table.Shape.Workload.Keys = loadgen.Keys{Kind: "uniform", Count: 50_000 / a.Divisor}
	table.Shape.Linger, table.Shape.Tombstones = 50*time.Millisecond, 0.05
	table.Shape.TopicConfigs = expiring(a.BusyRetention())
	table.Shape.TopicConfigs["cleanup.policy"] = "compact"

	ledger := a.spec("transactions", 6, 500, mediumRecordBytes)
	ledger.CommitEvery, ledger.Shape.AbortShare = 250*time.Millisecond, 0.1
	ledger.Shape.Groups = 1
	ledger.Shape.Consumers = 2
	ledger.Shape.RebalanceEvery = a.BusyRetention()
	return []lab.LoadSpec{busy, quiet, table, ledger}
}

// visitTime is the length of the load of one visit.
const visitTime = 3 * time.Second

// visit returns the nth short load, which has new producers, connections and a new consumer group. Every second visit
// has new transactional ids and a topic of its own, which the caller must delete.
func (a Age) visit(n int) (s lab.LoadSpec, temporary bool) {
	s = a.spec("visited", 6, 200, smallRecordBytes)
	s.Window = visitTime
	s.Producers = 8
	s.Spread = 1
	s.Shape.Groups = 1
	if temporary = n%2 == 1; temporary {
		s.Topic, s.CommitEvery = fmt.Sprint("temporary-", n), time.Second
	}
	return s, temporary
}
