package reconcile

import (
	"errors"
	"syscall"
	"testing"
	"time"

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

// A round visits only the changed topics, unless the change may affect other replicas or delete a replica.
func TestTopicsToVisit(t *testing.T) {
	n := metatest.Start(t, "", "")
	n.Life.SetServing(true)
	a := n.Topic("a", []ids.NodeID{1})
	c := &Reconciler{Config: &Config{Life: n.Life, Replicas: n.Manager}}
	visits := func(change, want string) {
		t.Helper()
		topics, full := c.topicsToVisit(n.Meta.Image())
		got := ""
		for _, topic := range topics {
			got += topic.Name
		}
		if full {
			got = "all"
		}
		if got != want {
			t.Errorf("%s: the round visits %q, want %q", change, got, want)
		}
	}
	visits("start", "all")
	b := n.Topic("b", []ids.NodeID{1})
	visits("new topic", "b")
	c.fullRoundDue = time.Now().Add(time.Hour)
	elected := metadata.PartitionISR{Topic: a.ID, Term: 1, ISR: []ids.NodeID{1}}
	n.Change(&metadata.SetISR{Node: 1, Partitions: []metadata.PartitionISR{elected}})
	visits("new leader", "")
	n.Change(&metadata.SetTopicConfigs{ID: a.ID, Set: map[string]string{"retention.ms": "1"}})
	visits("topic config", "a")
	visits("late notification before a full round", "")
	c.fullRoundDue = time.Now()
	visits("full round", "all")
	visits("no change of the metadata", "all")
	n.Change(&metadata.SetBrokerConfigs{Set: map[string]string{"log.retention.ms": "1"}})
	visits("broker config", "all")
	n.Change(&metadata.AddPartitions{ID: b.ID, From: 1, Partitions: [][]ids.NodeID{{2}}})
	visits("new replicas", "all")
	n.Change(&metadata.DeleteTopic{ID: b.ID})
	visits("deleted topic", "all")
	n.Topic("c", []ids.NodeID{1})
	c.fullRoundDue = time.Now()
	visits("new topic when a full round is due", "all")
	n.Topic("d", []ids.NodeID{1})
	c.errs = failures{a.ID: {syscall.EIO}}
	visits("new topic after a failure", "all")
}
