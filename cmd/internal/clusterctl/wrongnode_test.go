package clusterctl

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/internal/simtest"
	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

// command is a command of the manual with its arguments.
type command func(context.Context, *Client) error

func add(node int32) command {
	return func(ctx context.Context, c *Client) error { return c.AddNode(ctx, node) }
}

func remove(node int32) command {
	return func(ctx context.Context, c *Client) error { return c.RemoveNode(ctx, node) }
}

func replace(node, with int32) command {
	return func(ctx context.Context, c *Client) error { return c.ReplaceNode(ctx, node, with) }
}

func empty(nodes ...string) command {
	return func(ctx context.Context, c *Client) error { return c.Rebalance(ctx, Rebalance{Empty: nodes}) }
}

func move(nodes ...string) command {
	return func(ctx context.Context, c *Client) error { return c.Move(ctx, "single", 1, nodes) }
}

func lose(nodes ...string) command {
	return func(ctx context.Context, c *Client) error { return c.Recover(ctx, nodes, true) }
}

func interrupted(run command) command {
	return func(ctx context.Context, c *Client) error {
		ctx, cancel := context.WithTimeout(ctx, removalDelay/2)
		defer cancel()
		return run(ctx, c)
	}
}

// Node 3 of five nodes is down, and the operator gives a command of the manual the id of another node. The command
// must refuse, or say what it does instead. All records must remain, also those that have only one replica.
func TestIDOfAnotherNode(t *testing.T) {
	for name, c := range map[string]struct {
		run     command
		says    string
		removed bool // node 2
	}{
		"add a running node":            {run: add(2), says: "the node id is in use: node 2"},
		"add the node that is down":     {run: add(3), says: "the node id is in use: node 3"},
		"remove an unknown node":        {run: remove(9), says: "unknown broker: node 9"},
		"remove a running node":         {run: remove(2), says: "the nodes that are down are 3", removed: true},
		"interrupt that removal":        {run: interrupted(remove(2)), says: "node 2 was not changed"},
		"remove the only copy":          {run: remove(3), says: "topic single (replication factor 1)"},
		"replace an unknown node":       {run: replace(9, 6), says: "the cluster has no node 9"},
		"replace a running node":        {run: interrupted(replace(2, 4)), says: "node 2 is running"},
		"replace with a running node":   {run: replace(3, 2), says: "node 2 is already in the cluster"},
		"replace with a node that died": {run: replace(2, 3), says: "until node 3 serves; its state is fenced"},
		"empty an unknown node":         {run: empty("9"), says: "the cluster has no node 9"},
		"empty a running node":          {run: empty("2"), says: "replicas to copy"},
		"move to an unknown node":       {run: move("9"), says: "unknown broker"},
		"move to the node that is down": {run: move("3"), says: "node 3 is down"},
		"lose the node that is asked":   {run: lose("1"), says: "node 1 received this request"},
		"lose a running node":           {run: lose("2"), says: "node 2 answers, so it is not lost"},
		"lose one node too many":        {run: lose("3", "4"), says: "node 4 answers, so it is not lost"},
		"lose an unknown node":          {run: lose("9"), says: "the cluster has no node 9"},
	} {
		simtest.Parallel(t, name, func(t *simtest.T) {
			cluster := newTestCluster(t)
			cluster.stop(3)
			sleep.For(t.Context(), 15*time.Second)

			var out strings.Builder
			client := &Client{Admin: nodeAddr(1, 9292), Out: &out, Progress: &out}
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			err := c.run(ctx, client)
			if said := fmt.Sprint(out.String(), err); !strings.Contains(said, c.says) {
				t.Errorf("the command said %q, want %q", said, c.says)
			}
			_, second, err := client.nodeStatus(t.Context(), 2)
			cluster.must(err)
			if removed := second == nil; removed != c.removed {
				t.Errorf("node 2 was removed: %t", removed)
			}
			cluster.must(cluster.start(3))
			cluster.checkRecords()
		})
	}
}

const testNodes = 5

// testTopics has the replication factor of each topic. A topic has one partition for each node, with one record.
var testTopics = map[string]int16{"single": 1, "triple": 3}

// testCluster runs whole nodes on the network of a test. The arrays are indexed by node id.
type testCluster struct {
	t     *simtest.T
	disks [testNodes + 1]vfs.FS
	nodes [testNodes + 1]*engine.Node
}

func nodeAddr(node, port int) string { return fmt.Sprint("127.0.0.1:", port+node) }

func newTestCluster(t *simtest.T) *testCluster {
	c := &testCluster{t: t}
	var starts sync.WaitGroup
	for node := 1; node <= testNodes; node++ {
		c.disks[node] = vfs.NewMem(1)
		c.must(engine.Format(c.disks[node], "data", "lab", ids.NodeID(node)))
		t.Cleanup(func() { c.stop(node) })
		starts.Go(func() {
			if err := c.start(node); err != nil {
				t.Error(err)
			}
		})
	}
	starts.Wait()
	producer := c.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite())
	defer producer.Close()
	for topic, replicas := range testTopics {
		_, err := kadm.NewClient(producer).CreateTopic(t.Context(), testNodes, replicas, nil, topic)
		c.must(err)
		for partition := range int32(testNodes) {
			record := &kgo.Record{Topic: topic, Partition: partition}
			c.must(producer.ProduceSync(t.Context(), record).FirstErr())
		}
	}
	return c
}

func (c *testCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) start(node int) (err error) {
	cfg := engine.Config{FS: c.disks[node], Network: &c.t.Net, DataDir: "data", Log: slog.New(slog.DiscardHandler),
		KafkaAddr: nodeAddr(node, 9092), RaftAddr: nodeAddr(node, 9192), AdminAddr: nodeAddr(node, 9292),
		WAL: engine.WALConfig{SegmentBytes: 1 << 20, SpareSegments: 1}}
	for peer := 1; peer <= testNodes; peer++ {
		cfg.Peers = append(cfg.Peers, engine.Peer{Node: ids.NodeID(peer), Raft: nodeAddr(peer, 9192)})
	}
	c.nodes[node], err = engine.Open(cfg)
	return err
}

func (c *testCluster) stop(node int) {
	if n := c.nodes[node]; n != nil {
		_ = n.Close() // a removed node reports its removal
		c.nodes[node] = nil
	}
}

func (c *testCluster) connect(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(nodeAddr(1, 9092)), kgo.Dialer(c.t.Net.DialContext))...)
	c.must(err)
	return cl
}

// checkRecords reads the record of each partition.
func (c *testCluster) checkRecords() {
	consumer := c.connect(kgo.ConsumeTopics("single", "triple"))
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	for read, want := 0, len(testTopics)*testNodes; read < want; {
		read += consumer.PollFetches(ctx).NumRecords()
		if ctx.Err() != nil {
			c.t.Fatalf("only %d of %d records remain", read, want)
		}
	}
}
