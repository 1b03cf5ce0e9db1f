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

// A round visits only the changed topics, unless the change may affect the replicas of other topics.
func TestScopeOfARound(t *testing.T) {
	n := metatest.Start(t, "", "")
	a := n.Topic("a", []ids.NodeID{1})
	c := &Reconciler{}
	visits := func(change, want string) {
		t.Helper()
		visit, got := c.nextScope(n.Meta.Image(), change == "recheck"), ""
		for _, topic := range visit.topics {
			got += topic.Name
		}
		for _, topic := range visit.deleted {
			got += "-" + topic.Name
		}
		if visit.full {
			got = "all"
		}
		if got != want {
			t.Errorf("%s: the round visits %q, want %q", change, got, want)
		}
	}
	visits("start", "all")
	b := n.Topic("b", []ids.NodeID{1})
	visits("new topic", "b")
	elected := metadata.PartitionISR{Topic: a.ID, Term: 1, ISR: []ids.NodeID{1}}
	n.Change(&metadata.SetISR{Node: 1, Partitions: []metadata.PartitionISR{elected}})
	visits("new leader", "")
	n.Change(&metadata.SetTopicConfigs{ID: a.ID, Set: map[string]string{"retention.ms": "1"}})
	visits("topic config", "a")
	visits("late notification", "")
	visits("recheck", "all")
	n.Change(&metadata.SetBrokerConfigs{Set: map[string]string{"log.retention.ms": "1"}})
	visits("broker config", "all")
	n.Change(&metadata.AddPartitions{ID: b.ID, From: 1, Partitions: [][]ids.NodeID{{2}}})
	visits("new partition", "b")
	n.Change(&metadata.Reassign{Partitions: []metadata.PartitionNodes{{Topic: a.ID, Nodes: []ids.NodeID{2}}}})
	visits("new replica", "a")
	n.Change(&metadata.DeleteTopic{ID: b.ID})
	visits("deleted topic", "-b")
}

// A partial round keeps the failures of the topics that it does not visit, so that they are still reported and retried.
func TestPartialRoundKeepsOtherFailures(t *testing.T) {
	old := failures{{1}: {syscall.EIO}, {2}: {syscall.EIO}, {3}: {syscall.EIO}}
	visit := scope{topics: []*metadata.Topic{{ID: ids.TopicID{1}}}, deleted: []*metadata.Topic{{ID: ids.TopicID{2}}}}
	if kept := visit.unvisited(old); len(kept) != 1 || kept[ids.TopicID{3}] == nil || len(old) != 3 {
		t.Errorf("the round keeps %v of %v", kept, old)
	}
}
