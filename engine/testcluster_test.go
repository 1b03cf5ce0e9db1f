package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/wal/vfs"
)

// testCluster is a cluster under test. Each node has its own in-memory disk.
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
	c := newStoppedCluster(t, localPeers(t, n), n, options...)
	for i := range c.cfg {
		c.cfg[i].Gossip.NewsInterval = 20 * time.Millisecond // announce a shutdown quickly
		for _, f := range set {
			f(&c.cfg[i])
		}
	}
	c.start(c.all()...)
	for _, node := range c.nodes { // Open waits only for the node's own registration
		until(t, "each node knows all brokers", func() bool { return len(node.meta.Image().Brokers()) >= n })
	}
	return c
}

// localPeers returns the nodes 1 to n, each with a free address.
func localPeers(t *testing.T, n int) (peers []Peer) {
	for id := range ids.NodeID(n) {
		peers = append(peers, Peer{Node: id + 1, Raft: freeAddr(t)})
	}
	return peers
}

// newStoppedCluster formats the first n of the peers, and starts no node.
func newStoppedCluster(t *testing.T, peers []Peer, n int, options ...FormatOption) *testCluster {
	t.Helper()
	c := &testCluster{t: t}
	for _, self := range peers[:n] {
		c.appendNode(testConfig(t, nil), self, peers, options...)
	}
	t.Cleanup(func() { c.stop(c.all()...) })
	return c
}

// appendNode formats a disk for the next node, and completes cfg with that disk and the node's addresses.
func (c *testCluster) appendNode(cfg Config, self Peer, peers []Peer, options ...FormatOption) {
	c.t.Helper()
	mem := vfs.NewMem(uint64(self.Node))
	if err := Format(mem, testDir, "bed", self.Node, options...); err != nil {
		c.t.Fatal(err)
	}
	cfg.FS, cfg.Peers = mem, peers
	cfg.KafkaAddr, cfg.AdminAddr, cfg.RaftAddr = freeAddr(c.t), freeAddr(c.t), self.Raft
	c.mem, c.cfg, c.nodes = append(c.mem, mem), append(c.cfg, cfg), append(c.nodes, nil)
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
		wg.Go(func() { c.nodes[i], errs[i] = openNode(c.cfg[i]) })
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
	return newClient(c.t, append([]kgo.Opt{kgo.SeedBrokers(c.bootstrap()...),
		kgo.MetadataMinAge(50 * time.Millisecond), kgo.AlwaysRetryEOF()}, slices.Concat(c.options, opts)...)...)
}

// newProducer returns a client that already has its producer id. franz-go holds a sync.Mutex while it requests the id,
// so the simulated clock would stop if records for two brokers were waiting for the id.
func (c *testCluster) newProducer(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl := c.client(opts...)
	until(c.t, "the producer has an id", func() bool {
		_, _, err := cl.ProducerID(c.ctx())
		return err == nil
	})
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

func (c *testCluster) ctx() context.Context { return testCtx(c.t) }

// produce writes n records with acks=all and waits for all acknowledgements.
func (c *testCluster) produce(topic string, from, n int) {
	c.t.Helper()
	cl := c.newProducer(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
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
	cl := c.client(withoutDelay(c.t), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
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
