package engine

import (
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/wal/vfs"
)

func TestCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 4, 3)
		c.produce("t", 0, 500)
		c.consume("t", 500)

		gone := c.leader("t", 0)
		c.stop(gone)
		c.produce("t", 500, 500)
		c.consume("t", 1000)

		c.start(gone)
		c.stop(gone%3 + 1) // the majority now needs the restarted node
		c.produce("t", 1000, 500)
		c.consume("t", 1500)
	})
}

// TestClusterPowerCut cuts the power of all nodes at once. The topics and all acknowledged records survive.
func TestClusterPowerCut(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 4, 3)
		c.produce("t", 0, 300)
		c.powerCut(c.all()...)
		c.start(c.all()...)
		c.consume("t", 300)
		c.produce("t", 300, 100)
		c.consume("t", 400)
	})
}

// TestClusterMetadata checks that every node accepts topic changes, that leaders are balanced, and that the topics
// survive a restart.
func TestClusterMetadata(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		for i := range c.nodes {
			adm := kadm.NewClient(c.client(kgo.SeedBrokers(c.cfg[i].KafkaAddr)))
			name := fmt.Sprint("t", i)
			if _, err := adm.CreateTopic(c.ctx(), 3, 3, nil, name); err != nil {
				t.Fatal(err)
			}
			if _, err := adm.UpdatePartitions(c.ctx(), 6, name); err != nil {
				t.Fatal(err)
			}
		}
		until(t, "each node leads 6 of 18 partitions", func() bool {
			leads := map[ids.NodeID]int{}
			for i := range c.nodes {
				for p := range int32(6) {
					leads[c.leader(fmt.Sprint("t", i), p)]++
				}
			}
			return leads[1] == 6 && leads[2] == 6
		})
		c.stop(c.all()...)
		c.start(c.all()...)
		topics, err := kadm.NewClient(c.client()).ListTopics(c.ctx())
		if err != nil || strings.Join(topics.Names(), " ") != "t0 t1 t2" {
			t.Errorf("after a restart: %v, %v", topics.Names(), err)
		}
	})
}

// TestClusterRefusesWiped checks that a node that lost its directory cannot restart under its old ID, because it may
// have voted.
func TestClusterRefusesWiped(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.stop(2)
		c.cfg[1].FS = vfs.NewMem(9)
		if err := Format(c.cfg[1].FS, testDir, "bed", 2); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(c.cfg[1]); !errors.Is(err, ErrWiped) {
			t.Fatalf("got %v, want ErrWiped", err)
		}
	})
}

// TestClusterRefusesLostLog checks that a node that lost only its WAL fails to start, on every attempt.
func TestClusterRefusesLostLog(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		dir := path.Join(c.nodes[1].dir.Home(), datadir.WALDir)
		c.stop(2)
		names, err := c.mem[1].List(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if name != "FORMAT" {
				if err := c.mem[1].Remove(path.Join(dir, name)); err != nil {
					t.Fatal(err)
				}
			}
		}
		for range 2 {
			if _, err := Open(c.cfg[1]); !errors.Is(err, ErrWiped) {
				t.Fatalf("got %v, want ErrWiped", err)
			}
		}
	})
}

// TestClusterRefusesForeign checks that a node of another cluster gets ErrForeign when it starts at a peer's address.
func TestClusterRefusesForeign(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.stop(3)
		c.cfg[2].FS = vfs.NewMem(9)
		if err := Format(c.cfg[2].FS, testDir, "other", 3); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(c.cfg[2]); !errors.Is(err, ErrForeign) {
			t.Fatalf("got %v, want ErrForeign", err)
		}
	})
}

// TestClusterSnapshot deletes log entries that a stopped node needs. The node then recovers from a snapshot, catches
// up, and has the remaining records.
func TestClusterSnapshot(t *testing.T) {
	simulate(t, func(t *testing.T) {
		applied := make(chan events.Event, 1000)
		c := newTestCluster(t, 3, smallLog, func(cfg *Config) {
			cfg.Limits.RetentionEvery = 20 * time.Millisecond
			cfg.Broker = map[string]string{"log.segment.bytes": "1048576"}
			cfg.Listener = listenerFunc(func(e events.Event) {
				if s, ok := e.(events.SnapshotApplied); ok && s.Group != ids.MetadataGroup {
					applied <- e
				}
			})
		})
		c.topic("t", 1, 3)
		c.produce("t", 0, 100)
		gone := c.leader("t", 0)%3 + 1 // a follower
		c.stop(gone)
		adm := kadm.NewClient(c.client())
		big := strings.Repeat("x", 20<<10)
		cl := c.newProducer(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
		for range 60 {
			if err := cl.ProduceSync(c.ctx(), kgo.StringRecord(big)).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		ends, err := adm.ListEndOffsets(c.ctx(), "t")
		if err != nil {
			t.Fatal(err)
		}
		cut := kadm.Offsets{}
		cut.AddOffset("t", 0, ends["t"][0].Offset-5, -1)
		if _, err := adm.DeleteRecords(c.ctx(), cut); err != nil {
			t.Fatal(err)
		}
		for !c.logTruncated(gone%3+1) || !c.logTruncated((gone+1)%3+1) {
			// The records make the nodes roll and offload their files.
			if err := cl.ProduceSync(c.ctx(), kgo.StringRecord(big)).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		var refused atomic.Int32 // the first attempt hits a full disk and must be retried
		c.cfg[gone-1].FS = vfs.NewFaulty(c.mem[gone-1], func(call vfs.Call) vfs.Fault {
			if call.Op == vfs.OpCreate && strings.Contains(call.Name, "/"+datadir.PartitionsDir+"/") &&
				refused.Add(1) == 1 {
				return vfs.Fault{Err: syscall.ENOSPC}
			}
			return vfs.Fault{}
		})
		c.start(gone)
		await(t, "the snapshot is installed", applied)
		if refused.Load() < 2 {
			t.Errorf("%d attempts to create a file, want at least 2", refused.Load())
		}
		c.produce("t", 100, 10)
		c.stop(gone%3 + 1) // the majority now needs the restarted node
		c.produce("t", 110, 10)
		c.awaitSameState("t", (gone+1)%3+1, gone)
	})
}

// awaitSameState waits until two nodes have the same state of partition 0. It polls because a new leader's first entry
// may arrive between the two reads.
func (c *testCluster) awaitSameState(topic string, one, other ids.NodeID) {
	c.t.Helper()
	until(c.t, fmt.Sprintf("nodes %d and %d have the same state", one, other), func() bool {
		return c.stateSummary(topic, one) == c.stateSummary(topic, other)
	})
}

// logTruncated reports whether the Raft log of any partition on a node starts after index 1.
func (c *testCluster) logTruncated(id ids.NodeID) bool {
	for _, h := range c.nodes[id-1].replicas.List() {
		if first, _ := h.Group.Bounds(); first > 1 {
			return true
		}
	}
	return false
}

// stateSummary describes a node's replica of partition 0, after the replica has applied all committed entries.
func (c *testCluster) stateSummary(topic string, id ids.NodeID) string {
	c.t.Helper()
	n := c.nodes[id-1]
	t, _ := n.meta.Image().Topic(topic)
	h := n.replicas.Directory.ByID(t.ID, 0)
	o, err := h.Latest(c.ctx())
	if err != nil {
		c.t.Fatal(err)
	}
	return fmt.Sprintf("%+v, state %08x", o, crc32.ChecksumIEEE(h.State()))
}

type listenerFunc func(events.Event)

func (f listenerFunc) Event(e events.Event) { f(e) }

// TestClusterDrain checks that a drained node leads no group and that a concurrent producer sees no error. After a
// restart, the node regains its share of the leaderships.
func TestClusterDrain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 9, 3)
		c.produce("t", 0, 90)
		cl := c.newProducer(kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
		stop := make(chan struct{})
		sent := make(chan int)
		ctx := c.ctx()
		go func() {
			n := 90
			defer func() { sent <- n }()
			for ; ; n++ {
				select {
				case <-stop:
					return
				case <-time.After(2 * time.Millisecond):
				}
				if err := cl.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(n))).FirstErr(); err != nil {
					t.Errorf("%d: %v", n, err)
					return
				}
			}
		}()
		for _, id := range c.all() {
			if err := c.nodes[id-1].Drain(c.ctx()); err != nil {
				t.Fatal(err)
			}
			if h := c.nodes[id-1].raft.Health(); h.Leaders > 0 {
				t.Errorf("node %d still leads %d groups", id, h.Leaders)
			}
			if body := c.page(id, "/readyz"); !strings.Contains(body, "stopping: phase leave, 0 partitions left") {
				t.Errorf("/readyz of a draining node: %s", body)
			}
			c.stop(id)
			c.start(id)
		}
		close(stop)
		n := <-sent
		c.consume("t", n)
		for _, id := range c.all() {
			until(t, "the node regains its share of the leaderships", func() bool {
				return c.nodes[id-1].raft.Health().Leaders >= 3
			})
		}
	})
}

// TestClusterMinInsync sets min.insync.replicas to 3 on three replicas. An acknowledgement then waits for the third
// replica, and the leader rejects appends once it knows that a replica is out of sync.
func TestClusterMinInsync(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		adm := kadm.NewClient(c.client())
		if _, err := adm.CreateTopic(c.ctx(), 1, 3, pairs([]string{"min.insync.replicas", "3"}), "t"); err != nil {
			t.Fatal(err)
		}
		c.produce("t", 0, 10)
		gone := c.leader("t", 0)%3 + 1
		c.stop(gone)
		cl := c.newProducer(kgo.DefaultProduceTopic("t"))
		answer := make(chan error, 1)
		cl.Produce(c.ctx(), kgo.StringRecord("10"), func(_ *kgo.Record, err error) { answer <- err })
		c.consume("t", 11) // the record is committed, so it is readable
		select {
		case err := <-answer:
			t.Fatalf("acknowledged with two of three copies: %v", err)
		default:
		}
		c.start(gone)
		if err := <-answer; err != nil {
			t.Fatal(err)
		}
		topic, _ := c.nodes[0].meta.Image().Topic("t")
		for _, n := range c.nodes {
			h := n.replicas.Directory.ByID(topic.ID, 0)
			if h.Group.Status().State == replica.Leader {
				h.SetInSync([]ids.NodeID{n.ID(), gone}) // as if a follower had been silent for ten seconds
				err := h.Append(&partition.Append{Proposal: replica.Proposal{Wait: replica.WaitCommit}})
				if !errors.Is(err, partition.ErrNotEnoughReplicas) {
					t.Errorf("append with two replicas in sync: %v", err)
				}
				continue
			}
			h.SetInSync([]ids.NodeID{gone}) // a stale ISR from an earlier leadership
			err := h.Append(&partition.Append{Proposal: replica.Proposal{Wait: replica.WaitCommit}})
			if errors.Is(err, partition.ErrNotEnoughReplicas) {
				t.Errorf("follower %d returned %v, so its client would not look for the leader", n.ID(), err)
			}
		}
	})
}

// TestClusterStaysFenced checks that a node that has drained and fenced itself does not register again before it exits.
func TestClusterStaysFenced(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		n := c.nodes[0]
		if err := n.Drain(c.ctx()); err != nil {
			t.Fatal(err)
		}
		fenced := func() bool { b, _ := n.meta.Image().Broker(1); return b.Fenced }
		until(t, "the node is fenced", func() bool {
			_ = n.Drain(c.ctx()) // retry, in case the metadata group briefly had no leader
			return fenced()
		})
		n.members.CheckRegistration(c.ctx())
		if !fenced() {
			t.Error("drained node registered again")
		}
	})
}
