package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/reclaim"
	"dyno/engine/metadata"
	"dyno/engine/partition"
)

// table writes to the compacted topic c of a repairBed, and knows the last value of each key.
type table struct {
	*repairBed
	client *kgo.Client
	values map[string]string
}

func newTable(b *repairBed, config ...string) *table {
	b.awaitNewestLevel()
	b.topic("c", 1, int16(len(b.nodes)), append([]string{
		"segment.bytes", "1048576", "segment.ms", "1000", "delete.retention.ms", "5000",
		"min.cleanable.dirty.ratio", "0.1",
	}, config...)...)
	b.awaitPreferredLeader("c")
	return &table{b, b.client(kgo.DefaultProduceTopic("c"), kgo.ProducerBatchCompression(kgo.NoCompression())),
		map[string]string{}}
}

var compacted = []string{"cleanup.policy", "compact"}

// update gives each of the first keys a new value. Its number identifies the value on the disk; see recordValue.
func (c *table) update(keys, firstNumber int) {
	for k := range keys {
		c.set(fmt.Sprint("key ", k), recordValue(firstNumber+k))
	}
}

// set writes one record. A nil value deletes the key.
func (c *table) set(key string, value []byte) {
	c.t.Helper()
	if err := c.client.ProduceSync(c.ctx(), &kgo.Record{Key: []byte(key), Value: value}).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
	if c.values[key] = string(value); value == nil {
		delete(c.values, key)
	}
}

func (c *table) alter(name, value string) { c.alterTopic("c", name, value) }

func (c *table) alterTopic(topic, name, value string) {
	c.t.Helper()
	change := []kadm.AlterConfig{{Name: name, Value: &value}}
	if _, err := kadm.NewClient(c.client).AlterTopicConfigs(c.ctx(), change, topic); err != nil {
		c.t.Fatal(err)
	}
}

// read checks that a node's replica begins at offset 0 and has the last value of each key. It counts the records.
func (c *table) read(id ids.NodeID) (records int, err error) {
	h := c.localReplica(id, "c")
	if h == nil {
		return 0, fmt.Errorf("the replica on node %d is closed", id)
	}
	got := map[string]string{}
	for at, end := ids.Offset(0), h.Offsets().HighWatermark; at < end; {
		res, err := h.Read(partition.ReadArgs{Offset: at, MaxBytes: 1 << 20, One: true})
		if err != nil || len(res.Batches) == 0 {
			return 0, errors.Join(err, fmt.Errorf("node %d does not return offset %d", id, at))
		}
		for _, b := range res.Batches {
			_, at = partition.BatchRange(b)
			_ = partition.EachRecord(b, func(r *partition.Record) {
				if got[string(r.Key)], records = string(r.Value), records+1; r.Value == nil {
					delete(got, string(r.Key))
				}
			})
		}
	}
	if !maps.Equal(got, c.values) {
		return 0, fmt.Errorf("node %d has wrong values for its %d keys, want %d keys", id, len(got), len(c.values))
	}
	return records, nil
}

// check waits until a node's replica holds exactly one record for each key.
func (c *table) check(id ids.NodeID) error {
	return within(time.Minute, func() error {
		records, err := c.read(id)
		if err == nil && records != len(c.values) {
			err = fmt.Errorf("node %d has %d records for %d keys", id, records, len(c.values))
		}
		return err
	})
}

func (c *table) checkAll() (err error) {
	for _, id := range c.all() {
		err = errors.Join(err, c.check(id))
	}
	return err
}

// absentReplica deletes a key while a replica is away for longer than delete.retention.ms. The other replicas delete
// their obsolete files and lose power. The key must not come back, and the log start must not move.
func absentReplica(t *testing.T) error {
	return onRepairBed(t, 3, func(b *repairBed) error {
		c := newTable(b)
		c.set("deleted", []byte("old"))
		away := c.leader("c", 0)%3 + 1
		c.stop(away)
		c.set("deleted", nil)
		for i := range 300 {
			if c.update(1, 1000+i); i == 100 {
				pass(time.Minute) // the next records go to another file
			}
		}
		pass(3 * time.Second) // the last checkpoint precedes the first pass
		c.alter("cleanup.policy", "compact")
		pass(20 * time.Second)
		for _, id := range c.all() {
			if id != away {
				if first := c.localReplica(id, "c").Files.Start(); first == 0 {
					return fmt.Errorf("node %d has deleted no file", id)
				}
				c.powerCut(id)
			}
		}
		c.start(c.all()...)
		return c.checkAll()
	})
}

func TestCompactionWithAbsentReplica(t *testing.T) {
	t.Parallel()
	if err := absentReplica(t); err != nil {
		t.Fatal(err)
	}
}

// Compacted records are repaired like other records, and files that begin after the horizon can be rebuilt.
func TestRepairCompacted(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		c := newTable(b, compacted...)
		c.update(100, 1000)
		pass(time.Minute)
		c.update(100, 2000)
		if err := c.checkAll(); err != nil {
			return err
		}
		b.write(bedRecords) // moves the generation out of the WAL
		pass(5 * time.Second)
		b.overwriteAll(1, 2050)
		b.stop(2)
		b.remove(2, ".idx")
		b.start(2)
		if err := c.checkAll(); err != nil || b.nodes[0].repairer.Stats().RepairedEntries == 0 {
			return errors.Join(err, fmt.Errorf("node 1: %+v", b.nodes[0].repairer.Stats()))
		}
		return nil
	})
}

// inWholePasses makes a replica clean as below cluster level 10, until the returned function is called.
func inWholePasses(h *hosting.Replica) (restore func()) {
	before, settings := *h.Settings(), *h.Settings()
	settings.CleanInSteps = false
	h.SetSettings(settings)
	return func() { h.SetSettings(before) }
}

// refusedPasses checks that a whole pass appends nothing if its result does not fit onto the disk or into the log.
func refusedPasses(b *repairBed, h *hosting.Replica) error {
	defer inWholePasses(h)()
	for _, tt := range []struct {
		room          int64
		entryBytesMax int
		want          string
	}{{10_000, 1 << 20, "free disk space"}, {1 << 30, 1000, "the log accepts"}} {
		cleaner := reclaim.NewCleaner(reclaim.CleanerConfig{
			Clock: b.nodes[0].raft, Room: func() int64 { return tt.room }, EntryBytesMax: tt.entryBytesMax,
			Limits: func() (int64, float64) { return 1 << 20, 1e12 }, Logger: slog.New(slog.DiscardHandler),
		})
		err := cleaner.CleanIfDue(b.ctx(), h, tt.entryBytesMax == 1000)
		if err == nil || !strings.Contains(err.Error(), tt.want) || cleaner.Stats().AppendedBytes > 0 {
			return errors.Join(err, fmt.Errorf("a pass has begun with %+v", tt))
		}
	}
	return nil
}

// A topic that is switched to compaction loses its old versions and its records without a key, and then refuses such
// records. A pass does not begin on a nearly full disk. After the switch back, retention deletes compacted records.
func TestChangeCleanupPolicy(t *testing.T) {
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		c := newTable(b)
		admin, h := kadm.NewClient(c.client), c.localReplica(1, "c")
		keyless := func() error { return c.client.ProduceSync(c.ctx(), kgo.StringRecord("no key")).FirstErr() }
		if err := keyless(); err != nil {
			return err
		}
		c.update(50, 1000)
		c.update(50, 2000)
		pass(time.Second)
		c.alter("cleanup.policy", "compact")
		if err := refusedPasses(b, h); err != nil {
			return err
		}
		deleted, _ := admin.DeleteRecords(c.ctx(), kadm.Offsets{"c": {0: {Topic: "c", At: 10}}})
		if err := c.checkAll(); err != nil || !errors.Is(deleted.Error(), kerr.PolicyViolation) ||
			!errors.Is(keyless(), kerr.InvalidRecord) {
			return errors.Join(err, fmt.Errorf("DeleteRecords: %w; no key: %w", deleted.Error(), keyless()))
		}
		c.alter("retention.ms", "1000")
		if pass(time.Minute); h.Offsets().LogStart != 0 {
			return errors.New("retention has deleted records of a compacted topic")
		}
		c.alter("cleanup.policy", "delete")
		if pass(time.Minute); h.Offsets().LogStart != h.Offsets().HighWatermark {
			return fmt.Errorf("retention has left %+v", h.Offsets())
		}
		return nil
	})
}

// Whenever compaction is turned off while a pass waits for its rate limit, that pass removes no record afterwards.
func TestCompactionTurnedOffDuringWait(t *testing.T) {
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		c := newTable(b)
		c.update(50, 1000)
		pass(time.Second)
		h := c.localReplica(1, "c")
		plain, compacting := *h.Settings(), *h.Settings()
		compacting.Compact = true
		for offAt := 1; ; offAt++ {
			waits := 0
			h.SetSettings(compacting)
			err := reclaim.NewCleaner(reclaim.CleanerConfig{
				Clock: b.nodes[0].raft, Room: func() int64 { return 1 << 30 }, PieceBytes: 8 << 10,
				Limits: func() (int64, float64) {
					if waits++; waits == offAt {
						h.SetSettings(plain)
					}
					return 1 << 20, 1e15
				},
			}).CleanIfDue(b.ctx(), h, false)
			if turnedOff := waits >= offAt; turnedOff == (h.Generation().Horizon > 0) {
				return errors.Join(err, fmt.Errorf("turned off in wait %d of %d: %+v", offAt, waits, h.Generation()))
			} else if !turnedOff {
				return errors.Join(err, c.checkAll())
			}
		}
	})
}

// Both features are refused below their level. While the level is raised, a group keeps committing. Its topic is then
// compacted by key, and a new coordinator finds the last offsets.
func TestOffsetsSwitchToCompaction(t *testing.T) {
	simulate(t, func(t *testing.T) {
		fourth := freeAddr(t)
		c := newTestCluster(t, 3, largeLog, func(cfg *Config) {
			cfg.Peers, cfg.Limits.RetentionEvery = append(cfg.Peers, Peer{Node: 4, Raft: fourth}), 50*time.Millisecond
			cfg.Broker = map[string]string{"offsets.topic.num.partitions": "1"}
		})
		c.topic("t", 20, 1)
		admin := kadm.NewClient(c.client())
		_, topicErr := admin.CreateTopic(c.ctx(), 1, 1, pairs(compacted), "c")
		if found := admin.FindTxnCoordinators(c.ctx(), "x")["x"]; !errors.Is(topicErr, kerr.PolicyViolation) ||
			!strings.Contains(found.ErrMessage, "dyno cluster upgrade") {
			t.Errorf("below the level: %v; %+v", topicErr, found)
		}
		commit := func(group string, at int64) {
			var list kadm.Offsets
			for p := range int32(20) {
				list.Add(kadm.Offset{Topic: "t", Partition: p, At: at, Metadata: strings.Repeat("m", 4000)})
			}
			if err := admin.CommitAllOffsets(c.ctx(), group, list); err != nil {
				t.Fatal(err)
			}
		}
		commit("idle", 7)
		n, upgraded := c.nodes[0], make(chan error, 1)
		defer otherNode{level: metadata.LevelNewest}.serve(t, fourth)()
		go func() {
			_, err := n.meta.Change(c.ctx(), &metadata.RegisterBroker{
				// Clients may send requests to any broker.
				Node: 4, Kafka: c.cfg[0].KafkaAddr, Raft: fourth, Admin: fourth,
			})
			if err == nil {
				_, err = n.Upgrade(c.ctx())
			}
			upgraded <- err
		}()
		var last int64
		until(t, "the offsets are compacted by key", func() bool {
			last++
			commit("busy", last)
			h := c.localReplica(1, coordinator.Topic)
			return h != nil && h.Generation().Horizon > 0
		})
		if err := <-upgraded; err != nil {
			t.Fatal(err)
		}
		c.transferLeadership(coordinator.Topic, c.leader(coordinator.Topic, 0)%3+1)
		for group, want := range map[string]int64{"idle": 7, "busy": last} {
			got, err := admin.FetchOffsets(c.ctx(), group)
			if o, _ := got.Lookup("t", 19); err != nil || o.At != want {
				t.Errorf("the group %s has the offset %d, want %d: %v", group, o.At, want, err)
			}
		}
	})
}
