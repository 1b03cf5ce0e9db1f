package engine

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/controller"
	"dyno/engine/metadata"
)

// still waits until all nodes know of the same changes and no replica moves, and gives what each node holds.
func (c *testCluster) still() map[ids.NodeID]admin.Holding {
	c.t.Helper()
	until(c.t, "every move has ended", func() bool {
		newest := c.nodes[0].meta.Image().Index
		return !slices.ContainsFunc(c.nodes, func(n *Node) bool {
			return n != nil && (n.meta.Image().Index != newest || controller.Moving(n.meta.Image()) > 0)
		})
	})
	return c.nodes[0].holdings()
}

// plan asks a node to rebalance, again while the metadata changes its leader.
func (c *testCluster) plan(n *Node, r admin.Rebalance) (p admin.Plan, err error) {
	c.t.Helper()
	until(c.t, "the controller answers", func() bool {
		p, err = n.Rebalance(c.ctx(), r)
		return err == nil || !strings.HasSuffix(err.Error(), "try again")
	})
	return p, err
}

// TestRebalance: a node that came later gets its part of replicas and leaders, and one that is to go is
// emptied; any node may be asked, and nothing is lost.
func TestRebalance(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 4)
	if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.CreateTopic{Name: "t", ID: ids.TopicID{1},
		Partitions: slices.Repeat([][]ids.NodeID{{1, 2, 3}}, 8)}); err != nil {
		t.Fatal(err)
	}
	c.produce("t", 0, 400)
	if held := c.still(); held[4] != (admin.Holding{}) {
		t.Fatalf("node 4 holds %+v before", held[4])
	}
	for _, n := range c.nodes {
		told, err := c.plan(n, admin.Rebalance{DryRun: true})
		if err != nil {
			t.Fatal(err)
		}
		if least := float64(told.Bytes) / (256 << 20) / 4; told.Seconds < least || told.Seconds > 4*least {
			// as no node sends more, and four may
			t.Errorf("%d bytes would take %v s", told.Bytes, told.Seconds)
		}
		if told.Replicas != 6 || told.Bytes == 0 || told.Nodes[3].After.Replicas != 6 {
			t.Errorf("node %d would copy %d replicas of %d bytes, and node 4 would hold %+v", n.ID(), told.Replicas,
				told.Bytes, told.Nodes[3].After)
		}
	}
	if held := c.still(); held[4].Replicas != 0 {
		t.Fatal("a plan that is only told was carried out")
	}
	const room = 1 << 40
	free, err := c.mem[3].Free("/")
	if err != nil {
		t.Fatal(err)
	}
	for _, left := range []int64{100, 0} {
		c.mem[3].SetRoom(room - free + left)
		if _, err := c.plan(c.nodes[1], admin.Rebalance{}); !errors.Is(err, ErrRebalance) ||
			!strings.Contains(err.Error(), "has room for") {
			t.Errorf("a plan for a disk that has %d bytes left: %v", left, err)
		}
	}
	c.mem[3].SetRoom(room)
	if _, err := c.plan(c.nodes[1], admin.Rebalance{}); err != nil {
		t.Fatal(err)
	}
	c.produce("t", 400, 100)
	for id, held := range c.still() {
		if held.Replicas != 6 || held.Leaders != 2 {
			t.Errorf("node %d holds %+v, want 6 replicas, 2 of them preferred leaders", id, held)
		}
	}
	if _, err := c.plan(c.nodes[2], admin.Rebalance{Empty: []ids.NodeID{1}}); err != nil {
		t.Fatal(err)
	}
	if held := c.still(); held[1].Replicas != 0 || held[2].Replicas != 8 {
		t.Errorf("emptied, node 1 holds %+v, node 2 %+v", held[1], held[2])
	}
	c.topic("later", 3, 3)
	if held := c.still(); held[1].Replicas != 0 {
		t.Errorf("an emptied node gets %+v of a new topic", held[1])
	}
	if _, err := c.nodes[0].CancelMoves(c.ctx()); err != nil {
		t.Fatal(err)
	}
	if b, _ := c.nodes[0].meta.Image().Broker(1); !b.Taking() {
		t.Errorf("it gets nothing after that is taken back: %+v", b)
	}
	until(t, "its files are gone", func() bool { return len(c.nodes[0].replicas.List()) == 0 })
	c.consume("t", 500)
}

// TestRebalanceRefused: there is one plan at a time, made by the controller, and none that cannot end.
func TestRebalanceRefused(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 4)
	c.topic("t", 1, 3)
	for _, n := range c.nodes { // what another node has passed on to a controller of before
		_, err := n.rebalancer.ServeRebalance(c.ctx(), admin.Rebalance{DryRun: true})
		refusal, ok := errors.AsType[*admin.Error](err)
		if n.meta.Controller() != n.ID() && (!ok || refusal.Kind != admin.NoPlan) {
			t.Errorf("node %d plans, and is not the controller: %v", n.ID(), err)
		}
	}
	spare := ids.NodeID(10)
	topic, _ := c.nodes[0].meta.Image().Topic("t")
	var now []ids.NodeID
	for _, r := range topic.Partitions[0].Replicas {
		now = append(now, r.Node)
		spare -= r.Node
	}
	c.stop(spare)
	asked := c.nodes[now[0]-1]
	if err := asked.reassign(c.ctx(), "t", 0, []ids.NodeID{now[0], now[1], spare}); err != nil {
		t.Fatal(err)
	}
	for what, r := range map[string]admin.Rebalance{
		"already moving": {},
		"has no node 9":  {Empty: []ids.NodeID{9}},
	} {
		if _, err := c.plan(asked, r); !errors.Is(err, ErrRebalance) || !strings.Contains(err.Error(), what) {
			t.Errorf("%+v: %v, want %q", r, err, what)
		}
	}
	if count, err := asked.CancelMoves(c.ctx()); count != 1 || err != nil {
		t.Errorf("%d moves are taken back: %v", count, err)
	}
	c.still()
	_, err := c.plan(asked, admin.Rebalance{Empty: now[:2]})
	if !errors.Is(err, ErrRebalance) || !strings.Contains(err.Error(), "nowhere to go") {
		t.Errorf("two nodes are left for three replicas: %v", err)
	}
}
