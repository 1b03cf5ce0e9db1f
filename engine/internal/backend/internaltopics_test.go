package backend

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/internal/txn"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

// An older dyno has let a user create a topic with the name of the internal topic.
func TestUsersTopicBlocksTheUpgrade(t *testing.T) {
	n := metatest.StartFormat(t, 1, "")
	topic, b := n.Topic(txn.Topic, []ids.NodeID{1}), newBackend(n)
	self, _ := n.Meta.Image().Broker(1)
	raise := &metadata.RaiseLevel{Level: metadata.LevelNewest,
		Nodes: []metadata.NodeLevel{{Node: 1, Incarnation: self.Incarnation, Level: metadata.LevelNewest}}}
	_, err := n.Meta.Change(t.Context(), raise)
	if !errors.Is(err, metadata.ErrRaise) || !strings.Contains(err.Error(), "delete it") {
		t.Errorf("the upgrade: %v", err)
	}
	shards := shardSet[*txn.Shard]{backend: b, topic: txn.Topic}
	if b.View(topic, true).Internal || shards.led() != nil {
		t.Error("the user's topic counts as internal")
	}
	if _, err := b.change(t.Context(), &metadata.DeleteTopic{ID: topic.ID}); err != nil {
		t.Fatal(err)
	}
	n.Change(raise)
}

// The client's request has no influence on an internal topic.
func TestPlacementOfInternalTopics(t *testing.T) {
	for name, tt := range map[string]struct {
		size            int
		fenced, emptied nodes
		want            nodes
	}{
		"a single node":                    {size: 1, want: nodes{1}},
		"a fenced node gets replicas":      {size: 3, fenced: nodes{3}, want: nodes{1, 2, 3}},
		"an emptied node gets none":        {size: 4, emptied: nodes{2}, want: nodes{1, 3, 4}},
		"an emptied node lowers the count": {size: 3, emptied: nodes{2}, want: nodes{1, 3}},
	} {
		simulate(t, name, func(t *testing.T) {
			n, b := startCluster(t, make([]string, tt.size)...)
			for _, node := range tt.fenced {
				n.Fence(node)
			}
			n.Change(&metadata.Empty{Nodes: tt.emptied})
			for topic, policy := range map[string]string{coordinator.Topic: "", txn.Topic: "compact"} {
				rec, err := b.newTopic(kafka.NewTopic{Name: topic, Partitions: 1, RF: 1,
					Configs: map[string]*string{"retention.ms": new("1")}}, b.placementView())
				must(t, err)
				keepsRecords := rec.Configs["retention.ms"] == "-1" && rec.Configs["retention.bytes"] == "-1"
				if len(rec.Partitions) != 50 || !keepsRecords || rec.Configs["cleanup.policy"] != policy {
					t.Errorf("%s has %d partitions and the configs %v", topic, len(rec.Partitions), rec.Configs)
				}
				for p, got := range rec.Partitions {
					if !slices.Equal(slices.Sorted(slices.Values(got)), tt.want) {
						t.Fatalf("%s-%d is on the nodes %v, want %v", topic, p, got, tt.want)
					}
				}
			}
		})
	}
}
