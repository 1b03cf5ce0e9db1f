package engine

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/wal/vfs"
)

// A cluster member that is started without its peers does not elect itself, which would fork the history.
func TestClusterForgottenPeers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.stop(1)
		alone := c.cfg[0]
		alone.Peers = nil
		if n, err := Open(alone); !errors.Is(err, ErrConfig) {
			t.Errorf("open without peers: %v", err)
			if err == nil {
				_ = n.Close()
			}
		}
		c.topic("t", 1, 3)
		c.produce("t", 0, 10)
		c.start(1)
		c.stop(2)
		c.produce("t", 10, 10)
		c.consume("t", 20)
	})
}

// A node whose disk hangs without returning errors loses its leaderships. The node still responds to its peers, but the
// partitions that it leads cannot make progress.
func TestClusterHungDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var gates []*vfs.Gate
		c := newTestCluster(t, 3, func(cfg *Config) {
			g := vfs.NewGate(vfs.OpDatasync)
			gates = append(gates, g)
			cfg.FS = vfs.NewFaulty(cfg.FS, g.Plan)
		})
		c.topic("t", 3, 3)
		c.produce("t", 0, 30)
		hung := c.leader("t", 0)
		gates[hung-1].Shut()
		defer gates[hung-1].Open()
		c.produce("t", 30, 30)
		for p := range int32(3) {
			if c.leader("t", p) == hung {
				t.Errorf("node %d, whose disk hangs, leads partition %d", hung, p)
			}
		}
		gates[hung-1].Open()
		c.consume("t", 60)
		c.stop(hung%3 + 1) // the majority now needs the node whose disk hung
		c.produce("t", 60, 30)
		c.consume("t", 90)
	})
}

// awaitPreferredLeader waits until the preferred leader of partition 0 leads, and returns it. Any other leader
// transfers its leadership automatically.
func (c *testCluster) awaitPreferredLeader(topic string) (lead ids.NodeID) {
	c.t.Helper()
	until(c.t, "the preferred leader leads", func() bool {
		lead = c.leader(topic, 0)
		t, ok := c.nodes[lead-1].meta.Image().Topic(topic)
		return ok && t.Partitions[0].Replicas[0].Node == lead
	})
	return lead
}

// If an entry is too large for one node's WAL segments, that node stores it all the same, and keeps serving.
func TestClusterSmallerSegments(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nth := 0
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.WAL = WALConfig{SegmentBytes: 2 << 20, BudgetBytes: 1 << 30}
			if nth++; nth == 3 {
				cfg.WAL.SegmentBytes = 512 << 10
			}
		})
		until(t, "there is a controller", func() bool { return c.nodes[0].meta.Controller() > 0 })
		if c.nodes[0].meta.Controller() == 3 { // node 3 would reject the config
			c.stop(3)
			until(t, "another node is the controller", func() bool { return c.nodes[0].meta.Controller()%3 > 0 })
			c.start(3)
		}
		max := "1900000"
		_, err := kadm.NewClient(c.client()).CreateTopic(c.ctx(), 1, 3, map[string]*string{"max.message.bytes": &max},
			"big")
		if err != nil {
			t.Fatal(err)
		}
		c.topic("t", 1, 3)
		if c.leader("big", 0) == 3 { // node 3 would reject the entry
			c.stop(3)
			until(t, "another node leads", func() bool { return c.leader("big", 0) != 3 })
			c.start(3)
		}
		cl := c.newProducer(kgo.DefaultProduceTopic("big"), kgo.ProducerBatchMaxBytes(1_800_000),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		if err := cl.ProduceSync(c.ctx(), &kgo.Record{Value: make([]byte, 1_500_000)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		c.awaitSameState("big", 1, 3)
		c.stop(1) // the majority now needs node 3
		c.produce("t", 0, 100)
		c.consume("t", 100)
	})
}
