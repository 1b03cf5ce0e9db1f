package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Setup describes a cluster and a topic with a retention limit. Every partition has a replica on every node.
type Setup struct {
	Kafka       bool // Apache Kafka instead of dyno
	Secure      bool // SASL_SSL, TLS between nodes, and ACLs; see secure.go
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
}

const (
	// RetainedBudgets is the amount of data that a node retains, as a multiple of its WAL size budget. The multiple is
	// large enough that records do not expire while they are still in the WAL.
	RetainedBudgets = 3
	// RetentionEvery is the interval between retention checks, in both dyno and Kafka.
	RetentionEvery = time.Second

	walSegmentBytes = 64 << 20 // dyno's default WAL segment size
	walSegmentsMin  = 8        // minimum number of WAL segments; a small WAL gets smaller segments

	adminTimeout = 2 * time.Minute // Kafka takes many seconds to create 1,000 partitions.
	freeBytesMin = 1 << 30         // A load is cancelled if less disk space than this is free.
)

// RetentionBytes returns the topic's retention.bytes, which applies to each partition. Retention deletes a file only if
// the partition would still hold that many bytes afterwards. A partition can therefore exceed the limit by up to
// SegmentBytes.
func (s Setup) RetentionBytes() int64 {
	return (RetainedBudgets*s.BudgetBytes + int64(s.Partitions) - 1) / int64(s.Partitions)
}

// testbed is a running cluster, together with the topic that a Setup describes.
type testbed struct {
	Setup
	env     *lab.CellEnv
	cluster *process.Cluster
	admin   *kadm.Client
	dir     string // the brokers' data directory

	acked     atomic.Int64 // records acknowledged to all generators
	freeAtRun int64        // free disk space before the brokers started, in bytes
	freeLeast atomic.Int64 // lowest free disk space in any sample, in bytes
}

// withTestbed starts a cluster on a fresh directory, creates the topic and calls the work callback. It then stops the
// cluster, deletes its data and waits for the writeback, so that the next cluster finds an idle disk.
func withTestbed(ctx context.Context, b *lab.CellEnv, s Setup,
	work func(context.Context, *testbed) error) error {
	t := &testbed{Setup: s, env: b, dir: filepath.Join(b.Dir, "cluster")}
	t.say("start", "")
	if err := t.startCluster(ctx); err != nil {
		return err
	}
	err := t.cluster.WhileUp(ctx, func(ctx context.Context) error {
		client, err := t.connect(ctx, process.Superuser)
		if err != nil {
			return err
		}
		defer client.Close()
		t.admin = kadm.NewClient(client)
		t.admin.SetTimeoutMillis(int32(adminTimeout.Milliseconds()))
		if err := t.createTopic(ctx, process.LoadTopic, s.RetentionBytes()); err != nil {
			return err
		}
		if t.Secure {
			if err := t.restrict(ctx, client); err != nil {
				return err
			}
		}
		return work(ctx, t)
	})
	if lost := t.cluster.Lost(); lost != "" && ctx.Err() == nil {
		err = errors.Join(err, fmt.Errorf("%s; %s", lost, t.cluster.Up.LastWords()))
	}
	t.say("stop", "")
	if stopErr := t.cluster.Stop(); stopErr != nil && err == nil { // The measurement is complete and stays valid.
		b.Lab.Caution(fmt.Sprintf("%s: %v", b.Name, stopErr))
	}
	if _, statErr := os.Stat(t.dir); statErr == nil {
		err = errors.Join(err, b.Lab.Work.Settle(t.dir))
	}
	return err
}

func (t *testbed) startCluster(ctx context.Context) (err error) {
	if t.freeAtRun, err = machine.FreeBytes(t.env.Dir); err != nil {
		return err
	}
	t.freeLeast.Store(t.freeAtRun)
	// Kafka waits 30 s before its first retention check unless log.initial.task.delay.ms says otherwise.
	every := strconv.FormatInt(RetentionEvery.Milliseconds(), 10)
	program := []string{t.env.Peers, "kafka"}
	args := []string{"--set", "log.retention.check.interval.ms=" + every, "--set", "log.initial.task.delay.ms=" + every}
	if !t.Kafka {
		program = t.env.Dyno
		args, err = process.SettingsArgs(t.env.Dir, fmt.Sprintf(
			"wal: {budget_bytes: %d, segment_bytes: %d}\nlimits: {retention_every: %v}\n",
			t.BudgetBytes, min(walSegmentBytes, t.BudgetBytes/walSegmentsMin), RetentionEvery))
		if err != nil {
			return err
		}
	}
	if t.Secure {
		args = append(args, "--secure")
	}
	t.cluster, err = process.StartCluster(ctx, program, t.Nodes, t.dir, args...)
	return err
}

// createTopic creates a topic with the partition count and the segment size of the setup. If retentionBytes is -1, the
// topic keeps every record.
func (t *testbed) createTopic(ctx context.Context, name string, retentionBytes int64) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	// Set the delete delay on the topic. A broker-wide delay of 0 would make Kafka poll for deleted topics every
	// millisecond.
	configs := map[string]*string{
		"retention.bytes":      kadm.StringPtr(strconv.FormatInt(retentionBytes, 10)),
		"segment.bytes":        kadm.StringPtr(strconv.FormatInt(t.SegmentBytes, 10)),
		"file.delete.delay.ms": kadm.StringPtr("0"),
	}
	if t.Compacted {
		configs["cleanup.policy"] = kadm.StringPtr("compact")
	}
	if _, err := t.admin.CreateTopic(ctx, int32(t.Partitions), int16(t.Nodes), configs, name); err != nil {
		return fmt.Errorf("create topic %s with %d partitions: %w", name, t.Partitions, err)
	}
	return nil
}

// spec returns the load generator settings that saturate a topic for at most the given time.
func (t *testbed) spec(topic string, client Client, window time.Duration) generatorSpec {
	spec := generatorSpec{Client: client, Keyed: t.Keyed, Load: lab.LoadSpec{
		Brokers: strings.Split(t.cluster.Bootstrap, ","), Topic: topic, Partitions: t.Partitions, RF: t.Nodes,
		Acks: "all", SizeBytes: t.RecordBytes, Window: window, Seed: t.env.Seed, Connect: adminTimeout,
	}}
	spec.Keys, spec.CommitEvery = t.Keys, t.CommitEvery
	if t.Secure {
		user := loadUser
		if strings.HasPrefix(topic, greedyUser) {
			user = greedyUser
		}
		spec.Load.Existing = true // The users may not create topics.
		spec.Load.TLS, spec.Load.SASL = process.Login(t.dir, user)
	}
	return spec
}

func (t *testbed) say(phase, text string) { t.env.Lab.Progress.Say(t.env.Name, phase, text) }

// sample reads the kernel's counters when a progress report arrives. It does not query the brokers. It therefore has
// the same overhead for dyno and Kafka, and does not fail if a saturated broker responds late.
func (t *testbed) sample(pid int, p loadgen.Progress) (sample, error) {
	s := sample{elapsed: p.Elapsed, acked: p.Acked, ackedByAll: t.acked.Load(), machine: machine.ReadPressures()}
	s.written, _ = machine.DiskWritten(t.dir)
	s.read, _ = machine.DiskRead(t.dir)
	brokers, err := t.cluster.Used()
	if err != nil {
		return s, err
	}
	s.brokerCPU = brokers.Use.Cpu
	if client, err := process.ReadUsage(pid); err == nil { // The generator may have ended since its last report.
		s.clientCPU = client.Cpu
	}
	free, err := machine.FreeBytes(t.dir)
	if err == nil && free < freeBytesMin {
		err = fmt.Errorf("%w: the load was cancelled because only %d MB are free", process.ErrNoSpace, free/1e6)
	}
	t.freeLeast.Store(min(t.freeLeast.Load(), free))
	return s, err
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
func (t *testbed) awaitRetention(ctx context.Context, g *generator) (samples, error) {
	var before kadm.ListedOffsets
	var listErr error
	grown, err := g.until(func(samples) bool {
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
	if errors.Is(err, errGeneratorEnded) {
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
	if err := pause(ctx, 2*RetentionEvery); err != nil {
		return err
	}
	return machine.SyncFS(t.dir)
}
