package backup_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"dyno/engine/backup"
	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/simtest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// put writes one batch for each item of the form key=value to partition 0. An item without a value is a tombstone.
func put(t testing.TB, cl *kgo.Client, topic, items string) {
	t.Helper()
	for item := range strings.FieldsSeq(items) {
		key, value, ok := strings.Cut(item, "=")
		r := &kgo.Record{Topic: topic, Key: []byte(key)}
		if ok {
			r.Value = []byte(value)
		}
		if err := cl.ProduceSync(soon(t), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

// begin starts a transaction and writes to it.
func begin(t testing.TB, cl *kgo.Client, topic, items string) {
	t.Helper()
	if err := cl.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	put(t, cl, topic, items)
}

func transact(t testing.TB, cl *kgo.Client, outcome kgo.TransactionEndTry, topic, items string) {
	t.Helper()
	begin(t, cl, topic, items)
	finish(t, cl, outcome, topic)
}

// finish ends a transaction and waits for its marker in partition 0, which the coordinator writes after it has
// answered.
func finish(t testing.TB, cl *kgo.Client, outcome kgo.TransactionEndTry, topic string) {
	t.Helper()
	ctx := soon(t)
	end := func() int64 { return must(kadm.NewClient(cl).ListEndOffsets(ctx, topic))[topic][0].Offset }
	before := end()
	if err := cl.EndTransaction(ctx, outcome); err != nil {
		t.Fatal(err)
	}
	for tick := time.Tick(time.Millisecond); end() == before; {
		<-tick
	}
}

// startQuick starts a node that compacts often and creates the internal topics with one partition.
func startQuick(t *simtest.T) *cluster {
	c := format(t, 1, false)
	c.cfg[0].Limits.RetentionEvery = 20 * time.Millisecond
	c.cfg[0].Broker = map[string]string{"transaction.state.log.num.partitions": "1",
		"offsets.topic.num.partitions": "1"}
	c.open()
	return c
}

// stored lists the records of partition 0 as offset:key=value, including aborted records. It names each batch without
// a visible record, shows a placeholder as offset:-, and ends with the end offset.
func (c *cluster) stored(topic string) string {
	c.t.Helper()
	cl := c.client()
	defer cl.Close()
	md, err := kadm.NewClient(cl).Metadata(soon(c.t), topic)
	if err != nil {
		c.t.Fatal(err)
	}
	var out strings.Builder
	at, end := c.offsets(topic, 0)
	for at < end {
		req, rp := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		rp.FetchOffset, rp.PartitionMaxBytes = at, 1<<20
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: md.Topics[topic].ID,
			Partitions: []kmsg.FetchRequestTopicPartition{rp}}}
		resp, err := req.RequestWith(soon(c.t), cl.SeedBrokers()[0])
		if err != nil {
			c.t.Fatal(err)
		}
		for data := resp.Topics[0].Partitions[0].RecordBatches; len(data) > 0; {
			b, in, _ := partition.First(data)
			_, next := partition.BatchRange(b)
			data, at = data[len(b):], int64(next)
			if m, ok := partition.ParseMarker(b); ok && m.Producer == ids.NoProducer {
				fmt.Fprintf(&out, "%d:- ", next-1)
				continue
			}
			if in.Records == 0 || in.Transactional() {
				fmt.Fprintf(&out, "(records %d, transactional %v) ", in.Records, in.Transactional())
			}
			_ = partition.EachRecord(b, func(r *partition.Record) {
				fmt.Fprintf(&out, "%d:%s=%s ", r.Offset, r.Key, r.Value)
			})
		}
	}
	return fmt.Sprint(&out, "end ", end)
}

func (c *cluster) holds(topic, want string) {
	c.t.Helper()
	if got := c.stored(topic); got != want {
		c.t.Errorf("topic %s holds %q, want %q", topic, got, want)
	}
}

// awaitCleaned waits until compaction has removed all records whose description contains the text.
func (c *cluster) awaitCleaned(topic, text string) {
	c.t.Helper()
	for tick, ctx := time.Tick(20*time.Millisecond), soon(c.t); strings.Contains(c.stored(topic), text); <-tick {
		if ctx.Err() != nil {
			c.t.Fatalf("topic %s still holds %s", topic, c.stored(topic))
		}
	}
}

func (c *cluster) set(topic, key, value string) {
	c.t.Helper()
	res, err := c.admin().AlterTopicConfigs(soon(c.t), []kadm.AlterConfig{{Name: key, Value: &value}}, topic)
	if err != nil || res[0].Err != nil {
		c.t.Fatal(err, res)
	}
}

// takeTiny makes a backup that reads one batch at a time, and stores each batch as an object.
func (c *cluster) takeTiny(to backup.Place) (*backup.Manifest, int64) {
	c.t.Helper()
	m, bytes, err := backup.Backup(soon(c.t), to,
		backup.Source{Client: c.opts(), ObjectBytes: 1, RetryTimeout: 200 * time.Millisecond})
	if err != nil {
		c.t.Fatal(err)
	}
	return m, bytes
}

// restored restores the newest backup into a new cluster.
func restored(t *simtest.T, from backup.Place) *cluster {
	t.Helper()
	c := startQuick(t)
	if _, err := backup.Restore(soon(t), from, backup.Target{Client: c.opts()}); err != nil {
		t.Fatal(err)
	}
	return c
}

func wantFormat(t testing.TB, from backup.Place, m *backup.Manifest, format int) {
	t.Helper()
	b, err := from.Get(t.Context(), "backups/"+m.Name+".json", 1<<20)
	if err != nil || !strings.HasPrefix(string(b), fmt.Sprintf(`{"format":%d,`, format)) {
		t.Errorf("the manifest begins with %.12s, want format %d: %v", b, format, err)
	}
}

// TestTransactions: a backup has only the committed records, and is incremental.
func TestTransactions(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		old, to := startQuick(t), place(t, t.TempDir())
		old.topic("t", 1, nil)
		old.topic("void", 1, nil)
		x, y := old.client(kgo.TransactionalID("x")), old.client(kgo.TransactionalID("y"))
		put(t, old.client(), "t", "a=plain")
		m, _ := old.takeTiny(to)
		wantFormat(t, to, m, 1)

		transact(t, x, kgo.TryAbort, "void", "a=aborted")
		begin(t, y, "t", "b=aborted")
		transact(t, x, kgo.TryCommit, "t", "c=1 c=2")
		put(t, y, "t", "d=aborted")
		finish(t, y, kgo.TryAbort, "t")
		transact(t, y, kgo.TryCommit, "t", "e=3")
		begin(t, x, "t", "f=open")
		old.commit("g", "t", 11)
		m, _ = old.takeTiny(to)
		wantFormat(t, to, m, 3)
		if w := m.Warnings(); len(w) != 1 || m.Groups[0].Offsets[0].Offset != 10 {
			t.Errorf("warnings %q, groups %+v", w, m.Groups)
		}
		if r, err := backup.OpenRecords(t.Context(), to); err != nil {
			t.Fatal(err)
		} else if from, end := r.Range(ids.TopicID(must(old.admin().Metadata(soon(t))).Topics["t"].ID),
			0); from != end {
			t.Errorf("a new replica would copy the offsets [%d, %d) from a backup with gaps", from, end)
		}

		c := startQuick(t)
		if _, err := backup.Restore(soon(t), &failing{Place: to, left: 2},
			backup.Target{Client: c.opts()}); !errors.Is(err, errBroken) {
			t.Fatal(err)
		}
		must(backup.Restore(soon(t), to, backup.Target{Client: c.opts()}))
		c.cut()
		c.holds("t", "0:a=plain 1:- 2:c=1 3:c=2 4:- 5:- 6:- 7:e=3 8:- 9:- end 10")
		c.holds("void", "0:- 1:- end 2")
		put(t, c.client(), "t", "g=next")
		reader := c.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(8)}}))
		if got := reader.PollFetches(soon(t)).Records(); len(got) != 1 || got[0].Offset != 10 {
			t.Errorf("a consumer in the last gap has read %v", got)
		}

		finish(t, x, kgo.TryAbort, "t")
		two := int64(2 * len(partition.Placeholder(0, 0)))
		if m, bytes := old.takeTiny(to); bytes != two || len(m.Warnings()) > 0 || m.Topics[0].Partitions[0].End != 11 {
			t.Errorf("the next backup has stored %d bytes: %+v", bytes, m.Topics[0])
		}
	})
}

// TestBehindOpenTransaction: an open transaction keeps no committed record out of a backup, and is part of the next
// backup once it has committed.
func TestBehindOpenTransaction(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, to := startQuick(t), place(t, t.TempDir())
		c.topic("t", 1, nil)
		slow, quick := c.client(kgo.TransactionalID("slow")), c.client(kgo.TransactionalID("quick"))
		begin(t, quick, "t", "a=aborted")
		begin(t, slow, "t", "b=slow")
		put(t, quick, "t", "c=aborted")
		finish(t, quick, kgo.TryAbort, "t")
		transact(t, quick, kgo.TryCommit, "t", "d=1")
		put(t, c.client(), "t", "e=plain")
		begin(t, quick, "t", "f=open")
		c.takeTiny(to)
		restored(t, to).holds("t", "0:- 1:- 2:- 3:- 4:d=1 5:- 6:e=plain 7:- end 8")
		finish(t, slow, kgo.TryCommit, "t")
		c.takeTiny(to)
		restored(t, to).holds("t", "0:- 1:b=slow 2:- 3:- 4:d=1 5:- 6:e=plain 7:- 8:- end 9")
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// afterRequest is a client hook that calls a function after each response to one kind of request.
type afterRequest struct {
	key  kmsg.Key
	call func()
}

func (a afterRequest) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == int16(a.key) {
		a.call()
	}
}

// TestOffsetsOfTransactions: a backup has the group offsets of committed transactions only, and waits for an open
// transaction that hides the records of a committed transaction.
func TestOffsetsOfTransactions(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := startQuick(t)
		c.topic("in", 1, nil)
		c.topic("out", 1, nil)
		put(t, c.client(), "in", "a=1 a=2")
		blocker, worker := c.client(kgo.TransactionalID("blocker")), c.client(kgo.TransactionalID("worker"))
		stage := func(offset int64) {
			req, p := kmsg.NewPtrTxnOffsetCommitRequest(), kmsg.NewTxnOffsetCommitRequestTopicPartition()
			req.TransactionalID, req.Group, p.Offset = "worker", "g", offset
			req.ProducerID, req.ProducerEpoch, _ = worker.ProducerID(soon(t))
			req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "in",
				Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p}}}
			if code := must(req.RequestWith(soon(t), worker)).Topics[0].Partitions[0].ErrorCode; code != 0 {
				t.Fatalf("error code %d", code)
			}
		}
		begin(t, blocker, "out", "b=aborted")
		begin(t, worker, "out", "a=1")
		stage(1)
		finish(t, worker, kgo.TryCommit, "out")
		c.topic("__elsewhere", 1, nil)
		begin(t, worker, "__elsewhere", "a=2")
		stage(2)

		lists, to := 0, place(t, t.TempDir())
		m, _, err := backup.Backup(soon(t), to, backup.Source{Client: append(c.opts(),
			kgo.WithHooks(afterRequest{kmsg.ListOffsets, func() {
				if lists++; lists == 6 { // the backup has asked for the last stable offsets twice
					_ = blocker.EndTransaction(soon(t), kgo.TryAbort)
				}
			}}))})
		if err != nil || len(m.Topics) != 2 || m.Groups[0].Offsets[0].Offset != 1 {
			t.Fatalf("%+v, %v", m, err)
		}
		restored(t, to).holds("out", "0:- 1:a=1 2:- 3:- end 4")
	})
}

// eager returns the configs of a topic that is compacted at once and loses its tombstones soon.
func eager(policy string) map[string]string {
	return map[string]string{"cleanup.policy": policy, "max.compaction.lag.ms": "1", "delete.retention.ms": "0"}
}

// TestCompactedBetweenBackups: a key stays deleted although its tombstone is in no backup, even if the topic is no
// longer compacted and the last batch of the earlier backup is unchanged.
func TestCompactedBetweenBackups(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, to := startQuick(t), place(t, t.TempDir())
		c.topic("t", 1, eager("delete"))
		put(t, c.client(), "t", "gone=1 a=1")
		c.takeTiny(to)
		c, to = restored(t, to), place(t, t.TempDir()) // restored batches have no producer that compaction would remove
		c.takeTiny(to)
		put(t, c.client(), "t", "gone b=1")
		c.set("t", "cleanup.policy", "compact")
		c.awaitCleaned("t", "gone")
		c.set("t", "cleanup.policy", "delete")
		c.set("t", "delete.retention.ms", "3600000")
		for i := range 2 { // the second backup finds the objects of both earlier backups
			if _, bytes := c.takeTiny(to); i > 0 && bytes > 0 {
				t.Errorf("%d bytes were stored again", bytes)
			}
			restored(t, to).holds("t", "1:a=1 3:b=1 end 4")
		}
	})
}

// TestCompactedDuringBackup: compaction that overtakes a backup neither loses a key nor brings a key back.
func TestCompactedDuringBackup(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ before, during, cleaned, want string }{
		"replaced": {"a=1 b=old", "c=1 b=new", "old", "0:a=1 2:c=1 3:b=new end 4"},
		"deleted":  {"gone=1 a=1 gone b=1", "", "gone", "1:a=1 3:b=1 end 4"},
	} {
		simtest.Parallel(t, name, func(t *simtest.T) {
			c, to := startQuick(t), place(t, t.TempDir())
			c.topic("t", 1, eager("delete"))
			put(t, c.client(), "t", test.before)
			c.takeTiny(&failing{Place: to, then: func() {
				put(t, c.client(), "t", test.during)
				c.set("t", "cleanup.policy", "compact")
				c.awaitCleaned("t", test.cleaned)
			}})
			restored(t, to).holds("t", test.want)
		})
	}
}

// TestCompactedOnAnotherBroker: a quick copy can miss a tombstone too, if the first broker was far behind the second.
// The test shortens the tombstone's life instead of waiting.
func TestCompactedOnAnotherBroker(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, to := format(t, 2, false), place(t, t.TempDir())
		for i := range c.cfg {
			c.cfg[i].Limits.RetentionEvery = 20 * time.Millisecond
		}
		c.open()
		c.topic("t", 1, map[string]string{"max.compaction.lag.ms": "1", "delete.retention.ms": "3600000"})
		if must(c.admin().Metadata(soon(t), "t")).Topics["t"].Partitions[0].Replicas[0] == 1 {
			c.move("t", 0) // awaitCleaned reads from node 1
		}
		put(t, c.client(), "t", "gone=1 a=1 gone b=1")
		_, _, err := backup.Backup(soon(t), &failing{Place: to, then: func() {
			c.move("t", 0)
			c.set("t", "delete.retention.ms", "0")
			c.set("t", "cleanup.policy", "compact")
			c.awaitCleaned("t", "gone")
		}}, backup.Source{Client: c.opts(), ObjectBytes: 1})
		if err != nil {
			t.Fatal(err)
		}
		if got := restored(t, to).stored("t"); strings.Contains(got, "gone=1") && !strings.Contains(got, "2:gone=") {
			t.Errorf("the backup has a deleted key without its tombstone: %s", got)
		}
	})
}

// TestCompactedInterrupted: a backup does not resume from objects that have missed a tombstone.
func TestCompactedInterrupted(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, to := startQuick(t), place(t, t.TempDir())
		c.topic("t", 1, eager("delete"))
		put(t, c.client(), "t", "gone=1 gone a=1 b=1")
		interrupted := &failing{Place: &failing{Place: to, left: 2}, then: func() {
			c.set("t", "cleanup.policy", "compact")
			c.awaitCleaned("t", "gone")
			c.set("t", "cleanup.policy", "delete")
		}}
		_, _, err := backup.Backup(soon(t), interrupted, backup.Source{Client: c.opts(), ObjectBytes: 1})
		if !errors.Is(err, errBroken) {
			t.Fatal(err)
		}
		c.takeTiny(to)
		restored(t, to).holds("t", "2:a=1 3:b=1 end 4")
	})
}

// TestRestorePolicy: a topic keeps its cleanup policy whatever the defaults of the two clusters are.
func TestRestorePolicy(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		compacting, deleting := startQuick(t), startQuick(t)
		must(compacting.admin().AlterBrokerConfigs(soon(t), []kadm.AlterConfig{
			{Name: "log.cleanup.policy", Value: new("compact")}}))
		compacting.topic("table", 1, map[string]string{"retention.ms": "1"})
		put(t, compacting.client(), "table", "a=old a=new b=1")
		deleting.topic("stream", 1, nil)
		tables, streams := place(t, t.TempDir()), place(t, t.TempDir())
		compacting.takeTiny(tables)
		deleting.takeTiny(streams)

		r := must(backup.Restore(soon(t), tables, backup.Target{Client: deleting.opts()}))
		deleting.set("table", "max.compaction.lag.ms", "1")
		deleting.awaitCleaned("table", "old")
		deleting.holds("table", "1:a=new 2:b=1 end 3")
		if len(r.Notes) > 0 {
			t.Errorf("retention does not apply to the topic, but the restore notes %q", r.Notes)
		}
		must(backup.Restore(soon(t), streams, backup.Target{Client: compacting.opts()}))
		if err := compacting.client().ProduceSync(soon(t), &kgo.Record{Topic: "stream"}).FirstErr(); err != nil {
			t.Errorf("a record without a key: %v", err)
		}

		low := format(t, 3, false) // the level stays low until all nodes have started
		low.cfg, low.nodes = low.cfg[:2], low.nodes[:2]
		low.open()
		_, err := backup.Restore(soon(t), tables, backup.Target{Client: low.opts()})
		if err == nil || !strings.Contains(err.Error(), "need cluster level 8") {
			t.Errorf("a cluster at a low level: %v", err)
		}
	})
}
