package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/internal/sleep"
)

// The test's network and disks take no time, so a follower that has not applied a record at once waits for a tick.
func TestOnlyAFollowerWithConsumersLearnsOfACommitAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		racks := []string{"a", "b", "c"}
		c := newTestCluster(t, 3, noAutoRebalance, func(cfg *Config) { cfg.Rack, racks = racks[0], racks[1:] })
		topic := &metadata.CreateTopic{Name: "t", ID: ids.TopicID{1}, Partitions: [][]ids.NodeID{{1, 2, 3}}}
		if _, err := c.nodes[0].meta.Change(c.ctx(), topic); err != nil {
			t.Fatal(err)
		}
		c.produce("t", 0, 10)
		c.awaitRedirectsTo(3)
		near := c.client(withoutDelay(t), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.Rack("c"))
		until(t, "the consumer fetches from its rack", func() bool {
			near.PollRecords(c.ctx(), 10)
			return c.nodes[2].front.Snapshot().Requests["Fetch"] > 0
		})
		sleep.For(c.ctx(), time.Second) // the nodes' reports reach the leader
		highWatermark := func(node int) ids.Offset {
			return c.nodes[node-1].replicas.Directory.ByID(topic.ID, 0).Offsets().HighWatermark
		}
		producer, late := c.client(kgo.DefaultProduceTopic("t"), kgo.ProducerLinger(0)), 0
		// A notice does not wait if both followers have synced before the leader, so one late commit must suffice.
		for i := 0; i < 10 || late == 0 && i < 1000; i++ {
			if err := producer.ProduceSync(c.ctx(), kgo.StringRecord("x")).FirstErr(); err != nil {
				t.Fatal(err)
			}
			if synctest.Wait(); highWatermark(3) != highWatermark(1) {
				t.Fatal("the consumer's node has not learnt of a commit")
			}
			if highWatermark(2) < highWatermark(1) {
				late++
			}
			sleep.For(c.ctx(), 7*time.Millisecond) // on the simulated clock
		}
		if late == 0 {
			t.Error("a node without consumers got every commit at once")
		}
	})
}
