package engine

import (
	"context"
	"sync"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/transport"
	"dyno/wal/vfs"
)

// /metrics counts how often each limit is reached. Each of these tests reaches one limit at its default value.

// wantCounted calls hit until the named counter has increased by at least by. The counter must be exported from the
// start.
func (b *testNode) wantCounted(name string, by float64, hit func()) {
	b.t.Helper()
	before, ok := b.metrics()[name]
	if !ok {
		b.t.Fatalf("/metrics does not export %s", name)
	}
	until(b.t, name+" increases", func() bool {
		hit()
		return b.metrics()[name] >= before+by
	})
}

func TestMetricsCountStrays(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		b := &testNode{t: t, node: c.nodes[0]}
		strays := make([]transport.Envelope, 1000) // startup also causes a few stray messages
		for i := range strays {
			strays[i].Group = 1 << 40
		}
		b.wantCounted("dyno_raft_stray_messages_total", float64(len(strays)), func() {
			c.nodes[1].peers.Transport.Send(1, transport.Control, strays)
		})
	})
}

// Without a majority no read completes, so all reads stay pending.
func TestMetricsCountReadsRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const waitMax = 10_000 // replica.Config.ReadsMax
		c := newTestCluster(t, 2)
		c.stop(2)
		b := &testNode{t: t, node: c.nodes[0]}
		ctx, cancel := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		b.wantCounted("dyno_raft_reads_refused_total", 1, sync.OnceFunc(func() {
			for range waitMax + 1 {
				wg.Go(func() { _, _ = b.node.meta.Group.ReadIndex(ctx) }) // ends with ctx
			}
		}))
	})
}

// parkedReply marks a WaitGroup as done for each completed append.
type parkedReply struct{ *sync.WaitGroup }

// Appended implements partition.Reply.
func (r parkedReply) Appended(*partition.Append) { r.Done() }

// While a sync hangs, duplicates of its batch wait for it, up to a limit.
func TestMetricsCountDuplicatesRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const name = "dyno_partition_duplicates_refused_total"
		gate := vfs.NewGate(vfs.OpDatasync)
		b := newTestNode(t, faulty(gate.Plan, nil))
		t.Cleanup(gate.Open) // before the node is closed
		b.topic("t", 1)
		part := b.partition("t", 0)
		var open sync.WaitGroup
		gate.Shut()
		b.wantCounted(name, 1, func() {
			for range 100 { // during a sync, the worker processes queued proposals only once per 256 KiB
				a := &partition.Append{Reply: parkedReply{&open}}
				a.Data, a.Wait = sequenced(1, 7, 0, 0), replica.WaitCommit
				info, err := partition.ParseBatch(a.Data)
				if err != nil {
					t.Fatal(err)
				}
				a.Batch = info
				open.Add(1)
				if err := part.Append(a); err != nil {
					t.Fatal(err)
				}
			}
		})
		gate.Open()
		open.Wait()
		refused := b.metrics()[name]
		if _, err := b.admin().DeleteTopic(testCtx(t), "t"); err != nil {
			t.Fatal(err)
		}
		until(t, "the partition is gone", func() bool { return b.metrics()["dyno_partitions"] == 0 })
		if got := b.metrics()[name]; got != refused {
			t.Errorf("%s changed from %v to %v when the partition was deleted", name, refused, got)
		}
	})
}

// On a full disk, a partition remembers a limited number of the producers that it rejected.
func TestMetricsCountRefusalsForgotten(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) { smallLog(c); c.WAL.BudgetBytes = 1 << 30 })
		b.topic("t", 1)
		b.produceUntilFull("t")
		cl, producer := b.client(byName()), ids.ProducerID(0)
		b.wantCounted("dyno_kafka_refusals_forgotten_total", 1, func() {
			for range 1000 {
				producer++
				b.rawProduce(cl, "t", 0, sequenced(uint64(producer), int64(producer), 0, 0))
			}
		})
	})
}
