package metastore_test

import (
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/metadata"
)

// A consumer group with a regular expression searches all topics when the version rises, so a new leader must not
// raise the version.
func TestTopicsVersion(t *testing.T) {
	n := metatest.Start(t, "", "")
	version := n.Meta.TopicsVersion()
	check := func(change string, rises bool, second metastore.Holding) {
		t.Helper()
		now := n.Meta.TopicsVersion()
		_, holdings := n.Meta.Holdings()
		if got := holdings[2]; got != second || now > version != rises {
			t.Errorf("%s: node 2 holds %+v, want %+v; version %d follows %d", change, got, second, now, version)
		}
		version = now
	}
	topic := n.Topic("t", []ids.NodeID{1, 2})
	check("new topic", true, metastore.Holding{Replicas: 1})
	elected := metadata.PartitionISR{Topic: topic.ID, Term: 1, ISR: []ids.NodeID{1}}
	n.Change(&metadata.SetISR{Node: 1, Partitions: []metadata.PartitionISR{elected}})
	check("new leader", false, metastore.Holding{Replicas: 1})
	n.Change(&metadata.AddPartitions{ID: topic.ID, From: 1, Partitions: [][]ids.NodeID{{2, 1}}})
	check("new partition", true, metastore.Holding{Replicas: 2, Leaders: 1})
	n.Change(&metadata.DeleteTopic{ID: topic.ID})
	check("deletion", true, metastore.Holding{})
}
