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
	"dyno/engine/internal/peers"
	"dyno/engine/metadata"
)

// What a cluster does for ever without nodes that do not come back, or with others in their place.

// fence has the metadata say that a node is down.
func (c *testCluster) fence(id ids.NodeID) {
	c.t.Helper()
	at := slices.IndexFunc(c.nodes, func(n *Node) bool { return n != nil && n.ID() != id })
	b, _ := c.nodes[at].meta.Image().Broker(id)
	if _, err := c.nodes[at].meta.Change(c.ctx(),
		&metadata.FenceBroker{Node: id, Incarnation: b.Incarnation}); err != nil {
		c.t.Fatal(err)
	}
}

// add starts one more node.
func (c *testCluster) add() ids.NodeID {
	c.t.Helper()
	id := c.grow(1)
	if err := c.nodes[0].AddNode(c.ctx(), id); err != nil {
		c.t.Fatal(err)
	}
	c.start(id)
	return id
}

// place makes a topic of one partition.
func (c *testCluster) place(topic string, nodes ...ids.NodeID) {
	c.t.Helper()
	if _, err := c.nodes[0].meta.Change(c.ctx(),
		&metadata.CreateTopic{Name: topic, ID: ids.TopicID{topic[0]}, Partitions: [][]ids.NodeID{nodes}}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) levelled() {
	c.t.Helper()
	until(c.t, "the new cluster has its level", func() bool {
		return c.nodes[0].meta.Image().Level() == metadata.LevelNewest
	})
}

// TestPlanAroundALostMove: a partition that can neither move on nor back does not keep others from moving.
func TestPlanAroundALostMove(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 4, byHand)
	c.levelled()
	c.place("t", 4)
	c.place("u", 1, 2, 4)
	c.stop(4)
	if err := c.nodes[0].reassign(c.ctx(), "t", 0, []ids.NodeID{3}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.nodes[0].Rebalance(c.ctx(), admin.Rebalance{}); !errors.Is(err, ErrRebalance) {
		t.Errorf("a plan while replicas move: %v", err)
	}
	c.fence(4)
	until(t, "there can be a plan again", func() bool {
		_, err := c.nodes[0].Rebalance(c.ctx(), admin.Rebalance{DryRun: true})
		return err == nil
	})
	c.moveTo("u", 4) // it waits for the node, and the others go on
	c.produce("u", 0, 10)
}

// TestMetadataVoters: where a node is down that votes on the metadata, another one votes in its place once the cluster
// is evened out, and a node that is down and is to vote does not hold up the removal of another one.
func TestMetadataVoters(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, byHand)
	c.levelled()
	c.add()
	vote := func(want ...ids.NodeID) {
		t.Helper()
		until(t, "others vote", func() bool {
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
		t.Errorf("it ends with %v", err)
	}
	vote(1, 4)
	c.start(3)
	vote(1, 3, 4)
	until(t, "nobody counts on the node that was removed", func() bool {
		return len(c.nodes[0].raft.Neighbors()) == 2 && c.nodes[0].raft.Clock().Sure
	})
}

// TestFewerReplicas: a partition that has fewer replicas than the first takes records by its own majority, and new ones
// get as many as the first has.
func TestFewerReplicas(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, byHand)
	c.topic("t", 2, 3)
	for fewer := range ids.Partition(2) { // the first of them, and another one
		to := []ids.NodeID{1}
		if err := c.nodes[0].reassign(c.ctx(), "t", fewer, to); err != nil {
			t.Fatal(err)
		}
		c.moved("t", fewer, to...)
		c.produce("t", 20*int(fewer), 20)
		c.consume("t", 20*int(fewer)+20)
		if err := c.nodes[0].backend.CreatePartitions(c.ctx(), "t", 3+int32(fewer), nil, false); err != nil {
			t.Fatal(err)
		}
		if topic, _ := c.nodes[0].meta.Image().Topic("t"); len(topic.Partitions[2+fewer].Replicas) != 3 {
			t.Errorf("a new partition has %d replicas", len(topic.Partitions[2+fewer].Replicas))
		}
	}
}

// wire is a network that can be cut.
type wire struct {
	peers.SystemNetwork
	mu    sync.Mutex
	off   bool
	conns []net.Conn
}

var errCut = errors.New("the wire is cut")

func (w *wire) cut(off bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.off = off
	for _, c := range w.conns {
		_ = c.Close()
	}
	w.conns = nil
}

func (w *wire) add(c net.Conn, err error) (net.Conn, error) {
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

func (w *wire) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return w.add(w.SystemNetwork.Dial(ctx, addr))
}

func (w *wire) Listen(addr string) (net.Listener, error) {
	l, err := w.SystemNetwork.Listen(addr)
	return wired{l, w}, err
}

type wired struct {
	net.Listener
	wire *wire
}

// Accept drops those who come while the wire is cut.
func (l wired) Accept() (net.Conn, error) {
	for {
		c, err := l.wire.add(l.Listener.Accept())
		if !errors.Is(err, errCut) {
			return c, err
		}
	}
}

// TestReplacedWhileAway: a node that was cut off while another one took its place learns of that, and stops.
func TestReplacedWhileAway(t *testing.T) {
	t.Parallel()
	last, count := &wire{}, 0
	c := newTestCluster(t, 3, byHand, func(cfg *Config) {
		if count++; count == 3 {
			cfg.Network = last
		}
	})
	c.levelled()
	last.cut(true)
	c.fence(3)
	if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.Readmit{Node: 3, Directory: "another"}); err != nil {
		t.Fatal(err)
	}
	last.cut(false)
	<-c.nodes[2].Failed()
	if err := c.nodes[2].Err(); !errors.Is(err, ErrWiped) {
		t.Errorf("it ends with %v", err)
	}
}
