package engine

import (
	"slices"
	"testing"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

// TestNewPartitionNamesALeader holds up a first election by stopping a node.
func TestNewPartitionNamesALeader(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, byHand)
	c.stop(3)
	b := backend{c.nodes[0]}
	if _, err := b.change(c.ctx(), &metadata.CreateTopic{
		Name: "t", ID: ids.TopicID{1}, Partitions: [][]ids.NodeID{{1, 3}},
	}); err != nil {
		t.Fatal(err)
	}
	if topic, _ := b.Topic("t"); topic.Partitions[0].Leader != 1 {
		t.Errorf("the new partition is %+v, want leader 1", topic.Partitions[0])
	}
}

// TestGroupsTopicGrows creates the topic on one node, and then adds two nodes.
func TestGroupsTopicGrows(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, func(c *Config) { c.Broker = map[string]string{"offsets.topic.num.partitions": "2"} })
	c.levelled()
	b := backend{c.nodes[0]}
	if err := b.CreateTopics(c.ctx(), []kafka.NewTopic{{Name: coordinator.Topic}}, false)[0].Err; err != nil {
		t.Fatal(err)
	}
	c.add()
	c.add()
	until(t, "each partition has three replicas in sync", func() bool {
		topic, _ := b.Topic(coordinator.Topic)
		return !slices.ContainsFunc(topic.Partitions, func(p kafka.PartitionView) bool { return len(p.ISR) != 3 })
	})
}
