package reconcile

import (
	"errors"
	"syscall"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/metadata"
)

func start(t *testing.T, n *metatest.Node) *Reconciler {
	t.Helper()
	c, err := Start(Config{
		Life: n.Life, Meta: n.Meta, Raft: n.Raft, Storage: n.Storage, Replicas: n.Manager, Wake: lifecycle.NewSignal(),
		Log: n.Log,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestReplicasFollowTheMetadata(t *testing.T) {
	n := metatest.Start(t, "", "")
	topic := n.Topic("t", []ids.NodeID{1}, []ids.NodeID{2})
	c := start(t, n)
	old := n.Directory.ByName("t", 0)
	if old == nil || n.Len() != 1 {
		t.Fatalf("%d replicas are open, want only partition 0", n.Len())
	}
	// One round sees both the deletion and a new topic with the same name.
	n.Change(&metadata.DeleteTopic{ID: topic.ID})
	topic = n.Topic("t", []ids.NodeID{1})
	c.Wake.Notify()
	if err := c.Await(t.Context(), n.Meta.Applied(), topic.ID); err != nil {
		t.Fatal(err)
	}
	if r := n.Directory.ByName("t", 0); r == nil || r.Topic != topic.ID || !old.Removed() || n.Len() != 1 {
		t.Errorf("%d replicas are open, and the old replica is removed: %v", n.Len(), old.Removed())
	}
}

func TestAwaitReportsOnlyItsTopic(t *testing.T) {
	c := &Reconciler{errs: failures{{1}: {syscall.EIO}}, applied: 1}
	if err := c.Await(t.Context(), 1, ids.TopicID{}); err != nil {
		t.Errorf("got the error of another topic: %v", err)
	}
	if err := c.Await(t.Context(), 1, ids.TopicID{1}); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want the topic's error", err)
	}
}

// A partition with a committed entry has had a leader. Its preferred replica must not campaign against a leader that it
// has not heard from yet.
func TestCampaignEndsWithACommit(t *testing.T) {
	n := metatest.Start(t, "", "")
	topic := n.Topic("t", []ids.NodeID{1}, []ids.NodeID{1})
	used, unused := n.HostPartition(topic, 0), n.HostPartition(topic, 1)
	n.Fill(used, 1, 10)
	n.LoseMajority(used.Group)
	if again := campaign([]newPartition{{used, 0}}); len(again) > 0 {
		t.Error("the replica requests votes as if the partition were new")
	}
	if again := campaign([]newPartition{{unused, 3}}); len(again) != 1 {
		t.Error("a partition between two attempts was dropped")
	}
}
