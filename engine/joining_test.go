package engine

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

// misrouted is a network that redirects one address to another.
type misrouted struct {
	Network
	from, to string
}

func (m misrouted) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if addr == m.from {
		addr = m.to
	}
	return m.Network.Dial(ctx, addr)
}

// TestAddressOfAnotherNode checks that a response is rejected if it comes from a different node than the one that was
// dialed. Otherwise one empty node with two addresses could pass for a majority that knows of no cluster.
func TestAddressOfAnotherNode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 2, func(cfg *Config) {
			third := freeAddr(t)
			cfg.Peers = append(cfg.Peers[:2:2], Peer{Node: 3, Raft: third})
			cfg.Network = misrouted{Network: cfg.Network, from: third, to: cfg.Peers[1].Raft}
		})
		if _, err := c.nodes[0].members.Hello(c.ctx(), 2); err != nil {
			t.Error(err)
		}
		if w, err := c.nodes[0].members.Hello(c.ctx(), 3); err == nil ||
			!strings.Contains(err.Error(), "node 2 answers") {
			t.Errorf("hello to node 3 returned %+v, %v", w, err)
		}
	})
}

// TestJoinWithCertificate checks that a new node with its own certificate can join a cluster that uses TLS.
func TestJoinWithCertificate(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ca := testCA(t)
		c := newTestCluster(t, 2, noAutoRebalance, func(cfg *Config) { cfg.PeerTLS = ca.config(t) })
		c.awaitNewestLevel()
		id := c.formatNode(1)
		if err := c.nodes[0].AddNode(c.ctx(), id); err != nil {
			t.Fatal(err)
		}
		c.cfg[id-1].PeerTLS = ca.config(t)
		c.start(id)
		c.createTopicOn("t", id)
		c.produce("t", 0, 10)
	})
}

// TestLastOfASite checks that the only node of a site cannot be emptied while a topic requires two sites, even if
// another node has space.
func TestLastOfASite(t *testing.T) {
	simulate(t, func(t *testing.T) {
		racks := []string{"a/1", "a/2", "b/1", "a/3"}
		c := newTestCluster(t, 4, noAutoRebalance, func(cfg *Config) { cfg.Rack, racks = racks[0], racks[1:] })
		c.awaitNewestLevel()
		if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.CreateTopic{
			Name: "t", ID: ids.TopicID{1}, Partitions: [][]ids.NodeID{{1, 2, 3}},
			Configs: map[string]string{metadata.MinSitesKey: "2"},
		}); err != nil {
			t.Fatal(err)
		}
		_, err := c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{3}, FewerRacks: true})
		if !errors.Is(err, ErrRebalance) || !strings.Contains(err.Error(), metadata.MinSitesKey) {
			t.Errorf("emptying the topic's second site: %v", err)
		}
		_, err = c.plan(c.nodes[0], admin.Rebalance{DryRun: true, Join: []ids.NodeID{4}})
		if !errors.Is(err, ErrRebalance) {
			t.Errorf("a plan for a node that joins under an id in use: %v", err)
		}
	})
}

// TestLastOfARack checks that the last node of a rack can be emptied only with FewerRacks.
func TestLastOfARack(t *testing.T) {
	simulate(t, func(t *testing.T) {
		racks := []string{"a", "b", "a"}
		c := newTestCluster(t, 3, noAutoRebalance, func(cfg *Config) { cfg.Rack, racks = racks[0], racks[1:] })
		c.awaitNewestLevel()
		c.createTopicOn("t", 1, 2)
		until(t, "the plan is rejected", func() bool {
			_, err := c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{2}})
			if err == nil {
				t.Fatal("the last node of rack b is emptied")
			}
			return strings.Contains(err.Error(), `node 2 of rack "b"`)
		})
		until(t, "the plan is accepted with FewerRacks", func() bool {
			_, err := c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{2}, FewerRacks: true})
			return err == nil
		})
	})
}

// TestTopicOnAwaitedNode checks that an added node gets no replica before its first start. Otherwise it would be
// rejected at startup as a node that has lost a required replica.
func TestTopicOnAwaitedNode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 2, noAutoRebalance)
		c.awaitNewestLevel()
		id := c.formatNode(1)
		if err := c.nodes[0].AddNode(c.ctx(), id); err != nil {
			t.Fatal(err)
		}
		made := c.nodes[0].backend.CreateTopics(c.ctx(),
			[]kafka.NewTopic{{Name: "t", Assignment: [][]ids.NodeID{{1, id}}}}, false)
		if !errors.Is(made[0].Err, kafka.ErrInvalidReplicas) {
			t.Errorf("a topic on a node that has not started: %v", made[0].Err)
		}
		c.createTopicOn("t", 1, 2)
		p, err := c.plan(c.nodes[0], admin.Rebalance{DryRun: true, Empty: []ids.NodeID{2}, Join: []ids.NodeID{id}})
		if err != nil || p.Replicas != 1 {
			t.Errorf("plan that includes the joining node: %+v, %v", p, err)
		}
	})
}

// TestRemoveDeadTarget checks that a node that dies while a replica moves to it can be emptied immediately.
func TestRemoveDeadTarget(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 4, noAutoRebalance)
		c.awaitNewestLevel()
		c.createTopicOn("t", 1, 2, 3)
		c.stop(4)
		c.moveTo("t", 1, 2, 4)
		c.fence(4)
		_, err := c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{4}, DryRun: true})
		if !errors.Is(err, ErrRebalance) {
			t.Errorf("a plan while replicas move: %v", err)
		}
		if _, err := c.nodes[0].meta.Group.ReadIndex(c.ctx()); err != nil {
			t.Fatal(err)
		}
		if topic, _ := c.nodes[0].meta.Image().Topic("t"); len(topic.Partitions[0].Adding) == 0 {
			t.Error("a dry run cancelled the move")
		}
		until(t, "the node is removed", func() bool {
			_, _ = c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{4}}) // rejected until the move is cancelled
			return c.nodes[0].RemoveNode(c.ctx(), 4) == nil
		})
		c.produce("t", 0, 10)
	})
}

// TestMoveIsThrottled checks that CatchUpBytesPerSecond throttles replication to a new replica.
func TestMoveIsThrottled(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 2, noAutoRebalance, smallLog, func(cfg *Config) { cfg.Limits.CatchUpBytesPerSecond = 1 })
		c.createTopicOn("t", 1)
		c.appendBatches("t", c.leader("t", 0), 1000) // more than fits in one message
		c.moveTo("t", 1, 2)
		until(t, "the leader is throttled", func() bool { return c.nodes[0].raft.CatchUp().Waits > 0 })
	})
}
