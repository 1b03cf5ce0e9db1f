package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/timeseries"
	"dyno/loadgen/internal/client"
)

// Acks is how many brokers must have a record before it counts as acknowledged.
type Acks int8

// These are the acks levels. The zero value is AcksAll, which also makes the producer idempotent.
const (
	AcksAll Acks = iota
	AcksLeader
	AcksNone
)

// ParseAcks parses all, -1, 1 or 0.
func ParseAcks(s string) (Acks, error) {
	switch s {
	case "all", "-1":
		return AcksAll, nil
	case "1":
		return AcksLeader, nil
	case "0":
		return AcksNone, nil
	}
	return 0, usage("acks %q: want all, 1 or 0", s)
}

// String returns the acks level as it is written on the command line.
func (a Acks) String() string { return [...]string{"all", "1", "0"}[a] }

// Limits of the load generator.
const (
	producersMax       = 10_000  // per process
	consumersMax       = 100_000 // per process
	topicsMax          = 1_000_000
	closedLoopMax      = 10_000
	recordBytesMax     = 16 << 20
	batchBytesMin      = 512     // the minimum that franz-go accepts
	nameBytesMax       = 200     // of a client id or a group prefix
	saturatingBytesMax = 4 << 20 // default buffer size of a saturating producer
	slotBytes          = 256     // approximate size of a record buffer (slot), excluding the value
	bufferedMax        = 1 << 30 // limit on the total bytes that all producers buffer
	slotsMax           = 1 << 16 // records that one producer may buffer, regardless of size

	durationDefault = 30 * time.Second
	forever         = 20 * 365 * 24 * time.Hour // the Duration of a run with UntilStopped

	retryEveryMin = 10 * time.Millisecond // the minimum that franz-go accepts
)

// Config configures a run of the load generator. A field's zero value selects its default. If neither Rate nor
// ClosedLoop is set, the run saturates the cluster.
type Config struct {
	Brokers []string // host:port; required
	Topic   string   // one name, or several names separated by commas; default dyno-load
	// Topics, if above 1, replaces each name in Topic with that many topics: NAME-0, NAME-1 and so on. Each producer
	// writes to one topic. If there are fewer producers than topics, the topics are divided among the producers.
	Topics int
	// Create creates a missing topic, using the fields Partitions (default 8) and RF (default 1).
	Create bool
	// Delete deletes the topic after the run if this run created it.
	Delete     bool
	Partitions int
	RF         int
	// TopicConfigs holds the configs of the topics that the run creates, such as retention.ms.
	TopicConfigs map[string]string

	Acks       Acks
	Rate       float64 // total records/s of all producers; setting it selects an open loop
	ClosedLoop int     // number of clients, each with one connection and one record in flight

	Profile   Profile       // arrival pattern of records in an open loop
	Duration  time.Duration // length of the timed window; default 30 s unless Records is set
	Records   int64         // if set, the timed window ends after this many records
	Warmup    time.Duration // unmeasured load before the timed window
	Producers int           // default 2; ignored in a closed loop
	Seed      uint64        // random seed; default 1

	// Consumers is the number of consumers that read during the run. With Groups, it is the number of members of each
	// group, and defaults to 1.
	Consumers int
	// Groups is the number of consumer groups that read each topic. Each group receives every record of its topic.
	Groups int
	// GroupPrefix starts the id of each group; default dyno-load. The rest of the id is unique to the run.
	GroupPrefix string
	// RebalanceEvery, if set, makes each group rebalance at this interval.
	RebalanceEvery time.Duration
	// Backlog, if set, pauses the consumers at the start of the timed window, until they are this many bytes behind.
	// Each group's unread bytes count separately. The consumers then drain the backlog, and Duration counts from the
	// moment at which the backlog is drained.
	Backlog int64
	// BacklogDrain is the share of the backlog that the consumers must read for it to count as drained; default 1.
	BacklogDrain float64

	// ConsumeOnly starts no producers. The consumers read what other clients write, from the current end of the topics.
	ConsumeOnly bool
	// FromStart makes the consumers of such a run begin at the start of the topics. The run ends once they have reached
	// the offsets at which the topics ended, and has no default Duration.
	FromStart bool

	// Transactions makes every producer transactional. Throughput then counts only the records of committed
	// transactions.
	Transactions bool
	// CommitEvery is the interval at which a transactional producer ends a transaction; default 100 ms.
	CommitEvery time.Duration
	// AbortShare is the share of the transactions that are aborted instead of committed.
	AbortShare float64
	// Isolation is the isolation level of the consumers. The default is ReadCommitted with Transactions, and
	// ReadUncommitted otherwise. The verification of transactions always uses ReadCommitted.
	Isolation string
	// Tombstones is the share of the records that delete their key.
	Tombstones float64

	Workload    Workload
	Linger      time.Duration
	Compression string // none (default), gzip, snappy, lz4, zstd
	Inflight    int    // produce requests per connection; default 5; must be 5 for an idempotent producer
	// BatchBytes limits the size of a batch before compression. The default is 1,000,000 bytes, or the topics'
	// max.message.bytes if that is lower. The limit is raised if the largest record would not fit.
	BatchBytes int
	// ClientID is the client id of the producers, which quotas can refer to; default dyno-load. If ClientID is set, the
	// consumers use it too.
	ClientID string
	Client   ClientSettings

	// Spread is how many bytes of keyless records go to one partition before the producer moves to the next. The
	// default is StickyBytes, or less if a slow or short run would otherwise leave partitions without records. A value
	// of 1 changes the partition after every record.
	Spread int
	// RetryEvery sets both the producers' retry backoff and their minimum interval between metadata refreshes, instead
	// of Client.RetryBackoff. Use a low value to measure the length of an outage.
	RetryEvery time.Duration

	Pipeline Pipeline

	TLS  TLSConfig
	SASL SASLConfig

	// Verify reads every record back after the timed window. On a compacted topic, it checks the last value of every
	// key.
	Verify bool
	// VerifyLive verifies the records during the run, with consumers that follow the producers. Verification then works
	// even while retention deletes records. VerifyLive implies Verify. If the field Consumers is set, those consumers
	// verify the records. Otherwise the run starts one consumer for verification, which measures no latency and uses
	// large fetches to save CPU.
	VerifyLive bool

	// UntilSteady ends the timed window as soon as throughput and latency have been steady for SteadyFor. Duration is
	// then the maximum length of the window, and defaults to 10 min.
	UntilSteady bool
	// SteadyFor is how long the load must be steady before UntilSteady ends the timed window. The minimum is 15 s. The
	// default is 60 s, or half of Duration if that is less.
	SteadyFor time.Duration

	// UntilStopped makes the timed window last until the context of Run ends, which is then not an interruption. With
	// Events, the run follows topics that gain partitions or are created again.
	UntilStopped bool

	// System, if set, receives the load instead of a Kafka cluster. The field Brokers then only indicates where the
	// system runs, Kafka-specific settings are ignored, and the generator's capacity is not probed.
	System System
	// Pending limits the number of unacknowledged records per producer. The default is as many as fit in
	// BufferedBytesMax.
	Pending int

	// BufferedBytesMax limits the bytes that one producer has queued or in flight. In an open loop the default is 32
	// MiB, so that the producer can keep to its schedule during a stall. In a saturating run the default is 4 MiB,
	// because a larger buffer only adds queueing time. The default is reduced if all producers together would exceed 1
	// GiB.
	BufferedBytesMax int
	// DeliveryTimeout limits how long the client tries to deliver a record; default 60 s. The timeout does not abort a
	// record that an idempotent producer has in flight.
	DeliveryTimeout time.Duration
	// DrainTimeout limits the wait for responses and for live consumers after the timed window; default 30 s.
	DrainTimeout time.Duration
	// ConnectTimeout limits connecting to the cluster and waiting for leaders; default 10 s.
	ConnectTimeout time.Duration
	// ProbeDuration is how long the load generator's maximum rate is measured before the run, against a fake broker
	// that stores nothing. The default is 1 s, or 1 ms per closed-loop client if that is longer. A negative value skips
	// this probe.
	ProbeDuration time.Duration
	// Capacity, if positive, is the load generator's maximum rate in records/s, as measured earlier for the same
	// workload. The run then does not measure that rate again.
	Capacity float64

	// Events makes the run record stalls, errors, leader changes and rebalances in Detail.Events. The run then requests
	// the topics' metadata about once a second. It also measures each broker; see Detail.Breakdown.
	Events bool

	// Faults run at their times in this process, and Detail.Faults describes their effects. They imply Events. Unless
	// the retry backoff is set, the producers retry quickly, so that their pauses do not lengthen an outage.
	Faults []Fault
	// Undo runs once, when the load stops sending or Run fails. The run then waits for its responses and verifies.
	Undo []Fault

	// Limits holds the SLO of a workload file. The run does not judge it.
	Limits []string
	// Notes are added to Detail.Notes.
	Notes []string

	// Agents, if set, send and consume the records instead of this process. Run closes their connections.
	Agents []Agent

	// Acked, if set, is called for every acknowledged record, with the time since the record was passed to the client.
	// Calls for one producer are serialised. It must not block.
	Acked func(partition int32, service time.Duration)

	// ProducerOpts, if set, is called for each producer, and returns further options for its client. A dialer among
	// them hides the errors of retried batches from the result.
	ProducerOpts func() []kgo.Opt

	// Marked, if set, is called when the timed window begins, and again after the last response.
	Marked func()

	// Progress, if set, is called about once a second from the run's collector goroutine; it must not block.
	Progress func(Progress)

	// Watch, if set, is called after each second of the load from the run's collector goroutine. It must not block or
	// retain its argument. If it returns a reason, the run stops sending and ends as usual; see Detail.Stopped.
	Watch func(*Second) (stop string)

	sizes      recordSizes // derived from Workload by setDefaults
	fitsSpread bool        // Spread was not set
	watches    bool        // Watch is set, on the coordinator if there are agents
}

// System is a system other than Kafka that a run can send records to; see Config.System. A partition is any ordered
// sequence of records whose offsets start at 0. The run must be the only writer.
type System interface {
	// Prepare creates the partitions and waits until each of them accepts records.
	Prepare(ctx context.Context, partitions int) error
	// Connect creates the client of one producer. With n producers, the client sends to partition, partition+n,
	// partition+2n and so on.
	Connect(ctx context.Context, producer, partition int) (Sender, error)
	// Ends returns the exclusive end offset of each partition. It is called before the first record is sent, and after
	// the last response has arrived.
	Ends(ctx context.Context) ([]int64, error)
	// Read calls the take callback for every record below the given end offsets. The calls must not be concurrent, and
	// must follow the offset order within each partition.
	Read(ctx context.Context, ends []int64, take func(*kgo.Record)) error
	// Violation describes which of the system's guarantees were violated during the run. It returns "" if none were.
	Violation(r *Result) string
	Close()
}

// Sender is the client of one producer. *kgo.Client implements it.
type Sender interface {
	// TryProduce sends a record without blocking. It calls the promise callback exactly once, either with the record's
	// offset set or with an error. The error is ErrRefused if the record was definitely not stored. A Sender must not
	// run two promise callbacks concurrently.
	TryProduce(ctx context.Context, r *kgo.Record, promise func(*kgo.Record, error))
	// Flush waits for the responses to all sent records.
	Flush(ctx context.Context) error
	// Close fails all records that have no response yet. It is idempotent.
	Close()
}

// Errors that callers can test for with errors.Is.
var (
	// ErrUsage means that the configuration or a workload file is invalid. Nothing was sent.
	ErrUsage = client.ErrUsage
	// ErrUnreachable means that no broker responded, or that the topic could not be used.
	ErrUnreachable = client.ErrUnreachable
	// ErrRefused is the error that a Sender passes to the promise callback if a record was not stored.
	ErrRefused = errors.New("refused")
	// ErrNothingAcked means that records were sent but none was acknowledged.
	ErrNothingAcked = errors.New("no record was acknowledged")
	// ErrIncomplete means that some records below the end offsets could not be read.
	ErrIncomplete = client.ErrIncomplete
	// ErrInterrupted means that the context was cancelled before the timed window ended. The result covers the records
	// sent until then.
	ErrInterrupted = errors.New("interrupted before the end of the window")
)

// usage returns an ErrUsage with a formatted message.
func usage(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrUsage, fmt.Errorf(format, args...))
}

func (c *Config) setDefaults() {
	c.Topic = cmp.Or(c.Topic, "dyno-load")
	c.Partitions = cmp.Or(c.Partitions, 8)
	c.RF = cmp.Or(c.RF, 1)
	if (c.UntilStopped || c.FromStart) && c.Records == 0 {
		c.Duration = cmp.Or(c.Duration, forever)
	}
	if c.UntilSteady && c.Records == 0 {
		c.Duration = cmp.Or(c.Duration, untilSteadyDefault)
		c.SteadyFor = cmp.Or(c.SteadyFor, max(min(steadyForDefault, c.Duration/2), timeseries.SteadyMin))
	}
	c.Verify = c.Verify || c.VerifyLive
	if curve := c.Profile.Curve; c.Records == 0 && curve != nil {
		c.Duration = cmp.Or(c.Duration, curve.Length())
	}
	if c.Records == 0 {
		c.Duration = cmp.Or(c.Duration, durationDefault)
	}
	// By default, each agent has a producer, and all topics have equally many producers.
	topics := max(c.topicCount(), 1)
	if c.weighsTopics() {
		topics = 1
	}
	c.Producers = cmp.Or(c.Producers, (max(2, len(c.Agents))+topics-1)/topics*topics)
	if c.Groups > 0 {
		c.Consumers, c.GroupPrefix = cmp.Or(c.Consumers, 1), cmp.Or(c.GroupPrefix, client.ID)
	}
	if c.Backlog > 0 {
		c.BacklogDrain = cmp.Or(c.BacklogDrain, 1)
	}
	if c.ClosedLoop > 0 {
		c.Producers = c.ClosedLoop
	}
	c.setConsumeOnlyDefaults()
	c.setFaultDefaults()
	c.watches = c.Watch != nil
	if c.Transactions {
		c.CommitEvery = cmp.Or(c.CommitEvery, commitEveryDefault)
	}
	c.Seed = cmp.Or(c.Seed, 1)
	c.Compression = cmp.Or(c.Compression, "none")
	c.Inflight = cmp.Or(c.Inflight, 5)
	c.Spread = cmp.Or(c.Client.StickyBytes, c.Spread)
	c.fitsSpread, c.Spread = c.fitsSpread || c.Spread == 0, cmp.Or(c.Spread, StickyBytes)
	c.DeliveryTimeout = cmp.Or(c.Client.DeliveryTimeout, c.DeliveryTimeout,
		max(time.Minute, c.Linger+c.requestTimeout()))
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 30*time.Second)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 10*time.Second)
	c.setPipelineDefaults()
	c.ProbeDuration = cmp.Or(c.ProbeDuration, max(time.Second, time.Duration(c.producersEach())*time.Millisecond))
	c.Workload.setDefaults()
	c.Profile.setDefaults()
	c.sizes = c.Workload.recordSizes()
	if c.BufferedBytesMax == 0 {
		c.BufferedBytesMax = max(32<<20, c.sizes.most)
		if c.Rate == 0 {
			c.BufferedBytesMax = max(saturatingBytesMax, c.sizes.most)
		}
		// Shrink each producer's buffer if all producers of a process together would exceed bufferedMax.
		n, each := c.producersEach(), c.sizes.buffer
		if n > 0 && n*c.slots()*(each+slotBytes) > bufferedMax {
			c.BufferedBytesMax = max(bufferedMax/n*each/(each+slotBytes), c.sizes.most)
		}
	}
}

// producersEach returns the highest number of producers in one process.
func (c *Config) producersEach() int { return part{Of: max(len(c.Agents), 1)}.count(c.Producers) }

func (c *Config) topicCount() int {
	return (strings.Count(c.Topic, ",") + 1) * max(min(c.Topics, topicsMax+1), 1)
}

// TopicNames returns the names of the topics that the fields Topic and Topics describe.
func (c Config) TopicNames() (names []string) {
	for name := range strings.SplitSeq(cmp.Or(c.Topic, client.ID), ",") {
		if c.Topics <= 1 {
			names = append(names, name)
			continue
		}
		for i := range min(c.Topics, topicsMax) {
			names = append(names, fmt.Sprintf("%s-%d", name, i))
		}
	}
	return names
}

// slots returns how many records one producer may buffer. By default it divides the buffer size by the mean record
// size.
func (c *Config) slots() int {
	if c.ClosedLoop > 0 {
		return 1
	}
	if c.Pending > 0 {
		return c.Pending
	}
	return min(max(c.BufferedBytesMax/max(c.sizes.buffer, 64), 16), slotsMax)
}

func (c *Config) measuresBrokers() bool { return c.Events && c.System == nil && !c.ConsumeOnly }

// consumes reports whether consumers read during the run.
func (c *Config) consumes() bool { return c.Consumers > 0 || c.VerifyLive }

// members returns the number of members of all groups of all topics.
func (c *Config) members() int { return c.topicCount() * c.Groups * c.Consumers }

// consumerCount returns the number of consumers that measure latency, given the number of partitions of all topics.
func (c *Config) consumerCount(partitions int) int {
	if c.Groups > 0 {
		return c.members()
	}
	return min(c.Consumers, partitions)
}

// readsEach returns how often the consumers that measure latency read each record.
func (c *Config) readsEach() int64 { return int64(max(c.Groups, min(c.Consumers, 1))) }

// mode returns how the run is paced: open, closed, saturating, or not at all because it only consumes.
func (c *Config) mode() string {
	switch {
	case c.ConsumeOnly:
		return modeConsume
	case c.ClosedLoop > 0:
		return "closed"
	case c.Rate > 0:
		return "open"
	}
	return "saturating"
}

// The effective method returns the configuration as it appears in results, with defaults filled in and without secrets.
func (c *Config) effective() map[string]any {
	m := map[string]any{
		"brokers": c.Brokers, "topic": c.Topic, "acks": c.Acks.String(), "mode": c.mode(), "producers": c.Producers,
		"consumers": c.Consumers, "warmup_ns": c.Warmup, "seed": c.Seed, "size": c.Workload.Size.String(),
		"keys": c.Workload.Keys.String(), "compressibility": c.Workload.Compressibility, "compression": c.Compression,
		"linger_ns": c.Linger, "inflight": c.Inflight, "spread_bytes": c.Spread,
		"buffered_bytes_max": c.BufferedBytesMax, "slots": c.slots(),
		"tls": c.TLS.On(), "sasl": c.SASL.Mechanism, "verify": c.Verify,
	}
	if c.Records > 0 {
		m["records"] = c.Records
	} else if c.UntilStopped {
		m["until_stopped"] = true
	} else if c.Duration < forever {
		m["duration_ns"] = c.Duration
	}
	if c.Rate > 0 {
		m["rate"], m["profile"] = c.Rate, c.Profile
	}
	if c.UntilSteady {
		m["until_steady"], m["steady_for_ns"] = true, c.SteadyFor
	}
	if c.VerifyLive {
		m["verify_live"] = true
	}
	if c.RetryEvery > 0 {
		m["retry_every_ns"] = c.RetryEvery
	}
	optional := map[string]any{
		"topics": c.Topics, "topic_configs": c.TopicConfigs, "groups": c.Groups, "rebalance_every_ns": c.RebalanceEvery,
		"backlog_bytes": c.Backlog, "backlog_drain": c.BacklogDrain, "batch_bytes": c.BatchBytes,
		"client_id": c.ClientID, "agents": len(c.Agents), "transactions": c.Transactions,
		"commit_every_ns": c.CommitEvery, "abort_share": c.AbortShare, "isolation": c.Isolation,
		"tombstones": c.Tombstones, "client": c.Client, "read_topic": c.Pipeline.Topic,
		"read_brokers": c.Pipeline.Brokers, "read_transformed": c.Pipeline.Transforms,
		"weights": c.Workload.Weights, "header_bytes": c.Workload.HeaderBytes, "from_start": c.FromStart,
		"topic_shapes": c.Workload.TopicShapes,
	}
	if s := c.Workload.Samples; s != nil {
		optional["sample_values"], optional["sample_keys"] = len(s.values()), len(s.Keys)
		optional["sample_headers"] = len(s.Headers)
		if list := s.values(); len(list) > 0 {
			m["size"] = fmt.Sprintf("samples of %d to %d bytes", c.sizes.least, c.sizes.most)
			delete(m, "compressibility")
		}
	}
	for name, value := range optional {
		if !reflect.ValueOf(value).IsZero() {
			m[name] = value
		}
	}
	return m
}
