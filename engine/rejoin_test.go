package engine

import (
	"errors"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/controller"
	"dyno/engine/internal/datadir"
	"dyno/engine/metadata"
	"dyno/wal"
	"dyno/wal/vfs"
)

// damage corrupts a node's WAL beyond repair. It destroys a record header that durable records follow, and the catalog.
func (c *testCluster) damage(id ids.NodeID) {
	c.t.Helper()
	fs := c.cfg[id-1].FS
	d, err := datadir.Open(fs, testDir, "", 0)
	if err != nil {
		c.t.Fatal(err)
	}
	dir := path.Join(d.Home(), datadir.WALDir)
	names, err := fs.List(dir)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasPrefix(name, "CATALOG") {
			_ = fs.Remove(path.Join(dir, name))
		}
	}
	slices.Sort(names)
	for _, name := range names {
		b, err := datadir.ReadFile(fs, path.Join(dir, name))
		if err != nil {
			c.t.Fatal(err)
		}
		const at = 80 // the first record after the header of the first frame
		if len(b) <= at || b[at+12] == 0 {
			continue
		}
		f, err := fs.Open(path.Join(dir, name))
		if err != nil {
			c.t.Fatal(err)
		}
		if _, err := f.WriteAt(make([]byte, 48), at); err != nil {
			c.t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			c.t.Fatal(err)
		}
		if log, err := wal.Open(wal.Options{FS: fs, Dir: dir, Salvage: true}); !errors.Is(err, wal.ErrCorrupt) {
			c.t.Fatalf("%s at byte %d of %d: the damaged log opens: %v", name, at, len(b),
				errors.Join(err, log.Close()))
		}
		return
	}
	c.t.Fatal("no segment has a record to corrupt")
}

// awaitHealthy waits until every node sees all replicas of the topic in sync, none of them lost or moving, and all
// metadata replicas voting.
func (c *testCluster) awaitHealthy(topic string) {
	c.t.Helper()
	state := ""
	defer func() {
		if c.t.Failed() {
			c.t.Log(state)
		}
	}()
	until(c.t, "all replicas are healthy", func() bool {
		state = ""
		for _, n := range c.nodes {
			state += c.healthProblems(n, topic)
		}
		return state == ""
	})
}

// healthProblems describes the problems that one node sees. It returns "" if there are none.
func (c *testCluster) healthProblems(n *Node, topic string) (out string) {
	img := n.meta.Image()
	t, ok := img.Topic(topic)
	if !ok {
		return "no topic; "
	}
	for i := range t.Partitions {
		if p := &t.Partitions[i]; p.Target != nil || p.Lost != nil || len(p.ISR) != len(c.nodes) {
			out += "partition moving or out of sync; "
		}
	}
	have := n.meta.Group.Members()
	for _, m := range img.Cluster.Replicas {
		if !slices.Contains(have.Voters, m.ID) {
			out += "metadata replica does not vote; "
		}
	}
	if len(have.Voters) != len(img.Cluster.Replicas) || len(have.Outgoing)+len(have.Learners) > 0 {
		out += "metadata members differ; "
	}
	return out
}

// TestClusterRejoin makes a node lose its log and rejoin with new replicas, twice. The cluster then survives the loss
// of another node and a power cut of all nodes. No replica loses an acknowledged record.
func TestClusterRejoin(t *testing.T) {
	t.Parallel()
	lose := map[string]func(*testCluster, ids.NodeID){
		"damaged":            (*testCluster).damage,
		"damaged, small log": (*testCluster).damage,
		"wiped": func(c *testCluster, id ids.NodeID) {
			fs := vfs.NewMem(99)
			c.mem[id-1], c.cfg[id-1].FS = fs, fs
			if err := Format(fs, testDir, "bed", id, Rejoin); err != nil {
				c.t.Fatal(err)
			}
			// Without its old directory, the node cannot rejoin until it is fenced, so fence it now.
			n := c.nodes[id%3]
			b, _ := n.meta.Image().Broker(id)
			fence := &metadata.FenceBroker{Node: id, Incarnation: b.Incarnation}
			if _, err := n.meta.Change(c.ctx(), fence); err != nil {
				c.t.Fatal(err)
			}
		},
	}
	for name, lose := range lose {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				var set []func(*Config)
				if strings.HasSuffix(name, "small log") {
					set = append(set, smallLog)
				}
				c := newTestCluster(t, 3, set...)
				c.topic("t", 4, 3)
				total := 0
				more := func(n int) {
					c.produce("t", total, n)
					total += n
				}
				more(300)
				gone := c.leader("t", 0)
				for lost := 1; lost <= 2; lost++ {
					c.stop(gone)
					lose(c, gone)
					more(100)
					c.start(gone)
					more(100)
					c.awaitHealthy("t")
					if m := (&testNode{t: t, node: c.nodes[gone-1]}).metrics(); name != "wiped" &&
						(m["dyno_logs_lost"] != float64(lost) || m["dyno_logs_lost_on_disk"] != float64(lost)) {
						t.Errorf("the metrics report %v lost logs and %v on disk, want %d", m["dyno_logs_lost"],
							m["dyno_logs_lost_on_disk"], lost)
					}
					other := gone%3 + 1
					c.stop(other)
					more(100) // the majority now needs the rejoined node
					c.start(other)
					c.consume("t", total)
				}
				c.awaitHealthy("t")
				c.powerCut(c.all()...)
				c.start(c.all()...)
				c.awaitHealthy("t")
				c.consume("t", total)
				more(10)
				c.consume("t", total)
				for _, id := range c.all()[1:] {
					c.awaitSameState("t", 1, id)
				}
			})
		})
	}
}

// TestClusterRejoinMoving checks that a node can rejoin if it loses its log while replicas are moving to it. The moves
// wait for the node, which then gets its share.
func TestClusterRejoinMoving(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 4)
		c.awaitNewestLevel()
		create := &metadata.CreateTopic{Name: "t", ID: ids.TopicID{1},
			Partitions: slices.Repeat([][]ids.NodeID{{1, 2, 3}}, 4)}
		if _, err := c.nodes[0].meta.Change(c.ctx(), create); err != nil {
			t.Fatal(err)
		}
		c.produce("t", 0, 100)
		c.stop(4)
		c.damage(4)
		if err := c.nodes[0].reassign(c.ctx(), "t", 0, []ids.NodeID{1, 2, 4}); err != nil {
			t.Fatal(err)
		}
		c.start(4)
		until(t, "node 4 has its share of the replicas", func() bool {
			return controller.Moving(c.nodes[3].meta.Image()) == 0 && c.nodes[3].holdings()[4].Replicas == 3
		})
		c.consume("t", 100)
	})
}

// TestClusterRejoinRefused checks that a node with a corrupt log cannot rejoin if it has the only replica of a
// partition, and that its disk stays unchanged.
func TestClusterRejoinRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 1, 3)
		c.topic("alone", 3, 1)
		c.produce("t", 0, 100)
		c.stop(2)
		c.damage(2)
		before := c.mem[1].Tree()
		_, err := Open(c.cfg[1])
		if !errors.Is(err, ErrWiped) || !errors.Is(err, wal.ErrCorrupt) || !strings.Contains(err.Error(), "alone-") {
			t.Fatalf("got %v, want ErrWiped, ErrCorrupt and the partition that would be lost", err)
		}
		if c.mem[1].Tree() != before {
			t.Error("a refused start changed the disk")
		}
		if _, err := kadm.NewClient(c.client()).DeleteTopic(c.ctx(), "alone"); err != nil {
			t.Fatal(err)
		}
		c.start(2)
		c.awaitHealthy("t")
		c.consume("t", 100)
	})
}

// TestClusterReplacedMeanwhile checks that a node that was replaced while it was down fails to start with ErrWiped. The
// node is no longer a member and receives no entries, so it must ask its peers for the leader instead of waiting.
func TestClusterReplacedMeanwhile(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		old := c.nodes[2].dir.Meta().Directory
		c.stop(3)
		_, err := c.nodes[0].members.ServeRejoin(c.ctx(),
			admin.Rejoin{Cluster: "bed", Node: 3, Directory: "new", Old: old, Level: metadata.LevelNewest})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Open(c.cfg[2]); !errors.Is(err, ErrWiped) {
			t.Errorf("got %v, want ErrWiped", err)
		}
	})
}

// A supervisor restarts a node that has the id of another node. The cluster could spare that other node, but the
// refused directory must not take the id when the other node stops.
func TestMistypedRejoinIsNotRepeated(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 3, 3)
		mistyped := c.cfg[2]
		mistyped.FS, mistyped.Peers = vfs.NewMem(1), slices.Clone(mistyped.Peers)
		mistyped.KafkaAddr, mistyped.RaftAddr, mistyped.AdminAddr = "127.0.0.9:1", "127.0.0.9:2", "127.0.0.9:3"
		mistyped.Peers[2].Raft = mistyped.RaftAddr
		if err := Format(mistyped.FS, mistyped.DataDir, "bed", 3, Rejoin); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(mistyped); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "node 3 is running") {
			t.Fatalf("the first start: got %v, want ErrConfig", err)
		}
		c.stop(3)
		pass(15 * time.Second)
		if _, err := Open(mistyped); !errors.Is(err, ErrWiped) {
			t.Fatalf("the second start: got %v, want ErrWiped", err)
		}
		c.start(3)
	})
}

// TestClusterReplaced checks that an unrelated directory cannot take the ID of a running node. Once the ID is assigned
// to a new directory, the old node stops.
func TestClusterReplaced(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 3, 3)
		pass(time.Second) // the nodes exchange their first heartbeats
		ask := admin.Rejoin{Cluster: "bed", Node: 3, Directory: "new", Level: metadata.LevelNewest}
		_, err := c.nodes[0].members.ServeRejoin(c.ctx(), ask)
		if refusal, ok := errors.AsType[*admin.Error](err); !ok || refusal.Kind != "id_in_use" {
			t.Fatalf("got %v, want id_in_use", err)
		}
		ask.Cluster = "other"
		var adminErr *admin.Error
		if _, err := c.nodes[0].members.ServeRejoin(c.ctx(), ask); !errors.As(err, &adminErr) ||
			adminErr.Kind != admin.Foreign {
			t.Fatalf("got %v, want Foreign", err)
		}
		ask.Cluster, ask.Old = "bed", c.nodes[2].dir.Meta().Directory
		if _, err := c.nodes[0].members.ServeRejoin(c.ctx(), ask); err != nil {
			t.Fatal(err)
		}
		<-c.nodes[2].Failed()
		if err := c.nodes[2].Err(); !errors.Is(err, ErrWiped) {
			t.Errorf("got %v, want ErrWiped", err)
		}
		for _, h := range c.nodes[2].replicas.List() { // the old node must not have opened any of the new replicas
			topic, _ := c.nodes[2].meta.Image().TopicByID(h.Topic)
			if topic.Partitions[h.Number].On(3) == h.Group.Replica() {
				t.Errorf("%s-%d: the node runs replica %d", h.Name, h.Number, h.Group.Replica())
			}
		}
		c.stop(3)
		if _, err := Open(c.cfg[2]); !errors.Is(err, ErrWiped) {
			t.Errorf("restarted: got %v, want ErrWiped", err)
		}
	})
}
