package engine

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/peers"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/transport/transporttest"
)

// misrouted is a network in which one address leads to another.
type misrouted struct {
	peers.SystemNetwork
	from, to string
}

func (m misrouted) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if addr == m.from {
		addr = m.to
	}
	return m.SystemNetwork.Dial(ctx, addr)
}

// TestAddressOfAnotherNode: who answers at a node's address does not speak for it. Two addresses of one
// empty node would be a majority that knows no cluster.
func TestAddressOfAnotherNode(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, func(cfg *Config) {
		third := transporttest.FreeAddr(t)
		cfg.Peers = append(cfg.Peers[:2:2], Peer{Node: 3, Raft: third})
		cfg.Network = misrouted{from: third, to: cfg.Peers[1].Raft}
	})
	if _, err := c.nodes[0].members.Hello(c.ctx(), 2); err != nil {
		t.Error(err)
	}
	if w, err := c.nodes[0].members.Hello(c.ctx(), 3); err == nil || !strings.Contains(err.Error(), "node 2 answers") {
		t.Errorf("node 3 says %+v: %v", w, err)
	}
}

// TestJoinWithCertificate: a new node joins nodes that speak TLS, with a certificate of its own.
func TestJoinWithCertificate(t *testing.T) {
	t.Parallel()
	ca := testCA(t)
	c := newTestCluster(t, 2, byHand, func(cfg *Config) { cfg.PeerTLS = ca.config(t) })
	c.levelled()
	id := c.grow(1)
	if err := c.nodes[0].AddNode(c.ctx(), id); err != nil {
		t.Fatal(err)
	}
	c.cfg[id-1].PeerTLS = ca.config(t)
	c.start(id)
	c.place("t", id)
	c.produce("t", 0, 10)
}

// TestLastOfASite: the only node of a site is not emptied while a topic needs two, although another one has room.
func TestLastOfASite(t *testing.T) {
	t.Parallel()
	racks := []string{"a/1", "a/2", "b/1", "a/3"}
	c := newTestCluster(t, 4, byHand, func(cfg *Config) { cfg.Rack, racks = racks[0], racks[1:] })
	c.levelled()
	if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.CreateTopic{
		Name: "t", ID: ids.TopicID{1}, Partitions: [][]ids.NodeID{{1, 2, 3}},
		Configs: map[string]string{metadata.MinSitesKey: "2"},
	}); err != nil {
		t.Fatal(err)
	}
	_, err := c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{3}, FewerRacks: true})
	if !errors.Is(err, ErrRebalance) || !strings.Contains(err.Error(), metadata.MinSitesKey) {
		t.Errorf("its second site is emptied: %v", err)
	}
	if _, err := c.plan(c.nodes[0], admin.Rebalance{DryRun: true, Join: []ids.NodeID{4}}); !errors.Is(err,
		ErrRebalance) {
		t.Errorf("a plan for a node that joins under an id in use: %v", err)
	}
}

// TestLastOfARack: the last node of a rack or a site is emptied only by who says that fewer will do.
func TestLastOfARack(t *testing.T) {
	t.Parallel()
	racks := []string{"a", "b", "a"}
	c := newTestCluster(t, 3, byHand, func(cfg *Config) { cfg.Rack, racks = racks[0], racks[1:] })
	c.levelled()
	c.place("t", 1, 2)
	until(t, "it is refused", func() bool {
		_, err := c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{2}})
		if err == nil {
			t.Fatal("the last node of rack b is emptied")
		}
		return strings.Contains(err.Error(), `node 2 of rack "b"`)
	})
	until(t, "it is emptied when told", func() bool {
		_, err := c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{2}, FewerRacks: true})
		return err == nil
	})
}

// TestTopicOnAwaitedNode: a node that was added gets no replica before it has started. It would be refused as one
// that has lost a copy which is needed.
func TestTopicOnAwaitedNode(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, byHand)
	c.levelled()
	id := c.grow(1)
	if err := c.nodes[0].AddNode(c.ctx(), id); err != nil {
		t.Fatal(err)
	}
	made := c.nodes[0].backend.CreateTopics(c.ctx(), []kafka.NewTopic{{Name: "t", Assignment: [][]ids.NodeID{{1, id}}}},
		false)
	if !errors.Is(made[0].Err, kafka.ErrInvalidReplicas) {
		t.Errorf("a topic on a node that has not started: %v", made[0].Err)
	}
	c.place("t", 1, 2)
	if p, err := c.plan(c.nodes[0],
		admin.Rebalance{DryRun: true, Empty: []ids.NodeID{2}, Join: []ids.NodeID{id}}); err != nil || p.Replicas != 1 {
		t.Errorf("the plan for when it has: %+v, %v", p, err)
	}
}

// TestRemoveDeadTarget: a node that dies while a replica moves to it is emptied at once.
func TestRemoveDeadTarget(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 4, byHand)
	c.levelled()
	c.place("t", 1, 2, 3)
	c.stop(4)
	c.moveTo("t", 1, 2, 4)
	c.fence(4)
	if _, err := c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{4}, DryRun: true}); !errors.Is(err,
		ErrRebalance) {
		t.Errorf("a plan while replicas move: %v", err)
	}
	if _, err := c.nodes[0].meta.Group.ReadIndex(c.ctx()); err != nil {
		t.Fatal(err)
	}
	if topic, _ := c.nodes[0].meta.Image().Topic("t"); len(topic.Partitions[0].Adding) == 0 {
		t.Error("a dry run takes moves back")
	}
	until(t, "it is removed", func() bool {
		_, _ = c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{4}}) // refused until the move is taken back
		return c.nodes[0].RemoveNode(c.ctx(), 4) == nil
	})
	c.produce("t", 0, 10)
}

// TestMoveIsThrottled: the limit on bytes of a node's configuration holds up what a new replica is sent.
func TestMoveIsThrottled(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, byHand, smallLog, func(cfg *Config) { cfg.Limits.CatchUpBytesPerSecond = 1 })
	c.place("t", 1)
	c.batches("t", c.leader("t", 0), 1000) // more than one message takes
	c.moveTo("t", 1, 2)
	until(t, "the leader waits for its limit", func() bool { return c.nodes[0].raft.CatchUp().Waits > 0 })
}
