package engine

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/admin"
	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/kafka"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/transport/transporttest"
	"dyno/wal/vfs"
)

// testCluster is a cluster under test. Each node has its own in-memory disk, and the nodes connect over loopback.
type testCluster struct {
	t     *testing.T
	mem   []*vfs.Mem
	cfg   []Config
	nodes []*Node // nil while down

	options []kgo.Opt // added to the options of every client
}

// newTestCluster formats and starts n nodes. The set functions first modify each node's configuration.
func newTestCluster(t *testing.T, n int, set ...func(*Config)) *testCluster {
	t.Helper()
	return formatTestCluster(t, n, nil, set...)
}

// formatTestCluster is newTestCluster on directories formatted with options.
func formatTestCluster(t *testing.T, n int, options []FormatOption, set ...func(*Config)) *testCluster {
	t.Helper()
	c := &testCluster{t: t, nodes: make([]*Node, n)}
	var peers []Peer
	for i := range n {
		peers = append(peers, Peer{Node: ids.NodeID(i + 1), Raft: transporttest.FreeAddr(t)})
	}
	for i := range n {
		mem := vfs.NewMem(uint64(i + 1))
		cfg := Config{
			DataDir: testDir, KafkaAddr: transporttest.FreeAddr(t), AdminAddr: "127.0.0.1:0", RaftAddr: peers[i].Raft,
			FS: mem, Peers: peers,
			WAL:    testLog(),
			Gossip: GossipConfig{NewsInterval: 20 * time.Millisecond}, // announce a shutdown quickly
			Log:    slog.New(slog.DiscardHandler),
		}
		for _, f := range set {
			f(&cfg)
		}
		if err := Format(mem, testDir, "bed", peers[i].Node, options...); err != nil {
			t.Fatal(err)
		}
		c.mem, c.cfg = append(c.mem, mem), append(c.cfg, cfg)
	}
	c.start(c.all()...)
	t.Cleanup(func() { c.stop(c.all()...) })
	for _, node := range c.nodes { // Open waits only for the node's own registration
		until(t, "each node knows all brokers", func() bool { return len(node.meta.Image().Brokers()) >= n })
	}
	return c
}

func (c *testCluster) all() []ids.NodeID {
	var out []ids.NodeID
	for i := range c.nodes {
		out = append(out, ids.NodeID(i+1))
	}
	return out
}

// start opens nodes concurrently, because no node serves until a majority is running.
func (c *testCluster) start(list ...ids.NodeID) {
	c.t.Helper()
	var wg sync.WaitGroup
	errs := make([]error, len(c.nodes))
	for _, id := range list {
		i := int(id) - 1
		wg.Go(func() { c.nodes[i], errs[i] = Open(c.cfg[i]) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatalf("start: %v", err)
	}
}

// stop closes the listed nodes that are running.
func (c *testCluster) stop(list ...ids.NodeID) {
	c.t.Helper()
	for _, id := range list {
		if n := c.nodes[id-1]; n != nil {
			c.nodes[id-1] = nil
			if err := n.Close(); err != nil {
				c.t.Errorf("close node %d: %v", id, err)
			}
		}
	}
}

// powerCut cuts the power of the listed nodes simultaneously. Unsynced data is lost, in whole or in part.
func (c *testCluster) powerCut(list ...ids.NodeID) {
	c.t.Helper()
	for _, id := range list {
		i := id - 1
		c.mem[i] = c.mem[i].PowerCut(uint64(id))
		c.cfg[i].FS = c.mem[i]
	}
	for _, id := range list {
		if n := c.nodes[id-1]; n != nil {
			c.nodes[id-1] = nil
			_ = n.Close() // its disk is gone
		}
	}
}

func (c *testCluster) bootstrap() []string {
	var out []string
	for _, cfg := range c.cfg {
		out = append(out, cfg.KafkaAddr)
	}
	return out
}

func (c *testCluster) client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.bootstrap()...),
		kgo.MetadataMinAge(50 * time.Millisecond), kgo.AlwaysRetryEOF()}, slices.Concat(c.options, opts)...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

// topic creates a topic and waits until its replicas are open. config contains alternating keys and values.
func (c *testCluster) topic(name string, partitions int32, rf int16, config ...string) {
	c.t.Helper()
	if _, err := kadm.NewClient(c.client()).CreateTopic(c.ctx(), partitions, rf, pairs(config), name); err != nil {
		c.t.Fatal(err)
	}
	for _, n := range c.nodes { // the other nodes learn of the topic later than the node that created it
		until(c.t, "the replicas are open", func() bool { return n == nil || n.hasOpened(name) })
	}
}

// reassign moves one partition to the given nodes.
func (n *Node) reassign(ctx context.Context, topic string, p ids.Partition, nodes []ids.NodeID) error {
	return n.backend.Reassign(ctx, []kafka.Reassignment{{Topic: topic, Partition: p, Nodes: nodes}})[0]
}

// holdings returns the number of replicas and of preferred leaders on each broker, according to this node's metadata.
func (n *Node) holdings() map[ids.NodeID]admin.Holding {
	out, img := map[ids.NodeID]admin.Holding{}, n.meta.Image()
	for _, b := range img.Brokers() {
		var h admin.Holding
		for _, t := range img.Topics() {
			for _, p := range t.Partitions {
				if p.On(b.Node) != 0 {
					h.Replicas++
				}
				if p.Replicas[0].Node == b.Node {
					h.Leaders++
				}
			}
		}
		out[b.Node] = h
	}
	return out
}

// hasOpened reports whether the node knows a topic and has opened its local replicas.
func (n *Node) hasOpened(topic string) bool {
	t, ok := n.meta.Image().Topic(topic)
	for p := 0; ok && p < len(t.Partitions); p++ {
		ok = t.Partitions[p].On(n.ID()) == 0 || n.replicas.Directory.ByID(t.ID, ids.Partition(p)) != nil
	}
	return ok
}

func (c *testCluster) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	c.t.Cleanup(cancel)
	return ctx
}

// produce writes n records with acks=all and waits for all acknowledgements.
func (c *testCluster) produce(topic string, from, n int) {
	c.t.Helper()
	cl := c.client(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	var records []*kgo.Record
	for i := range n {
		records = append(records, kgo.StringRecord(fmt.Sprint(from+i)))
	}
	if err := cl.ProduceSync(c.ctx(), records...).FirstErr(); err != nil {
		c.t.Fatalf("produce: %v", err)
	}
	cl.Close()
}

// consume reads n records of a topic. It checks that no value appears twice and that the values of each partition are
// in order.
func (c *testCluster) consume(topic string, n int) {
	c.t.Helper()
	cl := c.client(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	seen, last := map[string]bool{}, map[int32]int{}
	for len(seen) < n {
		fs := cl.PollFetches(c.ctx())
		if err := fs.Err(); err != nil {
			c.t.Fatalf("consume: %v; %d of %d were read", err, len(seen), n)
		}
		fs.EachRecord(func(r *kgo.Record) {
			v := string(r.Value)
			if seen[v] {
				c.t.Errorf("duplicate record %s", v)
			}
			seen[v] = true
			var i int
			if _, err := fmt.Sscan(v, &i); err != nil || i < last[r.Partition] {
				c.t.Errorf("partition %d: %s after %d", r.Partition, v, last[r.Partition])
			}
			last[r.Partition] = i
		})
	}
}

// leader returns the leader of a partition according to a Metadata response.
func (c *testCluster) leader(topic string, p int32) ids.NodeID {
	c.t.Helper()
	cl := c.client()
	defer cl.Close()
	adm := kadm.NewClient(cl)
	var leader int32
	until(c.t, "the partition has a leader", func() bool {
		md, err := adm.Metadata(c.ctx(), topic)
		if err != nil {
			c.t.Fatal(err)
		}
		leader = md.Topics[topic].Partitions[p].Leader
		return leader > 0
	})
	return ids.NodeID(leader)
}

func TestCluster(t *testing.T) {
	t.Parallel()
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
}

// TestClusterPowerCut cuts the power of all nodes at once. The topics and all acknowledged records survive.
func TestClusterPowerCut(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.topic("t", 4, 3)
	c.produce("t", 0, 300)
	c.powerCut(c.all()...)
	c.start(c.all()...)
	c.consume("t", 300)
	c.produce("t", 300, 100)
	c.consume("t", 400)
}

// TestClusterMetadata checks that every node accepts topic changes, that leaders are balanced, and that the topics
// survive a restart.
func TestClusterMetadata(t *testing.T) {
	t.Parallel()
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
}

// TestClusterRefusesWiped checks that a node that lost its directory cannot restart under its old ID, because it may
// have voted.
func TestClusterRefusesWiped(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.stop(2)
	c.cfg[1].FS = vfs.NewMem(9)
	if err := Format(c.cfg[1].FS, testDir, "bed", 2); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(c.cfg[1]); !errors.Is(err, ErrWiped) {
		t.Fatalf("got %v, want ErrWiped", err)
	}
}

// TestClusterRefusesLostLog checks that a node that lost only its WAL fails to start, on every attempt.
func TestClusterRefusesLostLog(t *testing.T) {
	t.Parallel()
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
}

// TestClusterRefusesForeign checks that a node of another cluster gets ErrForeign when it starts at a peer's address.
func TestClusterRefusesForeign(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.stop(3)
	c.cfg[2].FS = vfs.NewMem(9)
	if err := Format(c.cfg[2].FS, testDir, "other", 3); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(c.cfg[2]); !errors.Is(err, ErrForeign) {
		t.Fatalf("got %v, want ErrForeign", err)
	}
}

// TestClusterSnapshot deletes log entries that a stopped node needs. The node then recovers from a snapshot, catches
// up, and has the remaining records.
func TestClusterSnapshot(t *testing.T) {
	t.Parallel()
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
	cl := c.client(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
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
		if err := cl.ProduceSync(c.ctx(), kgo.StringRecord(big)).FirstErr(); err != nil { // rolls and offloads files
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
	t.Parallel()
	c := newTestCluster(t, 3)
	c.topic("t", 9, 3)
	c.produce("t", 0, 90)
	cl := c.client(kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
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
			default:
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
}

// TestClusterMinInsync sets min.insync.replicas to 3 on three replicas. An acknowledgement then waits for the third
// replica, and the leader rejects appends once it knows that a replica is out of sync.
func TestClusterMinInsync(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	three := "3"
	adm := kadm.NewClient(c.client())
	if _, err := adm.CreateTopic(c.ctx(), 1, 3, map[string]*string{"min.insync.replicas": &three}, "t"); err != nil {
		t.Fatal(err)
	}
	c.produce("t", 0, 10)
	gone := c.leader("t", 0)%3 + 1
	c.stop(gone)
	cl := c.client(kgo.DefaultProduceTopic("t"))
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
}

// TestClusterStaysFenced checks that a node that has drained and fenced itself does not register again before it exits.
func TestClusterStaysFenced(t *testing.T) {
	t.Parallel()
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
}
