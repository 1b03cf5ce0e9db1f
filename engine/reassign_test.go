package engine

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/replica"
)

// awaitReassigned waits until every running node sees the partition on the given nodes, in that order, with no
// reassignment in progress, and until only those nodes have a replica.
func (c *testCluster) awaitReassigned(topic string, p ids.Partition, nodes ...ids.NodeID) {
	c.t.Helper()
	for _, n := range c.nodes {
		if n == nil {
			continue
		}
		until(c.t, fmt.Sprintf("node %d sees partition %d on nodes %v", n.ID(), p, nodes), func() bool {
			t, _ := n.meta.Image().Topic(topic)
			part := &t.Partitions[p]
			var have []ids.NodeID
			for _, r := range part.Replicas {
				have = append(have, r.Node)
			}
			holds := n.replicas.Directory.ByID(t.ID, p) != nil
			return part.Target == nil && slices.Equal(have, nodes) && holds == slices.Contains(nodes, n.ID())
		})
	}
}

// TestClusterMove reassigns replicas in several ways, including the leader and all replicas at once. No record is lost,
// even after a power cut of all nodes.
func TestClusterMove(t *testing.T) {
	t.Parallel()
	for name, set := range map[string][]func(*Config){"large log": nil, "small log": {smallLog}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := newTestCluster(t, 4, set...)
				adm := kadm.NewClient(c.client())
				c.topic("t", 2, 3)
				total := 0
				more := func(n int) {
					c.produce("t", total, n)
					total += n
				}
				more(200)
				var rf []ids.NodeID
				topic, _ := c.nodes[0].meta.Image().Topic("t")
				for _, r := range topic.Partitions[0].Replicas {
					rf = append(rf, r.Node)
				}
				spare := ids.NodeID(10) - rf[0] - rf[1] - rf[2]
				for i, target := range [][]ids.NodeID{
					{spare, rf[1], rf[2]}, // remove the preferred leader
					{rf[0], spare, rf[1]}, // add its node back with a new replica
					{rf[2]},               // shrink to one replica
					{rf[0], rf[1], spare}, // replace all replicas
					{rf[1], rf[0], rf[2]}, // change the leader and add a replica
				} {
					if err := c.nodes[i%4].reassign(c.ctx(), "t", 0, target); err != nil {
						t.Fatal(err)
					}
					more(50)
					c.awaitReassigned("t", 0, target...)
					more(50)
				}
				c.consume("t", total)
				c.powerCut(c.all()...)
				c.start(c.all()...)
				c.consume("t", total)
				more(10)
				c.consume("t", total)
				if _, err := adm.ListTopics(c.ctx()); err != nil {
					t.Error(err)
				}
				for _, id := range []ids.NodeID{rf[0], rf[2]} {
					c.awaitSameState("t", rf[1], id)
				}
			})
		})
	}
}

// membersAt returns the index of the latest membership change that any partition replica knows.
func (c *testCluster) membersAt() (at ids.LogIndex) {
	for _, node := range c.nodes {
		for _, h := range node.replicas.List() {
			at = max(at, h.Group.Members().At)
		}
	}
	return at
}

// TestClusterMoveResumes cuts the power of nodes during reassignments. The next leader resumes each reassignment.
func TestClusterMoveResumes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 4, smallLog)
		c.topic("t", 1, 3)
		total := 300
		c.produce("t", 0, total)
		topic, _ := c.nodes[0].meta.Image().Topic("t")
		var rf []ids.NodeID
		for _, r := range topic.Partitions[0].Replicas {
			rf = append(rf, r.Node)
		}
		spare := ids.NodeID(10) - rf[0] - rf[1] - rf[2]
		for i, target := range [][]ids.NodeID{{spare, rf[1], rf[2]}, {rf[0], rf[1], rf[2]}, {rf[0], spare, rf[2]}} {
			before := c.membersAt()
			if err := c.nodes[0].reassign(c.ctx(), "t", 0, target); err != nil {
				t.Fatal(err)
			}
			if i > 0 { // interrupt the first move before it begins, and the later moves midway
				until(t, "the move has begun", func() bool { return c.membersAt() != before })
			}
			victims := []ids.NodeID{c.leader("t", 0)}
			if i == 1 {
				victims = c.all()
			}
			c.powerCut(victims...)
			c.start(victims...)
			c.awaitReassigned("t", 0, target...)
			c.produce("t", total, 20)
			total += 20
		}
		c.consume("t", total)
	})
}

// TestClusterElect checks that any node can handle a preferred leader election.
func TestClusterElect(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 1, 3)
		c.produce("t", 0, 10)
		topic, _ := c.nodes[c.leader("t", 0)-1].meta.Image().Topic("t")
		first := topic.Partitions[0].Replicas[0].Node
		c.transferLeadership("t", first)
		h := c.localReplica(first, "t")
		other := first%3 + 1
		third := other%3 + 1
		until(t, "the third node sees the new leader", func() bool {
			if err := h.Group.Transfer(topic.Partitions[0].On(other)); err != nil &&
				!errors.Is(err, replica.ErrNotLeader) {
				t.Fatal(err)
			}
			return c.follows(third, "t", other)
		})
		if err := c.nodes[third-1].backend.ElectLeader(c.ctx(), "t", 0); err != nil {
			t.Fatal(err)
		}
		until(t, "the preferred replica leads", func() bool { return c.follows(first, "t", first) })
		if err := c.nodes[first-1].backend.ElectLeader(c.ctx(), "t", 0); !errors.Is(err, kafka.ErrElectionNotNeeded) {
			t.Errorf("a second election: %v", err)
		}
		if err := c.nodes[0].backend.ElectLeader(c.ctx(), "t", 7); !errors.Is(err, kafka.ErrUnknownPartition) {
			t.Errorf("election for an unknown partition: %v", err)
		}
		c.topic("u", 3, 2) // each node has no replica of one partition
		for p := range int32(3) {
			c.leader("u", p)
			for _, id := range c.all() {
				if err := c.nodes[id-1].backend.ElectLeader(c.ctx(), "u", ids.Partition(p)); err != nil &&
					!errors.Is(err, kafka.ErrElectionNotNeeded) {
					t.Errorf("node %d, partition %d: %v", id, p, err)
				}
			}
		}
	})
}

// TestClusterShrinkThenCrash shrinks an idle partition from two replicas to one. The remaining replica must know the
// new membership after a power cut. At startup a replica applies only the membership changes that it knows are
// committed, and the other replica is deleted by then.
func TestClusterShrinkThenCrash(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 1, 2)
		c.produce("t", 0, 20)
		topic, _ := c.nodes[0].meta.Image().Topic("t")
		for range 2 {
			for _, r := range topic.Partitions[0].Replicas {
				only := r.Node
				if err := c.nodes[0].reassign(c.ctx(), "t", 0, []ids.NodeID{only}); err != nil {
					t.Fatal(err)
				}
				c.awaitReassigned("t", 0, only)
				c.powerCut(only)
				c.start(only)
				c.consume("t", 20)
			}
		}
	})
}

// TestClusterMovedWhileAway checks that a node deletes the files and the WAL stream of a replica that was moved away
// while the node was down.
func TestClusterMovedWhileAway(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 4, smallLog)
		c.topic("t", 1, 3)
		c.produce("t", 0, 200)
		topic, _ := c.nodes[0].meta.Image().Topic("t")
		rf := topic.Partitions[0].Replicas
		spare := ids.NodeID(10) - rf[0].Node - rf[1].Node - rf[2].Node
		gone := rf[2].Node
		c.stop(gone)
		asked := spare
		if err := c.nodes[asked-1].reassign(c.ctx(), "t", 0, []ids.NodeID{rf[0].Node, rf[1].Node, spare}); err != nil {
			t.Fatal(err)
		}
		c.awaitReassigned("t", 0, rf[0].Node, rf[1].Node, spare)
		c.start(gone)
		n := c.nodes[gone-1]
		if streams := n.log.Streams(); len(streams) != 1 {
			t.Errorf("the log of node %d holds streams %v", gone, streams)
		}
		if dirs, err := c.mem[gone-1].List(path.Join(testDir, datadir.PartitionsDir)); err != nil || len(dirs) > 0 {
			t.Errorf("node %d holds files of %v, %v", gone, dirs, err)
		}
		c.consume("t", 200)
	})
}

// TestClusterElectInSync checks that leadership is not transferred to a lagging replica, because writes would block
// until it caught up.
func TestClusterElectInSync(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 1, 3)
		c.leader("t", 0)
		topic, _ := c.nodes[0].meta.Image().Topic("t")
		place := topic.Partitions[0].Replicas
		n := c.nodes[place[1].Node-1]
		h := n.replicas.Directory.ByID(topic.ID, 0)
		until(t, "a non-preferred replica leads", func() bool {
			_ = h.Group.RequestTransfer(place[1].ID)
			return h.Group.Status().State == replica.Leader
		})
		if err := n.leaderLoop.Close(); err != nil { // otherwise the loop publishes the ISR again
			t.Fatal(err)
		}
		var err error
		for range 20 { // an earlier ISR update may still be in flight
			_, _ = n.meta.Change(c.ctx(), &metadata.SetISR{Node: place[1].Node, Partitions: []metadata.PartitionISR{
				{Topic: topic.ID, Term: h.Group.Status().Term, ISR: []ids.NodeID{place[1].Node}}}})
			if err = n.backend.ElectLeader(c.ctx(), "t", 0); errors.Is(err, kafka.ErrPreferredNotAvailable) {
				return
			}
		}
		t.Errorf("got %v, want ErrPreferredNotAvailable", err)
	})
}

// TestClusterOfflineLeader checks that a partition whose only replica is offline has no leader.
func TestClusterOfflineLeader(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 3, 1)
		for p := range int32(3) {
			c.leader("t", p)
		}
		gone, asked := c.nodes[2], c.nodes[0]
		until(t, "the metadata knows all leaders", func() bool {
			topic, _ := asked.backend.Topic("t")
			return !slices.ContainsFunc(topic.Partitions, func(p kafka.PartitionView) bool { return p.Leader == 0 })
		})
		b, _ := asked.meta.Image().Broker(3)
		c.stop(gone.ID())
		if _, err := asked.meta.Change(c.ctx(),
			&metadata.FenceBroker{Node: 3, Incarnation: b.Incarnation}); err != nil {
			t.Fatal(err)
		}
		topic, _ := asked.backend.Topic("t")
		offline := 0
		for _, p := range topic.Partitions {
			away := p.Replicas[0] == 3
			if away {
				offline++
			}
			if (p.Leader == 0) != away {
				t.Errorf("%+v", p)
			}
		}
		if offline != 1 {
			t.Errorf("%d partitions on the stopped node, want 1", offline)
		}
	})
}
