package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/internal/proc"
	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Setup describes a cluster and a topic with a retention limit. Every partition has a replica on every node.
type Setup struct {
	Kafka       bool // Apache Kafka instead of dyno
	Secure      bool // SASL_SSL, TLS between nodes, and ACLs; see tls_acls.go
	Nodes       int
	Partitions  int
	RecordBytes int
	Keyed       bool
	Keys        int  // the number of distinct keys if Keyed is set; 0 selects loadgen's default
	Compacted   bool // the topic has cleanup.policy=compact, so its retention limit does not apply
	// CommitEvery, if set, makes the producers transactional, and is the interval between their commits.
	CommitEvery time.Duration
	// BudgetBytes is the size limit of a dyno node's WAL. Both dyno's and Kafka's topic retention are derived from it.
	BudgetBytes  int64
	SegmentBytes int64 // segment.bytes of the topic
	// WALSegmentBytes, if set, overrides the size of dyno's WAL segments, which is otherwise derived from the budget.
	WALSegmentBytes int64
	Settings        string // further settings of a dyno node, as YAML
	KeepAll         bool   // the topic has no retention limit
	// Growing keeps the brokers' default interval between retention checks, because the load deletes no records.
	Growing bool
	// MemoryBytes, if set, gives each dyno node the GOMEMLIMIT that it would choose in a container of this size.
	MemoryBytes int64
	// Binary, if set, is the dyno executable that runs the nodes instead of the experiment's executable.
	Binary string
}

// Client contains the producer settings that affect throughput.
type Client struct {
	Producers  int
	Buffered   int // maximum unacknowledged records per producer; 0 selects the default
	Linger     time.Duration
	RoundRobin bool // each record without a key goes to the next partition
	BatchBytes int  // if set, the batch size limit; records without a key change the partition after each batch
}

// String describes the settings.
func (c Client) String() string {
	text := fmt.Sprintf("producers %d, linger %v, %d records buffered each", c.Producers, c.Linger, c.Buffered)
	if c.RoundRobin {
		text += ", round-robin"
	}
	if c.BatchBytes > 0 {
		text += fmt.Sprintf(", batches of at most %d bytes", c.BatchBytes)
	}
	return text
}

const (
	adminTimeout = 2 * time.Minute // Kafka takes many seconds to create 1,000 partitions.
	freeBytesMin = 1 << 30         // A load is cancelled if less disk space than this is free.
	heapPercent  = 85              // the share of a container's memory that engine.MemoryLimit gives to Go

	batchOverhead, recordOverhead = 61, 12 // bytes of a batch's header, and at most of a small record's framing
)

// RetentionBytes returns the topic's retention.bytes, which applies to each partition. Retention deletes a file only if
// the partition would still hold that many bytes afterwards. A partition can therefore exceed the limit by up to
// SegmentBytes.
func (s Setup) RetentionBytes() int64 {
	if s.KeepAll {
		return -1
	}
	return (lab.RetainedBudgets*s.BudgetBytes + int64(s.Partitions) - 1) / int64(s.Partitions)
}

// testbed is a running cluster, together with the topic that a Setup describes.
type testbed struct {
	Setup
	env     *lab.CellEnv
	trial   *lab.Trial
	cluster *process.Cluster
	admin   *kadm.Client
	// survivors, if set, lists the nodes that loads connect to and sample, because another node has been stopped.
	survivors *process.Cluster

	acked     atomic.Int64 // records acknowledged to all generators
	freeAtRun int64        // free disk space before the brokers started, in bytes
	freeLeast atomic.Int64 // lowest free disk space in any sample, in bytes
}

// withTestbed starts a cluster on a fresh directory, creates the topic and calls the work callback. It then stops the
// cluster, deletes its data and waits for the writeback, so that the next cluster finds an idle disk.
func withTestbed(ctx context.Context, b *lab.CellEnv, s Setup,
	work func(context.Context, *testbed) error) error {
	t := &testbed{Setup: s, env: b, trial: b.Trial(s.Nodes, lab.LoadSpec{})}
	if err := t.configure(); err != nil {
		return err
	}
	complete := false
	err := t.trial.WithCluster(ctx, func(up context.Context, c *process.Cluster) error {
		t.cluster = c
		err := t.withTopic(up, work)
		if ctx.Err() == nil {
			err = errors.Join(err, c.Whole())
		}
		complete = err == nil
		t.say("stop", "")
		return err
	})
	if complete && err != nil { // The brokers did not stop cleanly, but the measurement stays valid.
		b.Lab.Caution(fmt.Sprintf("%s: %v", b.Name, err))
		err = nil
	}
	return errors.Join(err, b.Lab.Work.Settle(t.trial.Dir))
}

// memoryLimit returns the environment variable for dyno up, which divides its limit among the nodes.
func (s Setup) memoryLimit() string {
	return fmt.Sprintf("GOMEMLIMIT=%d", s.MemoryBytes/100*heapPercent*int64(s.Nodes))
}

// configure chooses the brokers' program and settings, and notes the free disk space.
func (t *testbed) configure() (err error) {
	if t.freeAtRun, err = machine.FreeBytes(t.env.Dir); err != nil {
		return err
	}
	t.freeLeast.Store(t.freeAtRun)
	if t.Secure {
		t.trial.Up = []string{"--secure"}
	}
	if t.Binary != "" {
		t.trial.Dyno = []string{t.Binary}
	}
	if t.MemoryBytes > 0 {
		t.trial.Dyno = append([]string{"env", t.memoryLimit()}, t.trial.Dyno...)
	}
	if !t.Kafka {
		storage := lab.NewStorage(t.BudgetBytes, t.Nodes, t.Partitions, t.Nodes)
		storage.Retention = 0 // createTopic sets the limits in the same way for both systems.
		storage.DefaultChecks = t.Growing
		storage.WALSegment = cmp.Or(t.WALSegmentBytes, storage.WALSegment)
		return t.trial.Limit(storage, t.Settings)
	}
	t.trial.Dyno = []string{t.env.Peers, "kafka"}
	if t.Growing { // By default, Kafka keeps the files of a deleted topic for a minute.
		t.trial.Up = append(t.trial.Up, "--set", "log.segment.delete.delay.ms=1000")
		return nil
	}
	// Kafka waits 30 s before its first retention check unless log.initial.task.delay.ms says otherwise.
	every := strconv.FormatInt(lab.RetentionEvery.Milliseconds(), 10)
	t.trial.Up = append(t.trial.Up,
		"--set", "log.retention.check.interval.ms="+every, "--set", "log.initial.task.delay.ms="+every)
	return nil
}

// withTopic connects to the cluster, creates the topic and any users, and calls the work callback.
func (t *testbed) withTopic(ctx context.Context, work func(context.Context, *testbed) error) error {
	client, err := t.connect(ctx, process.Superuser)
	if err != nil {
		return err
	}
	defer client.Close()
	t.admin = kadm.NewClient(client)
	t.admin.SetTimeoutMillis(int32(adminTimeout.Milliseconds()))
	if err = t.createTopic(ctx, process.LoadTopic, t.RetentionBytes()); err == nil && t.Secure {
		err = t.restrict(ctx, client)
	}
	if err != nil {
		return err
	}
	return work(ctx, t)
}

// createTopic creates a topic with the partition count and the segment size of the setup. If retentionBytes is -1, the
// topic keeps every record.
func (t *testbed) createTopic(ctx context.Context, name string, retentionBytes int64) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	// Set the delete delay on the topic. A broker-wide delay of 0 would make Kafka poll for deleted topics every
	// millisecond.
	configs := map[string]*string{
		"retention.bytes":      new(strconv.FormatInt(retentionBytes, 10)),
		"segment.bytes":        new(strconv.FormatInt(t.SegmentBytes, 10)),
		"file.delete.delay.ms": new("0"),
	}
	if t.Compacted {
		configs["cleanup.policy"] = new("compact")
	}
	if _, err := t.admin.CreateTopic(ctx, int32(t.Partitions), int16(t.Nodes), configs, name); err != nil {
		return fmt.Errorf("create topic %s with %d partitions: %w", name, t.Partitions, err)
	}
	return nil
}

// spec returns the load generator settings that saturate a topic for at most the given time. The records are not read
// back, because retention has deleted most of them by the end of the load.
func (t *testbed) spec(topic string, client Client, window time.Duration) lab.LoadSpec {
	spec := lab.LoadSpec{Topic: topic, Partitions: t.Partitions, RF: t.Nodes, Acks: "all", Window: window,
		Seed: t.env.Seed, Connect: adminTimeout, Probe: -1, Unverified: true, CommitEvery: t.CommitEvery,
		Producers: client.Producers, Buffered: client.Buffered, Shape: &cell.LoadShape{Linger: client.Linger}}
	spec.Shape.Workload.Size.Fixed = t.RecordBytes
	if t.Keyed {
		spec.Shape.Workload.Keys = loadgen.Keys{Kind: "uniform", Count: t.Keys}
	}
	if client.BatchBytes > 0 {
		spec.Shape.BatchBytes = client.BatchBytes
		spec.Spread = (client.BatchBytes - batchOverhead) / (t.RecordBytes + recordOverhead) * t.RecordBytes
	}
	if client.RoundRobin {
		spec.Spread = 1
	}
	if t.Secure {
		user := loadUser
		if strings.HasPrefix(topic, greedyUser) {
			user = greedyUser
		}
		spec.Existing = true // The users may not create topics.
		spec.TLS, spec.SASL = process.Login(t.trial.Dir, user)
	}
	return spec
}

func (t *testbed) say(phase, text string) { t.env.Lab.Progress.Say(t.env.Name, phase, text) }

// start starts a load generator on the cluster. The argument phase names the load in the progress output.
func (t *testbed) start(ctx context.Context, phase string, spec lab.LoadSpec) *lab.Generator {
	return t.trial.Generate(ctx, t.sampled(), spec, lab.SampleKernel, t.track(phase))
}

func (t *testbed) sampled() *process.Cluster { return cmp.Or(t.survivors, t.cluster) }

// track returns the progress callback of one load. The callback counts the records of concurrent loads, prints the
// progress unless phase is empty, and watches the free disk space.
func (t *testbed) track(phase string) func(*lab.Sample) error {
	acked := int64(0)
	return func(s *lab.Sample) error {
		switch s.Phase {
		case "drain", "verify":
			return nil
		case "warmup", "measure":
			s.AckedToOthers = t.acked.Add(s.Acked-acked) - s.Acked
			acked = s.Acked
		}
		if phase != "" {
			t.say(phase, fmt.Sprintf("%.0f s, %.0f records/s", s.Elapsed.Seconds(), s.Rate))
		}
		free, err := machine.FreeBytes(t.trial.Dir)
		if err == nil && free < freeBytesMin {
			err = fmt.Errorf("%w: the load was cancelled because only %d MB are free", process.ErrNoSpace, free/1e6)
		}
		t.freeLeast.Store(min(t.freeLeast.Load(), free))
		return err
	}
}

// offsets calls the list callback with a timeout. The callback returns either the start or the end offsets of the
// topics.
func (t *testbed) offsets(ctx context.Context, list func(context.Context, ...string) (kadm.ListedOffsets, error),
	topics ...string) (kadm.ListedOffsets, error) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	listed, err := list(ctx, topics...)
	if err == nil {
		err = listed.Error()
	}
	if err != nil {
		return nil, fmt.Errorf("list the offsets of %s: %w", strings.Join(topics, ", "), err)
	}
	return listed, nil
}

// liveBytes returns the number of payload bytes that one node retains for the given topics.
func (t *testbed) liveBytes(ctx context.Context, topics ...string) (int64, error) {
	ends, err := t.offsets(ctx, t.admin.ListEndOffsets, topics...)
	if err != nil {
		return 0, err
	}
	starts, err := t.offsets(ctx, t.admin.ListStartOffsets, topics...)
	records := int64(0)
	ends.Each(func(o kadm.ListedOffset) { records += o.Offset })
	starts.Each(func(o kadm.ListedOffset) { records -= o.Offset })
	return records * int64(t.RecordBytes), err
}

// awaitRetention waits until retention has deleted records from more than half of the partitions, and returns the
// samples up to that moment. It does not wait for all partitions, because keyed records are distributed unevenly.
func (t *testbed) awaitRetention(ctx context.Context, g *lab.Generator) (lab.Window, error) {
	var before kadm.ListedOffsets
	var listErr error
	grown, err := g.Until(func(lab.Window) bool {
		var starts kadm.ListedOffsets
		if starts, listErr = t.offsets(ctx, t.admin.ListStartOffsets, process.LoadTopic); listErr != nil {
			return false // A partition may have no leader at the moment, so retry at the next sample.
		}
		if before == nil {
			before = starts
		}
		advanced := 0
		starts.Each(func(now kadm.ListedOffset) {
			if then, _ := before.Lookup(now.Topic, now.Partition); now.Offset > then.Offset {
				advanced++
			}
		})
		return 2*advanced > t.Partitions
	})
	if errors.Is(err, lab.ErrLoadEnded) {
		err = fmt.Errorf("%w before retention began", errors.Join(err, listErr))
	}
	return grown, err
}

// truncate deletes all records of the topic, and waits until the brokers have deleted the files.
func (t *testbed) truncate(ctx context.Context) error {
	t.say("delete the trial's records", "")
	ends, err := t.offsets(ctx, t.admin.ListEndOffsets, process.LoadTopic)
	if err != nil {
		return err
	}
	deleted, err := t.admin.DeleteRecords(ctx, ends.Offsets())
	if err == nil {
		err = deleted.Error()
	}
	if err != nil {
		return fmt.Errorf("could not empty the topic after tuning the client: %w", err)
	}
	if err := proc.Sleep(ctx, 2*lab.RetentionEvery); err != nil {
		return err
	}
	return machine.SyncFS(t.trial.Dir)
}
