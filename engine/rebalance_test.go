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

// awaitSettled waits until all nodes have the same metadata and no replica is moving. It returns the holdings of each
// node.
func (c *testCluster) awaitSettled() map[ids.NodeID]admin.Holding {
	c.t.Helper()
	until(c.t, "every move has ended", func() bool {
		newest := c.nodes[0].meta.Image().Index
		return !slices.ContainsFunc(c.nodes, func(n *Node) bool {
			return n != nil && (n.meta.Image().Index != newest || controller.Moving(n.meta.Image()) > 0)
		})
	})
	return c.nodes[0].holdings()
}

// plan asks a node to rebalance, and retries while the controller changes.
func (c *testCluster) plan(n *Node, r admin.Rebalance) (p admin.Plan, err error) {
	c.t.Helper()
	until(c.t, "the controller answers", func() bool {
		p, err = n.Rebalance(c.ctx(), r)
		return err == nil || !strings.HasSuffix(err.Error(), "try again")
	})
	return p, err
}

// TestRebalance checks that an empty node gets its share of replicas and leaders, and that a node can be emptied. Any
// node accepts the request, and no record is lost.
func TestRebalance(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 4)
		if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.CreateTopic{Name: "t", ID: ids.TopicID{1},
			Partitions: slices.Repeat([][]ids.NodeID{{1, 2, 3}}, 8)}); err != nil {
			t.Fatal(err)
		}
		c.produce("t", 0, 400)
		if held := c.awaitSettled(); held[4] != (admin.Holding{}) {
			t.Fatalf("node 4 holds %+v before the rebalance", held[4])
		}
		for _, n := range c.nodes {
			plan, err := c.plan(n, admin.Rebalance{DryRun: true})
			if err != nil {
				t.Fatal(err)
			}
			if least := float64(plan.Bytes) / (256 << 20) / 4; plan.Seconds < least || plan.Seconds > 4*least {
				// Each node sends at most 256 MiB/s, and one to four nodes send at once.
				t.Errorf("%d bytes would take %v s", plan.Bytes, plan.Seconds)
			}
			if plan.Replicas != 6 || plan.Bytes == 0 || plan.Nodes[3].After.Replicas != 6 {
				t.Errorf("node %d would copy %d replicas of %d bytes, and node 4 would hold %+v", n.ID(), plan.Replicas,
					plan.Bytes, plan.Nodes[3].After)
			}
		}
		if held := c.awaitSettled(); held[4].Replicas != 0 {
			t.Fatal("a dry run moved replicas")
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
		for id, held := range c.awaitSettled() {
			if held.Replicas != 6 || held.Leaders != 2 {
				t.Errorf("node %d holds %+v, want 6 replicas, 2 of them preferred leaders", id, held)
			}
		}
		if _, err := c.plan(c.nodes[2], admin.Rebalance{Empty: []ids.NodeID{1}}); err != nil {
			t.Fatal(err)
		}
		if held := c.awaitSettled(); held[1].Replicas != 0 || held[2].Replicas != 8 {
			t.Errorf("after emptying node 1, it holds %+v and node 2 holds %+v", held[1], held[2])
		}
		c.topic("later", 3, 3)
		if held := c.awaitSettled(); held[1].Replicas != 0 {
			t.Errorf("an emptied node gets %+v of a new topic", held[1])
		}
		if _, err := c.nodes[0].CancelMoves(c.ctx()); err != nil {
			t.Fatal(err)
		}
		if b, _ := c.nodes[0].meta.Image().Broker(1); !b.Taking() {
			t.Errorf("the node accepts no replicas after emptying was cancelled: %+v", b)
		}
		until(t, "the replicas of node 1 are deleted", func() bool { return len(c.nodes[0].replicas.List()) == 0 })
		c.consume("t", 500)
	})
}

// TestRebalanceRefused checks that only the controller plans, that only one plan runs at a time, and that a plan that
// cannot finish is rejected.
func TestRebalanceRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 4)
		c.topic("t", 1, 3)
		for _, n := range c.nodes { // as if the request had been forwarded to a former controller
			_, err := n.rebalancer.ServeRebalance(c.ctx(), admin.Rebalance{DryRun: true})
			refusal, ok := errors.AsType[*admin.Error](err)
			if n.meta.Controller() != n.ID() && (!ok || refusal.Kind != admin.NoPlan) {
				t.Errorf("node %d is not the controller, but did not return NoPlan: %v", n.ID(), err)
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
			t.Errorf("cancelled %d moves, want 1: %v", count, err)
		}
		c.awaitSettled()
		_, err := c.plan(asked, admin.Rebalance{Empty: now[:2]})
		if !errors.Is(err, ErrRebalance) || !strings.Contains(err.Error(), "nowhere to go") {
			t.Errorf("plan that leaves two nodes for three replicas: %v", err)
		}
	})
}
