package engine

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestReadyOnceCaughtUp restarts a follower so quickly that it stays in the in-sync set. The leader throttles the
// missing batches, and the follower must not be ready until it has them all.
func TestReadyOnceCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, localPeers(t, 3), 3)
		for i := range c.cfg {
			largeLog(&c.cfg[i])
			c.cfg[i].WAL.TailBytes, c.cfg[i].Limits.CatchUpBytesPerSecond = 64<<10, 1<<20
		}
		c.start(c.all()...)
		until(t, "all nodes have registered", func() bool { return len(c.nodes[0].meta.Image().Brokers()) == 3 })
		c.createTopicOn("t", 1, 2, 3)
		until(t, "all replicas are in sync", func() bool { return inSyncReplicas(c.nodes[2]) == 3 })
		c.powerCut(3)
		const batches = 12
		cl := c.newProducer(kgo.DefaultProduceTopic("t"),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		for range batches {
			if err := cl.ProduceSync(c.ctx(), kgo.SliceRecord(make([]byte, 500<<10))).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		c.start(3)
		ready := c.nodes[2].pages.Readiness
		if err := ready.Check(); err == nil || !strings.Contains(err.Error(), CatchingUp) {
			t.Errorf("after the start: got %v, want %q", err, CatchingUp)
		}
		for end := time.Now().Add(time.Minute); ready.Check() != nil; time.Sleep(50 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal(ready.Check())
			}
		}
		if got := c.localReplica(3, "t").Offsets().HighWatermark; got != batches {
			t.Errorf("the node is ready with %d of %d batches", got, batches)
		}
	})
}

// A node is not ready while a replica waits for its repair, because the replica does not vote.
func TestReadyOnceRepaired(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.stop(3)
		b.remove(3, ".log")
		b.start(3)
		ready := b.nodes[2].pages.Readiness
		for end := time.Now().Add(time.Minute); ready.Check() != nil; time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				return ready.Check()
			}
		}
		return b.readRange(3, 0, b.records)
	})
}
