package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"

	"dyno/engine/ids"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/internal/txn"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/placement"
	"dyno/engine/replica"
)

// The nodes 1 and 2 share a site, and node 4 is fenced. A request that only validates gets the same answer.
func TestRefusedTopics(t *testing.T) {
	sized := func(partitions int32, rf int16) kafka.NewTopic {
		return kafka.NewTopic{Name: "t", Partitions: partitions, RF: rf}
	}
	named := func(name string) kafka.NewTopic { return kafka.NewTopic{Name: name, Partitions: 1, RF: 1} }
	on := func(assignment ...nodes) kafka.NewTopic { return kafka.NewTopic{Name: "t", Assignment: assignment} }
	with := func(key string, value *string) kafka.NewTopic {
		return kafka.NewTopic{Name: "t", Assignment: []nodes{{1, 3}, {1, 2}}, Configs: map[string]*string{key: value}}
	}
	synctest.Test(t, func(t *testing.T) {
		n, b := startCluster(t, "a/1", "a/2", "b", "c")
		n.Fence(4)
		n.Change(&metadata.AddNode{Node: 5})
		n.Topic("old.topic", nodes{2})
		for name, tt := range map[string]struct {
			topic kafka.NewTopic
			want  error
		}{
			"the name exists":             {named("old.topic"), kafka.ErrTopicExists},
			"the name collides":           {named("old_topic"), kafka.ErrInvalidTopic},
			"the name is invalid":         {named("a/b"), kafka.ErrInvalidTopic},
			"no partitions":               {sized(0, 1), kafka.ErrInvalidCount},
			"too many partitions":         {sized(metadata.PartitionsMax+1, 1), kafka.ErrInvalidCount},
			"no replicas":                 {sized(1, 0), kafka.ErrInvalidRF},
			"too few live nodes":          {sized(1, 4), kafka.ErrInvalidRF},
			"an unknown node":             {on(nodes{1, 9}), kafka.ErrInvalidReplicas},
			"a node that has not started": {on(nodes{1, 5}), kafka.ErrInvalidReplicas},
			"only a fenced node":          {on(nodes{1}, nodes{4}), kafka.ErrInvalidReplicas},
			"a node is named twice":       {on(nodes{1, 1}), kafka.ErrInvalidReplicas},
			"a config without a value":    {with("retention.ms", nil), kafka.ErrInvalidConfig},
			"an invalid config":           {with("retention.ms", new("soon")), kafka.ErrInvalidConfig},
			"an unknown config":           {with("retention", new("1")), kafka.ErrInvalidConfig},
			"too few sites":               {with(metadata.MinSitesKey, new("2")), kafka.ErrInvalidConfig},
		} {
			for _, validate := range []bool{true, false} {
				checkOutcome(t, b, name, tt.want, false, func() error {
					return b.CreateTopics(t.Context(), []kafka.NewTopic{tt.topic}, validate)[0].Err
				})
			}
		}
		for _, validate := range []bool{true, false} {
			checkOutcome(t, b, "a live node and a fenced node", nil, !validate, func() error {
				return b.CreateTopics(t.Context(), []kafka.NewTopic{on(nodes{2, 4})}, validate)[0].Err
			})
		}
		expired, cancel := context.WithCancel(t.Context())
		cancel()
		checkOutcome(t, b, "the request has expired", replica.ErrTimeout, false, func() error {
			return b.CreateTopics(expired, []kafka.NewTopic{named("late")}, false)[0].Err
		})
	})
}

func TestNewTopicHasTheDefaultsAndIsReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b := startCluster(t, "")
		must(t, b.AlterBrokerConfigs(t.Context(), 0, set("num.partitions", "3"), false))
		res := b.CreateTopics(t.Context(), []kafka.NewTopic{{Name: "t", Partitions: -1, RF: -1}}, false)[0]
		if res.Err != nil || res.Partitions != 3 || res.RF != 1 {
			t.Fatalf("got %d partitions with %d replicas, and %v", res.Partitions, res.RF, res.Err)
		}
		for p := range ids.Partition(3) {
			if h := b.Replicas.Directory.ByID(res.ID, p); h == nil || h.Group.Status().State != replica.Leader {
				t.Errorf("partition %d is not open or has no leader", p)
			}
		}
	})
}

func TestEarlierTopicOfARequestWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b := startCluster(t, "")
		var topics []kafka.NewTopic
		for _, name := range []string{"a.b", "a_b", "c", "c", "d"} {
			topics = append(topics, kafka.NewTopic{Name: name, Partitions: 1, RF: 1})
		}
		// The records of a batch are committed in any order, so colliding names must not share a batch.
		if size := b.createBatch(t.Context(), topics, make([]kafka.TopicResult, len(topics)), true); size != 1 {
			t.Errorf("the first batch has %d topics, want 1", size)
		}
		results := b.CreateTopics(t.Context(), topics, false)
		for i, want := range []error{nil, kafka.ErrInvalidTopic, nil, kafka.ErrTopicExists, nil} {
			if got := results[i]; got.Name != topics[i].Name || !errors.Is(got.Err, want) {
				t.Errorf("result %d is %v for %s, want %v for %s", i, got.Err, got.Name, want, topics[i].Name)
			}
		}
	})
}

// The topics of a batch are planned before any of them is in the metadata.
func TestTopicsOfOneRequestAreSpreadOverTheNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := startCluster(t, "", "", "", "")
		n.Fence(1)
		var topics []kafka.NewTopic
		for i := range topicsPerBatch/3*3 + 6 {
			topics = append(topics, kafka.NewTopic{Name: fmt.Sprint("t", i), Partitions: 1, RF: 1})
		}
		for _, res := range b.CreateTopics(t.Context(), topics, false) {
			must(t, res.Err)
		}
		_, holdings := n.Meta.Holdings()
		for _, node := range (nodes{2, 3, 4}) {
			if holdings[node].Replicas != len(topics)/3 {
				t.Fatalf("the nodes hold %v, want equal shares on the nodes 2 to 4", holdings)
			}
		}
	})
}

// A placement never exceeds a node's memory, and succeeds if enough live nodes have room for all new partitions.
func TestPlacementRespectsMemoryLimits(t *testing.T) {
	n := metatest.Start(t, "")
	rapid.Check(t, func(t *rapid.T) {
		count, rf := rapid.IntRange(1, 8).Draw(t, "partitions"), rapid.IntRange(1, 3).Draw(t, "rf")
		var view placement.View
		limits, room := map[ids.NodeID]int{}, map[ids.NodeID]int{}
		var live, roomy int
		for i := range rapid.IntRange(1, 6).Draw(t, "nodes") {
			node := placement.Node{ID: ids.NodeID(i + 1), Replicas: rapid.IntRange(1, 5).Draw(t, "held"),
				Fenced: rapid.IntRange(0, 4).Draw(t, "fenced") == 4}
			view.Nodes = append(view.Nodes, node)
			free := rapid.IntRange(0, 12).Draw(t, "free")
			limits[node.ID] = node.Replicas + free
			if node.Fenced {
				continue
			}
			room[node.ID] = free
			live++
			if free >= count {
				roomy++
			}
		}
		b := readOnlyBackend(n, metastore.Config{ReplicasMax: func(id ids.NodeID) int { return limits[id] }})
		before := slices.Clone(view.Nodes)
		assignment, err := b.place(view, int32(count), int32(rf))
		switch {
		case !slices.Equal(view.Nodes, before):
			t.Fatalf("the caller's view has changed to %v", view.Nodes)
		case live < rf && !errors.Is(err, kafka.ErrInvalidRF):
			t.Fatalf("got %v with %d live nodes", err, live)
		case live >= rf && err != nil && (roomy >= rf || !errors.Is(err, kafka.ErrPolicy)):
			t.Fatalf("got %v, and %d nodes have room for all partitions", err, roomy)
		case err == nil && len(slices.Concat(assignment...)) != count*rf:
			t.Fatalf("the assignment %v is incomplete", assignment)
		}
		for _, node := range slices.Concat(assignment...) {
			room[node]--
			if room[node] < 0 {
				t.Fatalf("node %d is fenced or has no room for its share of %v", node, assignment)
			}
		}
	})
}

func TestExplicitAssignmentRespectsMemoryLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := metatest.Start(t, "", "")
		n.Topic("t", nodes{2})
		b := readOnlyBackend(n, metastore.Config{ReplicasMax: func(ids.NodeID) int { return 2 }})
		for _, tt := range []struct {
			assignment []nodes
			want       error
		}{{[]nodes{{1}, {2}}, nil}, {[]nodes{{2}, {2}}, kafka.ErrPolicy}} {
			topics := []kafka.NewTopic{{Name: "u", Assignment: tt.assignment}}
			created := b.CreateTopics(t.Context(), topics, true)[0].Err
			added := b.CreatePartitions(t.Context(), "t", 3, tt.assignment, true)
			if !errors.Is(created, tt.want) || !errors.Is(added, tt.want) {
				t.Errorf("%v: got %v for a topic and %v for partitions, want %v",
					tt.assignment, created, added, tt.want)
			}
		}
	})
}

// The topic has two partitions with two replicas each, and requires two sites. The nodes 1 and 2 share a site.
func TestCreatePartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := startCluster(t, "a/1", "a/2", "b")
		n.Topic("t", nodes{2, 3}, nodes{3, 2})
		n.Topic(txn.Topic, nodes{2})
		must(t, b.AlterTopicConfigs(t.Context(), "t", set(metadata.MinSitesKey, "2"), false))
		for name, tt := range map[string]struct {
			topic      string
			count      int32
			assignment []nodes
			want       error
		}{
			"an unknown topic":      {"u", 3, nil, kafka.ErrUnknownTopic},
			"an internal topic":     {txn.Topic, 3, nil, kafka.ErrInvalidCount},
			"the same number":       {"t", 2, nil, kafka.ErrInvalidCount},
			"too many":              {"t", metadata.PartitionsMax + 1, nil, kafka.ErrInvalidCount},
			"a short assignment":    {"t", 4, []nodes{{1, 3}}, kafka.ErrInvalidReplicas},
			"an empty assignment":   {"t", 3, []nodes{}, kafka.ErrInvalidReplicas},
			"fewer replicas":        {"t", 3, []nodes{{1}}, kafka.ErrInvalidReplicas},
			"an unknown node":       {"t", 3, []nodes{{1, 9}}, kafka.ErrInvalidReplicas},
			"a node is named twice": {"t", 3, []nodes{{3, 3}}, kafka.ErrInvalidReplicas},
			"too few sites":         {"t", 3, []nodes{{1, 2}}, kafka.ErrInvalidConfig},
		} {
			for _, validate := range []bool{true, false} {
				checkOutcome(t, b, name, tt.want, false, func() error {
					return b.CreatePartitions(t.Context(), tt.topic, tt.count, tt.assignment, validate)
				})
			}
		}
		for _, validate := range []bool{true, false} {
			checkOutcome(t, b, "a valid request", nil, !validate, func() error {
				return b.CreatePartitions(t.Context(), "t", 3, nil, validate)
			})
		}
		got := assignmentOf(t, b, "t")
		if len(got) != 3 || !slices.Equal(slices.Sorted(slices.Values(got[2])), nodes{1, 3}) {
			t.Errorf("the assignment is %v, want a third partition on the empty node 1 and on node 3", got)
		}
	})
}

func TestDeleteTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := startCluster(t, "")
		created := b.CreateTopics(t.Context(),
			[]kafka.NewTopic{{Name: "a", Partitions: 1, RF: 1}, {Name: "b", Partitions: 1, RF: 1}}, false)
		internal := n.Topic(txn.Topic, nodes{1})
		remove := func(name string, id ids.TopicID) func() error {
			return func() error { return b.DeleteTopic(t.Context(), name, id).Err }
		}
		checkOutcome(t, b, "an unknown name", kafka.ErrUnknownTopic, false, remove("c", created[0].ID))
		checkOutcome(t, b, "by name", nil, true, remove("a", ids.TopicID{}))
		checkOutcome(t, b, "by id", nil, true, remove("", created[1].ID))
		checkOutcome(t, b, "an internal topic", kafka.ErrPolicy, false, remove("", internal.ID))
		must(t, b.AlterBrokerConfigs(t.Context(), 0, set(metadata.DeleteInternalKey, "true"), false))
		checkOutcome(t, b, "an internal topic, with permission", nil, true, remove("", internal.ID))
		if n.Len() != 0 {
			t.Errorf("%d replicas are still open", n.Len())
		}
	})
}
