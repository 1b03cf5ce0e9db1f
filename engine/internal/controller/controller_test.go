package controller

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/metadata"
)

// A dead node is evacuated after the time limit, and again whenever one more node could take its replicas.
func TestEvacuateDeadNode(t *testing.T) {
	n := metatest.Start(t, "", "", "", "")
	n.Topic("t", []ids.NodeID{1, 2, 3})
	n.Fence(3)
	n.Fence(4)
	b, start := newBalancer(nil), time.Now()
	check := func(after time.Duration, want ...ids.NodeID) {
		t.Helper()
		gone, _ := b.changedNodes(n.Meta.Image(), start.Add(after), time.Minute)
		if !slices.Equal(gone, want) {
			t.Errorf("after %v: nodes %v are evacuated, want %v", after, gone, want)
		}
	}
	check(0)
	check(time.Minute - 1)
	check(time.Minute, 3, 4) // node 4 has no replica, but votes on the metadata
	b.evacuatedWith[3], b.evacuatedWith[4] = 2, 2
	check(time.Hour)
	n.Change(&metadata.RegisterBroker{
		Node: 4, Kafka: "k:1", Raft: "r:1", Admin: "a:1", Incarnation: 2, Directory: n.Dir.Meta().Directory,
	})
	check(time.Hour, 3)
}

// The first three nodes hold one partition, and node 3 is emptied.
func TestLastNodeOfARack(t *testing.T) {
	for racks, refused := range map[string]bool{
		"a b c a": true, "x/a x/b y/c x/d": true, "a b c c": false, "a b c d": false, "a b b a": false, "   ": false,
	} {
		n := metatest.Start(t, strings.Split(racks, " ")...)
		n.Topic("t", []ids.NodeID{1, 2, 3})
		for _, fewer := range []bool{false, true} {
			req := admin.Rebalance{Empty: []ids.NodeID{3}, FewerRacks: fewer}
			_, _, err := newLayout(n.Meta.Configs(), req.Empty).plan(req, sizes{}, false, 0)
			if errors.Is(err, ErrRebalance) != (refused && !fewer) {
				t.Errorf("racks %q, fewer racks allowed %v: %v", racks, fewer, err)
			}
		}
	}
}

// A refusal names the topics that prevent emptying a node, and no topic whose replicas can move.
func TestRefusalNamesTheTopics(t *testing.T) {
	n := metatest.Start(t, "", "", "")
	n.Topic("movable", []ids.NodeID{1, 3})
	req := admin.Rebalance{Empty: []ids.NodeID{3}}
	for i, name := range []string{"a", "b", "c", "d", "e", "f"} {
		n.Topic(name, []ids.NodeID{1, 2, 3}, []ids.NodeID{3, 1, 2})
		_, _, err := newLayout(n.Meta.Configs(), req.Empty).plan(req, sizes{}, false, 0)
		want := "topic " + name + " (replication factor 3): each"
		if i == namedTopicsMax {
			want = "topic e (replication factor 3), and 1 more: each"
		}
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "movable") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestPlanCountsBytes(t *testing.T) {
	n := metatest.Start(t, "", "")
	topic := n.Topic("t", []ids.NodeID{1}, []ids.NodeID{2})
	req := admin.Rebalance{Empty: []ids.NodeID{2}}
	s := sizes{map[ids.TopicID][]int64{topic.ID: {100, 900}}, map[ids.NodeID]int64{1: 1000}}
	_, plan, err := newLayout(n.Meta.Configs(), req.Empty).plan(req, s, false, 300)
	want := []admin.PlannedNode{
		{
			Node: 1, Before: admin.Holding{Replicas: 1, Leaders: 1, Bytes: 100},
			After: admin.Holding{Replicas: 2, Leaders: 2, Bytes: 1000},
		},
		{Node: 2, Before: admin.Holding{Replicas: 1, Leaders: 1, Bytes: 900}},
	}
	if err != nil || plan.Bytes != 900 || plan.Seconds != 3 || !slices.Equal(plan.Nodes, want) {
		t.Errorf("%+v, %v", plan, err)
	}
	s.free[1] = 990 // a tenth of the free space must remain
	if _, _, err := newLayout(n.Meta.Configs(), req.Empty).plan(req, s, false, 300); !errors.Is(err, ErrRebalance) {
		t.Errorf("without enough disk space: %v", err)
	}
}

// A restarted controller can receive a forwarded request before its metadata group is open.
func TestRebalanceDuringTheStart(t *testing.T) {
	meta := metastore.New(metastore.Config{Dir: metatest.Start(t, "").Dir})
	_, err := NewRebalancer(Config{Meta: meta}).ServeRebalance(t.Context(), admin.Rebalance{})
	if !errors.Is(metastore.DecodeError(err, rebalanceRefused), ErrRebalance) {
		t.Errorf("got %v, want ErrRebalance", err)
	}
}
