package engine

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/controller"
	"dyno/engine/metadata"
)

// formatNode formats a new node whose peers are itself and other. It does not start the node.
func (c *testCluster) formatNode(other ids.NodeID) ids.NodeID {
	c.t.Helper()
	self := Peer{Node: ids.NodeID(len(c.nodes) + 1), Raft: freeAddr(c.t)}
	c.appendNode(c.cfg[0], self, []Peer{{Node: other, Raft: c.cfg[other-1].RaftAddr}, self})
	return self.Node
}

// noAutoRebalance disables automatic rebalancing.
func noAutoRebalance(c *Config) { c.Broker = map[string]string{metadata.AutoRebalanceKey: "false"} }

// TestBalancer checks that a new node gets its share of the replicas, and that the replicas of a dead node are
// recreated on other nodes.
func TestBalancer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, noAutoRebalance)
		c.awaitNewestLevel()
		c.topic("t", 4, 3)
		c.produce("t", 0, 100)
		if err := c.nodes[0].AddNode(c.ctx(), c.formatNode(1)); err != nil {
			t.Fatal(err)
		}
		c.start(4)
		change := &metadata.SetBrokerConfigs{Set: map[string]string{metadata.AutoRebalanceKey: "true",
			metadata.GoneKey: "1000"}}
		if _, err := c.nodes[0].meta.Change(c.ctx(), change); err != nil {
			t.Fatal(err)
		}
		hold := func(what string, want ...int) {
			t.Helper()
			until(t, what, func() bool {
				moving := controller.Moving(c.nodes[0].meta.Image())
				for node, h := range c.nodes[0].holdings() {
					if moving > 0 || h.Replicas != want[node-1] {
						return false
					}
				}
				return true
			})
		}
		hold("the new node gets its share of the replicas", 3, 3, 3, 3)
		until(t, "the metadata no longer marks the node as new", func() bool {
			b, _ := c.nodes[0].meta.Image().Broker(4)
			return !b.New
		})
		c.stop(3)
		topic, _ := c.nodes[0].meta.Image().Topic("t")
		for p := range topic.Partitions {
			if topic.Partitions[p].On(3) == 0 { // a move to the dead node, which never finishes unless it is cancelled
				if err := c.nodes[0].reassign(c.ctx(), "t", ids.Partition(p), []ids.NodeID{1, 2, 3}); err != nil {
					t.Fatal(err)
				}
			}
		}
		b, _ := c.nodes[0].meta.Image().Broker(3)
		fence := &metadata.FenceBroker{Node: 3, Incarnation: b.Incarnation}
		if _, err := c.nodes[0].meta.Change(c.ctx(), fence); err != nil {
			t.Fatal(err)
		}
		hold("the other nodes take over the replicas of node 3", 4, 4, 0, 4)
		c.consume("t", 100)
	})
}

// TestNodes replaces all three nodes of a cluster, one at a time, without losing records.
func TestNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("TestVoters and TestRemoveOfTwo cover the same code")
	}
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, noAutoRebalance)
		c.awaitNewestLevel()
		c.topic("t", 4, 3)
		c.produce("t", 0, 100)
		for i := range 3 {
			gone, asked := ids.NodeID(i+1), c.nodes[i]
			fresh := c.formatNode(gone)
			if _, err := Open(c.cfg[fresh-1]); !errors.Is(err, ErrStranger) ||
				!strings.Contains(err.Error(), "dyno cluster add-node") {
				t.Fatalf("start of node %d before it is added: %v", fresh, err)
			}
			if err := asked.AddNode(c.ctx(), fresh); err != nil {
				t.Fatal(err)
			}
			if err := asked.AddNode(c.ctx(), gone); !errors.Is(err, metadata.ErrNodeExists) {
				t.Errorf("adding node %d again: %v", gone, err)
			}
			c.start(fresh)
			if err := asked.RemoveNode(c.ctx(), gone); !errors.Is(err, metadata.ErrHolds) {
				t.Errorf("removing node %d while it has replicas: %v", gone, err)
			}
			if _, err := c.plan(asked, admin.Rebalance{Empty: []ids.NodeID{gone}}); err != nil {
				t.Fatal(err)
			}
			c.produce("t", 100*(i+1), 100)
			for _, n := range c.nodes {
				until(t, "the node's replicas have moved", func() bool {
					return n == nil || controller.Moving(n.meta.Image()) == 0 && len(n.meta.Image().HeldBy(gone)) == 0
				})
			}
			if err := asked.RemoveNode(c.ctx(), gone); err != nil {
				t.Fatal(err)
			}
			<-asked.Failed()
			if err := asked.Err(); !errors.Is(err, ErrStranger) {
				t.Errorf("removed node %d failed with %v, want ErrStranger", gone, err)
			}
			c.stop(gone)
			if _, err := Open(c.cfg[gone-1]); !errors.Is(err, ErrStranger) {
				t.Errorf("restart of removed node %d: %v, want ErrStranger", gone, err)
			}
		}
		left := []ids.NodeID{4, 5, 6}
		for _, id := range left {
			until(t, "the remaining nodes are the metadata voters", func() bool {
				var on []ids.NodeID
				for _, m := range c.nodes[id-1].meta.Group.Members().Voters {
					on = append(on, c.nodes[id-1].meta.Group.NodeOf(m))
				}
				slices.Sort(on)
				return slices.Equal(on, left)
			})
		}
		c.stop(4)
		c.produce("t", 400, 100)
		c.powerCut(5, 6)
		c.start(left...)
		c.consume("t", 500)
	})
}

// TestRemoveOfTwo removes one of two nodes, which requires the vote of the removed node. The remaining node then works
// alone, also after a restart.
func TestRemoveOfTwo(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 2, noAutoRebalance)
		c.awaitNewestLevel()
		if err := c.nodes[0].RemoveNode(c.ctx(), 2); err != nil {
			t.Fatal(err)
		}
		<-c.nodes[1].Failed()
		c.stop(2)
		until(t, "node 1 is the only voter", func() bool { return len(c.nodes[0].meta.Group.Members().Voters) == 1 })
		c.stop(1)
		c.start(1)
		c.topic("t", 1, 1)
		c.produce("t", 0, 10)
		c.consume("t", 10)
		if err := c.nodes[0].AddNode(c.ctx(), 2); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(c.cfg[1]); err == nil || !strings.Contains(err.Error(), "empty directory") {
			t.Errorf("restart of the removed node with its old directory: %v", err)
		}
	})
}

// TestVoters checks that five of six nodes vote in the metadata group, that the sixth node replaces a removed voter,
// and that the cluster stays available when two voters fail at once.
func TestVoters(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, noAutoRebalance)
		c.awaitNewestLevel()
		vote := func(want ...ids.NodeID) {
			t.Helper()
			until(t, fmt.Sprint("nodes ", want, " vote"), func() bool {
				for _, n := range c.nodes {
					if n == nil || n.Err() != nil {
						continue
					}
					var voters []ids.NodeID
					m := n.meta.Group.Members()
					for _, id := range m.Voters {
						voters = append(voters, n.meta.Group.NodeOf(id))
					}
					slices.Sort(voters)
					if !slices.Equal(voters, want) || len(m.Outgoing) > 0 {
						return false
					}
				}
				return true
			})
		}
		for i := range 3 {
			fresh := c.formatNode(1)
			if err := c.nodes[i].AddNode(c.ctx(), fresh); err != nil {
				t.Fatal(err)
			}
			c.start(fresh)
			vote([][]ids.NodeID{{1, 2, 3}, {1, 2, 3, 4, 5}, {1, 2, 3, 4, 5}}[i]...)
		}
		c.topic("t", 6, 3)
		c.produce("t", 0, 100)
		if _, err := c.plan(c.nodes[5], admin.Rebalance{Empty: []ids.NodeID{1}}); err != nil {
			t.Fatal(err)
		}
		until(t, "node 1 is empty", func() bool { return len(c.nodes[5].meta.Image().HeldBy(1)) == 0 })
		if err := c.nodes[5].RemoveNode(c.ctx(), 1); err != nil {
			t.Fatal(err)
		}
		vote(2, 3, 4, 5, 6)
		c.stop(1, 2, 3)
		if err := c.nodes[3].AddNode(c.ctx(), 9); err != nil {
			t.Errorf("AddNode with two of five voters down: %v", err)
		}
	})
}
