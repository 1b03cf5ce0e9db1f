package backend

import (
	"errors"
	"strings"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/internal/txn"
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
