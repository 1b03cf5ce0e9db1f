package engine

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"dyno/engine/internal/txn"
	"dyno/engine/partition"
)

func oneTransactionShard(c *Config) {
	c.Broker = map[string]string{"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}
}

// onBothProtocols runs a scenario with a transactional producer of each protocol. The topics a and b exist.
func onBothProtocols(t *testing.T, scenario func(*repairBed, *kgo.Client) error) {
	t.Parallel()
	for name, versions := range map[string]*kversion.Versions{"old": kversion.V3_7_0(), "KIP-890": kversion.Stable()} {
		t.Run(name, func(t *testing.T) {
			wantOnRepairBed(t, 3, func(b *repairBed) error {
				b.awaitNewestLevel()
				b.topic("a", 1, 3)
				b.topic("b", 1, 3, "retention.ms", "1000")
				return scenario(b, b.client(kgo.TransactionalID("x"), kgo.MaxVersions(versions),
					kgo.TransactionTimeout(5*time.Minute)))
			}, oneTransactionShard)
		})
	}
}

// begin begins a transaction, and writes a value to each topic.
func (b *repairBed) begin(producer *kgo.Client, value string, topics ...string) {
	b.t.Helper()
	// A client that has not yet seen the cluster's features begins with the old protocol.
	err := errors.Join(producer.Ping(b.ctx()), producer.BeginTransaction())
	for _, topic := range topics {
		record := &kgo.Record{Topic: topic, Value: []byte(value)}
		err = errors.Join(err, producer.ProduceSync(b.ctx(), record).FirstErr())
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

// wantCommitted waits until no replica of a topic has an open transaction, and checks the values that are committed.
func (b *repairBed) wantCommitted(topic string, want ...string) error {
	return within(30*time.Second, func() error {
		for _, id := range b.all() {
			h := b.localReplica(id, topic)
			var got []string
			for at, o := h.Offsets().LogStart, h.Offsets(); at < o.HighWatermark; {
				res, err := h.Read(partition.ReadArgs{Offset: at, MaxBytes: 1, One: true, Committed: true})
				if err != nil || len(res.Batches) == 0 {
					return errors.Join(err, fmt.Errorf("%s on node %d has %+v", topic, id, o))
				}
				batch := res.Batches[0]
				if _, ends := partition.ParseMarker(batch); !ends && !partition.IsAborted(batch, res.Aborted) {
					_ = partition.EachRecord(batch, func(r *partition.Record) { got = append(got, string(r.Value)) })
				}
				_, at = partition.BatchRange(batch)
			}
			if !slices.Equal(got, want) {
				return fmt.Errorf("%s on node %d has %q, want %q", topic, id, got, want)
			}
		}
		return nil
	})
}

// The whole cluster loses power directly after a decision, and also while a transaction is open.
func TestTransactionsSurvivePowerCuts(t *testing.T) {
	onBothProtocols(t, func(b *repairBed, producer *kgo.Client) (err error) {
		cut := func() {
			b.powerCut(b.all()...)
			b.start(b.all()...)
		}
		for _, value := range []string{"first", "aborted", "last"} {
			if b.begin(producer, value, "a", "a"); value == "last" {
				cut()
			}
			err = errors.Join(err, producer.EndTransaction(b.ctx(), value != "aborted"))
			cut()
		}
		b.write(bedRecords) // moves the transactions out of the WAL
		cut()
		return errors.Join(err, b.wantCommitted("a", "first", "first", "last", "last"))
	})
}

// A transaction commits although one of its topics is deleted, and retention has passed its records in another topic.
func TestTransactionOutlivesItsRecords(t *testing.T) {
	onBothProtocols(t, func(b *repairBed, producer *kgo.Client) error {
		b.topic("gone", 1, 3)
		b.begin(producer, "first", "a", "b", "gone")
		_, err := kadm.NewClient(b.client()).DeleteTopic(b.ctx(), "gone")
		if pass(2 * time.Minute); b.localReplica(1, "b").Offsets().LogStart != 1 {
			return fmt.Errorf("retention has left %+v", b.localReplica(1, "b").Offsets())
		}
		err = errors.Join(err, producer.EndTransaction(b.ctx(), kgo.TryCommit))
		b.begin(producer, "second", "a")
		err = errors.Join(err, producer.EndTransaction(b.ctx(), kgo.TryCommit))
		return errors.Join(err, b.wantCommitted("a", "first", "second"), b.wantCommitted("b"))
	})
}

// If the coordinator's state is lost, an operator can find the open transaction and abort it.
func TestAbortHangingTransaction(t *testing.T) {
	onBothProtocols(t, func(b *repairBed, producer *kgo.Client) error {
		b.begin(producer, "hanging", "a")
		admin := kadm.NewClient(b.client())
		listed, listErr := admin.ListTransactions(b.ctx(), nil, []string{"Ongoing"})
		b.allowInternalDeletion()
		_, deleteErr := admin.DeleteTopic(b.ctx(), txn.Topic)
		described, err := admin.DescribeProducers(b.ctx(), kadm.TopicsSet{"a": {0: {}}})
		open := described.SortedProducers()
		if len(open) != 1 || open[0].CurrentTxnStartOffset != 0 || listed["x"].ProducerID != open[0].ProducerID {
			return errors.Join(err, listErr, fmt.Errorf("transactions %+v, producers %+v", listed, open))
		}
		_, err = admin.WriteTxnMarkers(b.ctx(), kadm.TxnMarkers{
			ProducerID: open[0].ProducerID, ProducerEpoch: open[0].ProducerEpoch, Topics: kadm.TopicsSet{"a": {0: {}}},
		})
		return errors.Join(err, deleteErr, b.wantCommitted("a"))
	})
}

// The nodes exchange transactional ids as JSON, which would turn an id that is not UTF-8 into another id.
func TestTransactionalIDMustBeUTF8(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.awaitNewestLevel()
		_, _, err := b.client(kgo.TransactionalID("x\xff")).ProducerID(b.ctx())
		if !errors.Is(err, kerr.InvalidRequest) {
			return fmt.Errorf("InitProducerId returned %v", err)
		}
		return nil
	}, oneTransactionShard)
}

// A batch that a full disk refuses does not add its partition to the transaction, because the disk could refuse the
// marker too.
func TestRefusedBatchJoinsNoTransaction(t *testing.T) {
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		b.awaitNewestLevel()
		b.topic("a", 1, 1)
		b.topic("b", 1, 1)
		producer, filler := b.client(kgo.TransactionalID("x"), kgo.TransactionTimeout(5*time.Minute)), b.client()
		b.begin(producer, "first", "a")
		b.mem[0].SetRoom(1)
		// The offloader can still empty some segments, so keep filling until the disk stays full.
		for i, hadRoom := 0, time.Now(); time.Since(hadRoom) < 10*time.Second; i++ {
			if i == 10_000 {
				return errors.New("the disk does not stay full")
			}
			if !b.nodes[0].Status().DiskFull {
				hadRoom = time.Now()
				filler.Produce(b.ctx(), &kgo.Record{Topic: "t", Value: recordValue(i)}, nil)
			}
			pass(10 * time.Millisecond)
		}
		producer.Produce(b.ctx(), &kgo.Record{Topic: "b", Value: []byte("second")}, nil)
		pass(2 * time.Second)
		described, err := kadm.NewClient(filler).DescribeTransactions(b.ctx(), "x")
		if topics := described["x"].Topics.Topics(); !slices.Equal(topics, []string{"a"}) {
			return errors.Join(err, fmt.Errorf("the transaction has the topics %q", topics))
		}
		b.mem[0].SetRoom(1 << 40)
		err = errors.Join(producer.Flush(b.ctx()), producer.EndTransaction(b.ctx(), kgo.TryCommit))
		return errors.Join(err, b.wantCommitted("a", "first"), b.wantCommitted("b", "second"))
	}, oneTransactionShard, func(c *Config) { c.WAL.BudgetBytes = 1 << 30 })
}
