package engine

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/metadata"
)

// These tests cover nodes that are permanently lost or replaced.

// fence marks a node as fenced in the metadata.
func (c *testCluster) fence(id ids.NodeID) {
	c.t.Helper()
	at := slices.IndexFunc(c.nodes, func(n *Node) bool { return n != nil && n.ID() != id })
	b, _ := c.nodes[at].meta.Image().Broker(id)
	fence := &metadata.FenceBroker{Node: id, Incarnation: b.Incarnation}
	if _, err := c.nodes[at].meta.Change(c.ctx(), fence); err != nil {
		c.t.Fatal(err)
	}
}

// add formats a new node, adds it to the cluster and starts it.
func (c *testCluster) add() ids.NodeID {
	c.t.Helper()
	id := c.formatNode(1)
	if err := c.nodes[0].AddNode(c.ctx(), id); err != nil {
		c.t.Fatal(err)
	}
	c.start(id)
	return id
}

// createTopicOn creates a topic with one partition on the given nodes, and waits until the running nodes have opened
// their replicas.
func (c *testCluster) createTopicOn(topic string, nodes ...ids.NodeID) {
	c.t.Helper()
	create := &metadata.CreateTopic{Name: topic, ID: ids.TopicID{topic[0]}, Partitions: [][]ids.NodeID{nodes}}
	if _, err := c.nodes[0].meta.Change(c.ctx(), create); err != nil {
		c.t.Fatal(err)
	}
	for _, id := range nodes {
		n := c.nodes[id-1]
		until(c.t, "the replica is open", func() bool { return n == nil || n.hasOpened(topic) })
	}
}

func (c *testCluster) awaitNewestLevel() {
	c.t.Helper()
	until(c.t, "the cluster reaches the newest level", func() bool {
		return c.nodes[0].meta.Image().Level() == metadata.LevelNewest
	})
}

// TestPlanAroundALostMove checks that a reassignment that can neither finish nor roll back does not block other
// reassignments.
func TestPlanAroundALostMove(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 4, noAutoRebalance)
		c.awaitNewestLevel()
		c.createTopicOn("t", 4)
		c.createTopicOn("u", 1, 2, 4)
		c.stop(4)
		if err := c.nodes[0].reassign(c.ctx(), "t", 0, []ids.NodeID{3}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.nodes[0].Rebalance(c.ctx(), admin.Rebalance{}); !errors.Is(err, ErrRebalance) {
			t.Errorf("a plan while replicas move: %v", err)
		}
		c.fence(4)
		until(t, "rebalancing is possible again", func() bool {
			_, err := c.nodes[0].Rebalance(c.ctx(), admin.Rebalance{DryRun: true})
			return err == nil
		})
		c.moveTo("u", 4) // this move waits for node 4, while the current replicas keep serving
		c.produce("u", 0, 10)
	})
}

// TestMetadataVoters checks that another node replaces a dead metadata voter after a rebalance. It also checks that a
// dead node that is due to become a voter does not block the removal of another node.
func TestMetadataVoters(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, noAutoRebalance)
		c.awaitNewestLevel()
		c.add()
		vote := func(want ...ids.NodeID) {
			t.Helper()
			until(t, "the metadata group has the expected voters", func() bool {
				g := c.nodes[0].meta.Group
				var voters []ids.NodeID
				for _, id := range g.Members().Voters {
					voters = append(voters, g.NodeOf(id))
				}
				slices.Sort(voters)
				return slices.Equal(voters, want) && len(g.Members().Outgoing) == 0
			})
		}
		vote(1, 2, 3)
		c.stop(3)
		c.fence(3)
		if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.Rebalanced{}); err != nil {
			t.Fatal(err)
		}
		vote(1, 2, 4)
		if err := c.nodes[0].RemoveNode(c.ctx(), 2); err != nil {
			t.Fatal(err)
		}
		<-c.nodes[1].Failed()
		if err := c.nodes[1].Err(); !errors.Is(err, ErrStranger) {
			t.Errorf("removed node failed with %v, want ErrStranger", err)
		}
		vote(1, 4)
		c.start(3)
		vote(1, 3, 4)
		until(t, "node 1 no longer tracks the removed node", func() bool {
			return len(c.nodes[0].raft.Neighbors()) == 2 && c.nodes[0].raft.Clock().Sure
		})
	})
}

// TestFewerReplicas checks that a partition with a reduced replica count commits records with its own majority, and
// that new partitions get the topic's original replication factor.
func TestFewerReplicas(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, noAutoRebalance)
		c.topic("t", 2, 3)
		for fewer := range ids.Partition(2) { // partition 0, then partition 1
			to := []ids.NodeID{1}
			if err := c.nodes[0].reassign(c.ctx(), "t", fewer, to); err != nil {
				t.Fatal(err)
			}
			c.awaitReassigned("t", fewer, to...)
			c.produce("t", 20*int(fewer), 20)
			c.consume("t", 20*int(fewer)+20)
			if err := c.nodes[0].backend.CreatePartitions(c.ctx(), "t", 3+int32(fewer), nil, false); err != nil {
				t.Fatal(err)
			}
			if topic, _ := c.nodes[0].meta.Image().Topic("t"); len(topic.Partitions[2+fewer].Replicas) != 3 {
				t.Errorf("a new partition has %d replicas", len(topic.Partitions[2+fewer].Replicas))
			}
		}
	})
}

// breakableNetwork is a network that a test can disconnect.
type breakableNetwork struct {
	Network
	mu    sync.Mutex
	off   bool
	conns []net.Conn
}

var errCut = errors.New("the network is disconnected")

func (w *breakableNetwork) cut(off bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.off = off
	for _, c := range w.conns {
		_ = c.Close()
	}
	w.conns = nil
}

func (w *breakableNetwork) add(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.off {
		return nil, errors.Join(errCut, c.Close())
	}
	w.conns = append(w.conns, c)
	return c, nil
}

func (w *breakableNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return w.add(w.Network.Dial(ctx, addr))
}

func (w *breakableNetwork) Listen(addr string) (net.Listener, error) {
	l, err := w.Network.Listen(addr)
	return breakableListener{l, w}, err
}

type breakableListener struct {
	net.Listener
	wire *breakableNetwork
}

// Accept drops incoming connections while the network is disconnected.
func (l breakableListener) Accept() (net.Conn, error) {
	for {
		c, err := l.wire.add(l.Listener.Accept())
		if !errors.Is(err, errCut) {
			return c, err
		}
	}
}

// TestReplacedWhileAway checks that a node that was replaced during a network partition stops when it reconnects.
func TestReplacedWhileAway(t *testing.T) {
	simulate(t, func(t *testing.T) {
		last, count := &breakableNetwork{Network: networkOf(t)}, 0
		c := newTestCluster(t, 3, noAutoRebalance, func(cfg *Config) {
			if count++; count == 3 {
				cfg.Network = last
			}
		})
		c.awaitNewestLevel()
		last.cut(true)
		c.fence(3)
		if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.Readmit{Node: 3, Directory: "another"}); err != nil {
			t.Fatal(err)
		}
		last.cut(false)
		<-c.nodes[2].Failed()
		if err := c.nodes[2].Err(); !errors.Is(err, ErrWiped) {
			t.Errorf("replaced node failed with %v, want ErrWiped", err)
		}
	})
}
