package engine

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/hosting"
	"dyno/wal/vfs"
)

// A cluster member that is started without its peers does not elect itself, which would fork the history.
func TestClusterForgottenPeers(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.stop(1)
	alone := c.cfg[0]
	alone.Peers = nil
	if n, err := Open(alone); !errors.Is(err, ErrConfig) {
		t.Errorf("open without peers: %v", err)
		if err == nil {
			_ = n.Close()
		}
	}
	c.topic("t", 1, 3)
	c.produce("t", 0, 10)
	c.start(1)
	c.stop(2)
	c.produce("t", 10, 10)
	c.consume("t", 20)
}

// A node whose disk hangs without returning errors loses its leaderships. The node still responds to its peers, but the
// partitions that it leads cannot make progress.
func TestClusterHungDisk(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("waits until a disk counts as hung")
	}
	var gates []*vfs.Gate
	c := newTestCluster(t, 3, func(cfg *Config) {
		g := vfs.NewGate(vfs.OpDatasync)
		gates = append(gates, g)
		cfg.FS = vfs.NewFaulty(cfg.FS, g.Plan)
	})
	c.topic("t", 3, 3)
	c.produce("t", 0, 30)
	hung := c.leader("t", 0)
	gates[hung-1].Shut()
	defer gates[hung-1].Open()
	c.produce("t", 30, 30)
	for p := range int32(3) {
		if c.leader("t", p) == hung {
			t.Errorf("node %d, whose disk hangs, leads partition %d", hung, p)
		}
	}
	gates[hung-1].Open()
	c.consume("t", 60)
	c.stop(hung%3 + 1) // the majority now needs the node whose disk hung
	c.produce("t", 60, 30)
	c.consume("t", 90)
}

// A node that lost the files of one partition starts without that replica and serves its other replicas. The missing
// replica does not make the WAL grow.
func TestClusterDamagedFiles(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, smallLog)
	c.topic("bad", 1, 3)
	c.topic("good", 1, 3)
	n := c.nodes[0]
	topic, _ := n.meta.Image().Topic("bad")
	p := c.startProducer("bad", 0)
	until(t, "the partition has files", func() bool {
		return n.replicas.Get(topic.Partitions[0].Group).Files.Last() > 0
	})
	total := p.stop()
	dir := n.storage.PartitionDir(topic.ID, 0)
	c.stop(1)
	names, err := c.mem[0].List(dir)
	if err != nil || len(names) == 0 {
		t.Fatalf("files %v, %v", names, err)
	}
	for _, name := range names {
		if err := c.mem[0].Remove(path.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	c.cfg[0].WAL.BudgetBytes *= 8 // the damaged replica's entries stay in the WAL
	c.start(1)
	c.stop(2) // the majority now needs the node with the damaged replica
	good := c.startProducer("good", 0)
	good.awaitMore(6000)
	n = c.nodes[0]
	if n.replicas.Get(topic.Partitions[0].Group) != nil {
		t.Error("the damaged replica is open")
	}
	until(t, "the log is within its budget", func() bool {
		return n.log.Size() <= n.cfg.WAL.BudgetBytes+n.cfg.WAL.SegmentBytes
	})
	if failed := n.offloadLoop.Failures(); failed > 0 {
		t.Errorf("the offloader failed %d times", failed)
	}
	c.consume("good", good.stop())
	c.start(2)
	c.consume("bad", total)
	if _, err := kadm.NewClient(c.client()).DeleteTopics(c.ctx(), "bad"); err != nil {
		t.Fatal(err)
	}
	until(t, "the damaged replica's data is deleted", func() bool {
		_, err := c.mem[0].List(dir)
		_, ok := n.log.Info(uint64(topic.Partitions[0].Group))
		return errors.Is(err, fs.ErrNotExist) && !ok && n.replicas.DamagedCount() == 0
	})
}

// A leader replica stops when a consumer reads corrupt data from its files. The consumer resumes on the new leader.
func TestClusterDamagedBatch(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, smallLog)
	c.topic("t", 1, 3)
	p := c.startProducer("t", 0)
	lead := c.awaitPreferredLeader("t")
	n := c.nodes[lead-1]
	topic, _ := n.meta.Image().Topic("t")
	h := n.replicas.Get(topic.Partitions[0].Group)
	until(t, "the partition has files", func() bool { return h.Files.Last() > 0 })
	total := p.stop()
	damage(t, c.mem[lead-1], n.storage.PartitionDir(topic.ID, 0))
	c.consume("t", total)
	until(t, "the damaged replica has stopped", func() bool {
		return errors.Is(h.Group.Status().Damage, replica.ErrDamaged)
	})
	if now := c.leader("t", 0); now == lead {
		t.Errorf("node %d still leads", now)
	}
	c.produce("t", total, 10)
}

// A follower replica also stops when a read finds corrupt data in its files. The leader then no longer redirects
// consumers to it.
func TestClusterDamagedFollower(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("waits until the leader counts it as silent")
	}
	c := newTestCluster(t, 3, smallLog)
	c.topic("t", 1, 3)
	p := c.startProducer("t", 0)
	follower := c.awaitPreferredLeader("t")%3 + 1
	h := c.localReplica(follower, "t")
	until(t, "the partition has files", func() bool { return h.Files.Last() > 0 })
	total := p.stop()
	damage(t, c.mem[follower-1], c.nodes[follower-1].storage.PartitionDir(h.Topic, 0))
	until(t, "a read finds the corruption", func() bool { // the WAL may still have the batch
		_, err := h.Read(partition.ReadArgs{MaxBytes: 1 << 20, One: true})
		return errors.Is(err, replica.ErrDamaged)
	})
	until(t, "the damaged replica has stopped", func() bool {
		return errors.Is(h.Group.Status().Damage, replica.ErrDamaged)
	})
	c.produce("t", total, 10)
	until(t, "the follower leaves the ISR", func() bool { return !c.inSync("t", follower) })
	c.consume("t", total+10)
}

// awaitPreferredLeader waits until the preferred leader of partition 0 leads, and returns it. Any other leader
// transfers its leadership automatically.
func (c *testCluster) awaitPreferredLeader(topic string) (lead ids.NodeID) {
	c.t.Helper()
	until(c.t, "the preferred leader leads", func() bool {
		lead = c.leader(topic, 0)
		t, ok := c.nodes[lead-1].meta.Image().Topic(topic)
		return ok && t.Partitions[0].Replicas[0].Node == lead
	})
	return lead
}

// damage overwrites a batch in each data file of a partition.
func damage(t *testing.T, disk vfs.FS, dir string) {
	t.Helper()
	names, err := disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".log") {
			continue
		}
		f, err := disk.Open(path.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt(make([]byte, 200), 500); err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
	}
}

// A leader with corrupt files keeps running while the other replicas cannot form a majority without it.
func TestClusterDamagedBatchOfANeededLeader(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, smallLog)
	c.topic("t", 1, 3)
	p := c.startProducer("t", 0)
	lead := c.awaitPreferredLeader("t")
	n, gone := c.nodes[lead-1], lead%3+1
	topic, _ := n.meta.Image().Topic("t")
	h := n.replicas.Get(topic.Partitions[0].Group)
	until(t, "the partition has files", func() bool { return h.Files.Last() > 0 })
	total := p.stop()
	c.stop(gone)
	until(t, "the stopped node is marked as silent", func() bool {
		return slices.ContainsFunc(n.raft.Neighbors(), func(o multiraft.Neighbor) bool {
			return o.Node == gone && o.Silent
		})
	})
	if err := n.leaderLoop.Close(); err != nil { // the test runs the leadership rounds itself
		t.Fatal(err)
	}
	damage(t, c.mem[lead-1], n.storage.PartitionDir(topic.ID, 0))
	if _, err := h.Read(partition.ReadArgs{MaxBytes: 1 << 20, One: true}); !errors.Is(err, replica.ErrDamaged) {
		t.Fatalf("read of a damaged batch: %v", err)
	}
	h.Leadership.BeginTransfer() // as if it had started a transfer that failed
	n.leadership.Damaged.Transferring = append(n.leadership.Damaged.Transferring, h)
	for range 3 {
		n.leadership.Round(c.ctx())
	}
	if len(n.leadership.Damaged.Transferring) > 0 {
		t.Error("the replica would stop after a leader change and leave the group without a majority")
	}
	h.Leadership = hosting.Leadership{}
	if s := h.Group.Status(); s.State != replica.Leader || s.Damage != nil {
		t.Errorf("state %v, damage %v; want a running leader", s.State, s.Damage)
	}
	c.produce("t", total, 10)
	c.start(gone)
	until(t, "the replica transfers its leadership and stops", func() bool {
		n.leadership.Round(c.ctx())
		return errors.Is(h.Group.Status().Damage, replica.ErrDamaged)
	})
}

// If an entry is too large for one node's WAL segments, that node stops the affected replica and keeps serving its
// other replicas.
func TestClusterSmallerSegments(t *testing.T) {
	t.Parallel()
	nth := 0
	c := newTestCluster(t, 3, func(cfg *Config) {
		cfg.WAL = WALConfig{SegmentBytes: 2 << 20, BudgetBytes: 1 << 30}
		if nth++; nth == 3 {
			cfg.WAL.SegmentBytes = 512 << 10
		}
	})
	until(t, "there is a controller", func() bool { return c.nodes[0].meta.Controller() > 0 })
	if c.nodes[0].meta.Controller() == 3 { // node 3 would reject the config
		c.stop(3)
		until(t, "another node is the controller", func() bool { return c.nodes[0].meta.Controller()%3 > 0 })
		c.start(3)
	}
	max := "1900000"
	_, err := kadm.NewClient(c.client()).CreateTopic(c.ctx(), 1, 3, map[string]*string{"max.message.bytes": &max},
		"big")
	if err != nil {
		t.Fatal(err)
	}
	c.topic("t", 1, 3)
	if c.leader("big", 0) == 3 { // node 3 would reject the entry
		c.stop(3)
		until(t, "another node leads", func() bool { return c.leader("big", 0) != 3 })
		c.start(3)
	}
	cl := c.client(kgo.DefaultProduceTopic("big"), kgo.ProducerBatchMaxBytes(1_800_000),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err := cl.ProduceSync(c.ctx(), &kgo.Record{Value: make([]byte, 1_500_000)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	small := c.nodes[2]
	until(t, "the replica stops", func() bool { return small.raft.Health().Damaged == 1 })
	if err := small.Err(); err != nil {
		t.Fatalf("the node failed: %v", err)
	}
	for _, p := range small.replicas.List() {
		damage := p.Group.Status().Damage
		if (damage != nil) != (p.Name == "big") || damage != nil && !errors.Is(damage, replica.ErrDamaged) {
			t.Errorf("%s: %v", p.Name, damage)
		}
	}
	c.stop(1) // the majority now needs node 3
	c.produce("t", 0, 100)
	c.consume("t", 100)
}
