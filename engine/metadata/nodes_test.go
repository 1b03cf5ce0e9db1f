package metadata

import (
	"fmt"
	"maps"
	"testing"

	"dyno/engine/ids"
)

// growing is the metadata of a cluster that started with one node.
type growing struct {
	*stage
	t        *testing.T
	requests int
}

func newGrowing(t *testing.T, rack string) *growing {
	g := &growing{stage: newStage(), t: t}
	g.must(&ClusterCreated{ClusterID: "lab", Format: 1, Replicas: []Replica{{Node: 1, ID: 1}}})
	g.register(1, rack)
	g.line(fmt.Sprintf(`999 raise_level {"level":%d,"nodes":[{"node":1,"incarnation":7,"level":%[1]d}]}`, LevelNewest))
	return g
}

func (g *growing) must(r Record) {
	g.t.Helper()
	g.requests++
	if _, err := g.propose(g.requests, int64(g.requests), r); err != nil {
		g.t.Fatalf("%s %+v: %v", r.kind(), r, err)
	}
}

func (g *growing) register(n ids.NodeID, rack string) {
	g.t.Helper()
	g.must(&RegisterBroker{Node: n, Kafka: "a:1", Raft: "a:2", Admin: "a:3", Rack: rack, Incarnation: 7,
		Directory: fmt.Sprint("d", n)})
}

// TestVotersBySite checks that five of nine nodes on three sites vote and that no site has a majority of the votes.
// This must also hold after a site was down for so long that other sites took over its votes.
func TestVotersBySite(t *testing.T) {
	rack := func(n ids.NodeID) string { return fmt.Sprintf("%c/%d", 'a'+(n-1)/3, n) }
	g := newGrowing(t, rack(1))
	votes := func(when string, want map[string]int) {
		t.Helper()
		img, got := g.state.Image(), map[string]int{}
		for _, r := range img.Voters() {
			b, _ := img.Broker(r.Node)
			got[ids.Site(b.Rack)]++
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s: votes by site are %v, want %v", when, got, want)
		}
	}
	for n := ids.NodeID(2); n <= 9; n++ {
		g.must(&AddNode{Node: n})
		g.must(&Readmit{Node: n, Directory: fmt.Sprint("d", n)})
		g.register(n, rack(n))
	}
	votes("at first", map[string]int{"a": 2, "b": 2, "c": 1})
	for n := ids.NodeID(7); n <= 9; n++ {
		g.must(&FenceBroker{Node: n, Incarnation: 7})
	}
	g.must(&Rebalanced{})
	votes("without c", map[string]int{"a": 3, "b": 2})
	for n := ids.NodeID(7); n <= 9; n++ {
		g.register(n, rack(n))
	}
	votes("c is back", map[string]int{"a": 2, "b": 2, "c": 1})
}

// TestSecondNodeAsksAgain checks that the second node of a cluster can ask to join with a new directory after it
// crashed before storing anything.
func TestSecondNodeAsksAgain(t *testing.T) {
	g := newGrowing(t, "")
	g.must(&AddNode{Node: 2})
	g.must(&Readmit{Node: 2, Directory: "first"})
	g.must(&Readmit{Node: 2, Directory: "d2"})
	g.register(2, "")
}

// TestReassignedMany checks that one record completes several moves, each once, but not a move whose target has
// changed.
func TestReassignedMany(t *testing.T) {
	g := newGrowing(t, "")
	g.must(&AddNode{Node: 2})
	g.must(&Readmit{Node: 2, Directory: "d2"})
	g.register(2, "")
	id := ids.TopicID{1}
	to := func(p ids.Partition, nodes ...ids.NodeID) PartitionNodes {
		return PartitionNodes{Topic: id, Partition: p, Nodes: nodes}
	}
	g.must(&CreateTopic{Name: "t", ID: id, Partitions: [][]ids.NodeID{{1}, {1}, {1}}})
	g.must(&Reassign{Partitions: []PartitionNodes{to(0, 2), to(1, 2), to(2, 2)}})
	move := g.state.Image().Index
	g.must(&Reassign{Partitions: []PartitionNodes{to(1, 2, 1)}})
	g.must(&ReassignedMany{Partitions: []Reassigned{{move, to(0, 2)}, {move, to(0, 2)}, {move, to(1, 2)},
		{move, to(2, 2)}, {move, to(3, 2)}}})
	topic, _ := g.state.Image().Topic("t")
	for p, want := range []string{"1 []", "2 [2 1]", "1 []"} {
		if is := topic.Partitions[p]; fmt.Sprint(len(is.Replicas), is.Target) != want || is.On(2) == 0 {
			t.Errorf("partition %d is on %v, with target %v", p, is.Replicas, is.Target)
		}
	}
}
