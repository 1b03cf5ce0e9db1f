package engine

import (
	"errors"
	"path"
	"strings"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
)

// TestLose forces recovery on the only survivor of three nodes, and restarts the survivor midway. The survivor keeps
// all acknowledged records, and new nodes replace the lost nodes.
func TestLose(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.awaitNewestLevel()
		c.topic("t", 2, 3)
		c.produce("t", 0, 100)
		until(t, "node 1 has every record", func() bool { // the commit quorum need not include node 1
			held := ids.Offset(0)
			for _, h := range c.nodes[0].replicas.List() {
				held += h.Offsets().LogEnd
			}
			return held >= 100
		})
		refused := func(why string, lost ...ids.NodeID) {
			t.Helper()
			if _, err := c.nodes[0].ForceRecover(c.ctx(), admin.Lost{Nodes: lost}); !errors.Is(err, ErrLoss) ||
				!strings.Contains(err.Error(), why) {
				t.Errorf("ForceRecover without nodes %v: %v", lost, err)
			}
		}
		refused("node 3 answers", 3)
		refused("node 1 received this request", 1, 2)
		refused("name the nodes")
		c.stop(2)
		c.stop(3)
		refused("node 3 does not answer", 2)

		if err := c.nodes[0].members.ForceSingleVoter(); err != nil { // only the first step of the recovery
			t.Fatal(err)
		}
		c.stop(1)
		if m, err := ReadMeta(c.mem[0], testDir); err != nil || m.Format != datadir.FormatRecovered {
			t.Errorf("directory is not marked as recovered, so an older dyno could open it: %+v, %v", m, err)
		}
		c.start(1)
		if loss, err := c.nodes[0].ForceRecover(c.ctx(), admin.Lost{Nodes: []ids.NodeID{2, 3}}); err != nil ||
			loss.Behind.Count != 2 {
			t.Fatalf("%+v, %v", loss, err)
		}
		c.produce("t", 100, 100)
		if _, err := Open(c.cfg[1]); !errors.Is(err, ErrStranger) {
			t.Errorf("restart of a lost node: %v, want ErrStranger", err)
		}

		for range 2 {
			fresh := c.formatNode(1)
			if err := c.nodes[0].AddNode(c.ctx(), fresh); err != nil {
				t.Fatal(err)
			}
			c.start(fresh)
		}
		until(t, "the replication factor is restored", func() bool {
			for _, m := range c.nodes[0].meta.Image().Topics() {
				for i := range m.Partitions {
					if p := &m.Partitions[i]; len(p.ISR) != 3 || p.Target != nil || p.Wanted != 0 {
						return false
					}
				}
			}
			return len(c.nodes[0].meta.Group.Members().Voters) == 3
		})
		c.stop(1) // the new nodes have all the data
		c.produce("t", 200, 100)
		c.consume("t", 300)
	})
}

// TestLoseObserver checks that a non-voting metadata replica follows a forced recovery, even though the leader that it
// knew survives.
func TestLoseObserver(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, noAutoRebalance)
		c.awaitNewestLevel()
		if err := c.nodes[0].AddNode(c.ctx(), c.formatNode(1)); err != nil {
			t.Fatal(err)
		}
		c.start(4)
		var observer *Node
		var leader ids.NodeID
		until(t, "three of four nodes vote", func() bool {
			for _, n := range c.nodes {
				if m := n.meta.Group.Members(); len(m.Voters) == 3 && len(m.Learners) == 1 && len(m.Outgoing) == 0 &&
					m.Learners[0] == n.meta.Group.Replica() {
					observer = n
				}
			}
			if observer != nil {
				leader = observer.meta.Controller()
			}
			return leader != 0
		})
		var lost []ids.NodeID
		for i, n := range c.nodes {
			if id := ids.NodeID(i + 1); n != observer && id != leader {
				lost = append(lost, id)
			}
		}
		for _, id := range lost {
			c.stop(id)
		}
		until(t, "the forced recovery succeeds", func() bool {
			_, err := c.nodes[leader-1].ForceRecover(c.ctx(), admin.Lost{Nodes: lost})
			if err != nil && !errors.Is(err, ErrLoss) {
				t.Fatal(err)
			}
			return err == nil
		})
		until(t, "both nodes vote", func() bool { return len(observer.meta.Group.Members().Voters) == 2 })
	})
}

// TestLoseWithDamage forces recovery when the only surviving replica has damaged files. The replica is not deleted, and
// it serves again once the files are restored.
func TestLoseWithDamage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, smallLog, copying) // so that the partition's files are all that must be restored
		c.awaitNewestLevel()
		c.topic("bad", 1, 3)
		topic, _ := c.nodes[0].meta.Image().Topic("bad")
		p := c.startProducer("bad", 0)
		until(t, "the partition has files", func() bool {
			return c.nodes[0].replicas.Get(topic.Partitions[0].Group).Files.Last() > 0
		})
		total := p.stop()
		until(t, "node 1 has every record", func() bool {
			return int(c.nodes[0].replicas.Get(topic.Partitions[0].Group).Offsets().LogEnd) >= total
		})
		dir := c.nodes[0].storage.PartitionDir(topic.ID, 0)
		c.stop(1)
		names, err := c.mem[0].List(dir)
		if err != nil || len(names) == 0 {
			t.Fatalf("files %v, %v", names, err)
		}
		move := func(from, to string) {
			t.Helper()
			if err := c.mem[0].Rename(from, to); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range names {
			move(path.Join(dir, name), path.Join(testDir, name))
		}
		c.start(1)
		if c.nodes[0].replicas.DamagedCount() != 1 {
			t.Fatal("the replica is not damaged")
		}
		c.stop(2)
		c.stop(3)
		if _, err := c.nodes[0].ForceRecover(c.ctx(), admin.Lost{Nodes: []ids.NodeID{2, 3}}); err != nil {
			t.Fatal(err)
		}
		until(t, "the metadata is applied", func() bool {
			now, _ := c.nodes[0].meta.Image().Topic("bad")
			return now.Partitions[0].Since > 0 &&
				c.nodes[0].reconciler.Await(c.ctx(), c.nodes[0].meta.Image().Index, topic.ID) == nil
		})
		c.stop(1)
		for _, name := range names {
			move(path.Join(testDir, name), path.Join(dir, name))
		}
		c.start(1)
		c.consume("bad", total)
	})
}
