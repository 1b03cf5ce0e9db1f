package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/transport/transporttest"
	"dyno/wal/vfs"
)

// TestNewPartitionNamesALeader checks the reported leader of a partition that no replica has opened, before its first
// election.
func TestNewPartitionNamesALeader(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t).node.backend
		topic := &metadata.Topic{Partitions: []metadata.Partition{{Replicas: []metadata.Replica{{Node: 1}}}}}
		if leader := b.View(topic, true).Partitions[0].Leader; leader != 1 {
			t.Errorf("clients see leader %d, want 1", leader)
		}
		if leader := b.View(topic, false).Partitions[0].Leader; leader != 0 {
			t.Errorf("the status shows leader %d, want none", leader)
		}
		topic.Partitions[0].Replicas = []metadata.Replica{{Node: 1}, {Node: 2}}
		if leader := b.View(topic, true).Partitions[0].Leader; leader != 0 {
			t.Errorf("without a majority clients see leader %d, want none", leader)
		}
	})
}

// TestGroupsTopicGrows creates the topic on one node, and then adds two nodes.
func TestGroupsTopicGrows(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(c *Config) { c.Broker = map[string]string{"offsets.topic.num.partitions": "2"} })
		c.awaitNewestLevel()
		b := c.nodes[0].backend
		if err := b.CreateTopics(c.ctx(), []kafka.NewTopic{{Name: coordinator.Topic}}, false)[0].Err; err != nil {
			t.Fatal(err)
		}
		c.add()
		c.add()
		until(t, "each partition has three replicas in sync", func() bool {
			topic, _ := b.Topic(coordinator.Topic)
			return !slices.ContainsFunc(topic.Partitions, func(p kafka.PartitionView) bool { return len(p.ISR) != 3 })
		})
	})
}

// BenchmarkCreateTopic creates topics of six partitions and three replicas, through each of three quiet nodes on the
// real disk in turn. The target is 100 ms for each request.
func BenchmarkCreateTopic(b *testing.B) {
	var peers []Peer
	for id := range ids.NodeID(3) {
		peers = append(peers, Peer{Node: id + 1, Raft: transporttest.FreeAddr(b)})
	}
	nodes, errs := make([]*Node, len(peers)), make([]error, len(peers))
	var starting sync.WaitGroup
	for i, p := range peers {
		cfg := Config{
			DataDir: b.TempDir(), FS: vfs.OS(), Peers: peers, RaftAddr: p.Raft, KafkaAddr: transporttest.FreeAddr(b),
			AdminAddr: "127.0.0.1:0", WAL: testLog(), Log: slog.New(slog.DiscardHandler),
		}
		starting.Go(func() {
			if errs[i] = Format(cfg.FS, cfg.DataDir, "bed", p.Node); errs[i] == nil {
				nodes[i], errs[i] = Open(cfg)
				b.Cleanup(func() { _ = nodes[i].Close() })
			}
		})
	}
	starting.Wait()
	if errors.Join(errs...) != nil {
		b.Fatal(errs)
	}
	var times []time.Duration
	for i := 0; b.Loop(); i++ {
		start, topics := time.Now(), []kafka.NewTopic{{Name: fmt.Sprint("t", i), Partitions: 6, RF: 3}}
		if err := (nodes[i%len(nodes)].backend).CreateTopics(b.Context(), topics, false)[0].Err; err != nil {
			b.Fatal(err)
		}
		times = append(times, time.Since(start))
	}
	slices.Sort(times)
	b.ReportMetric(times[len(times)/2].Seconds()*1000, "median-ms")
	b.ReportMetric(times[len(times)-1].Seconds()*1000, "max-ms")
}

// The topics of one request are created together. They are spread as evenly as if they were created one at a time, and
// of two colliding names the earlier name wins.
func TestCreateManyTopics(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newTestCluster(t, 3).nodes[0]
		var topics []kafka.NewTopic
		for _, name := range []string{"a.b", "c", "d", "e", "a_b", "f", "g"} {
			topics = append(topics, kafka.NewTopic{Name: name, Partitions: 1, RF: 2})
		}
		for i, res := range n.backend.CreateTopics(testCtx(t), topics, false) {
			if res.Name != topics[i].Name || (res.Err != nil) != (res.Name == "a_b") {
				t.Errorf("result %d: %s, %v", i, res.Name, res.Err)
			}
		}
		for id, h := range n.holdings() {
			if h.Replicas != 4 || h.Leaders != 2 {
				t.Errorf("node %d has %+v", id, h)
			}
		}
	})
}
