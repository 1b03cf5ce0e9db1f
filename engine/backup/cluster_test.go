package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/internal/simtest"
	"dyno/internal/sleep"
	"dyno/wal/vfs"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// cluster is a set of in-process nodes, each with its own in-memory disk.
type cluster struct {
	t     *simtest.T
	cfg   []engine.Config
	mem   []*vfs.Mem
	nodes []*engine.Node
	zstd  bool // the produce method also uses zstd; see simtest.T.IsolatePools
}

// start starts a cluster of n nodes. If small is true, their logs are so small that records constantly move to files.
func start(t *simtest.T, n int, small bool) *cluster {
	t.Helper()
	c := format(t, n, small)
	c.open()
	return c
}

// format prepares the nodes of a cluster without starting them.
func format(t *simtest.T, n int, small bool) *cluster {
	t.Helper()
	c := &cluster{t: t, nodes: make([]*engine.Node, n)}
	var peers []engine.Peer
	for i := range n {
		peers = append(peers, engine.Peer{Node: ids.NodeID(i + 1), Raft: t.FreeAddr()})
	}
	for i := range n {
		mem := vfs.NewMem(uint64(i + 1))
		cfg := engine.Config{
			DataDir: "d/n", KafkaAddr: t.FreeAddr(), AdminAddr: t.FreeAddr(),
			RaftAddr: peers[i].Raft, FS: mem, Network: &t.Net, Peers: peers,
			WAL:    engine.WALConfig{SegmentBytes: 2 << 20, BudgetBytes: 1 << 30},
			Gossip: engine.GossipConfig{NewsInterval: 20 * time.Millisecond},
			Log:    slog.New(slog.DiscardHandler),
		}
		if small {
			cfg.WAL = engine.WALConfig{SegmentBytes: 64 << 10, BudgetBytes: 128 << 10, SpareSegments: 1,
				MoveEvery: time.Millisecond, TailBytes: 32 << 10}
		}
		if err := engine.Format(mem, cfg.DataDir, peers[0].Raft, peers[i].Node); err != nil {
			t.Fatal(err)
		}
		c.cfg, c.mem = append(c.cfg, cfg), append(c.mem, mem)
	}
	t.Cleanup(c.stop)
	return c
}

// open starts all nodes concurrently, because no node serves until a majority is running.
func (c *cluster) open() {
	c.t.Helper()
	var wg sync.WaitGroup
	errs := make([]error, len(c.nodes))
	for i := range c.nodes {
		wg.Go(func() { c.nodes[i], errs[i] = engine.Open(c.cfg[i]) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) stop() {
	for i, n := range c.nodes {
		c.nodes[i] = nil
		if n != nil {
			if err := n.Close(); err != nil {
				c.t.Error(err)
			}
		}
	}
}

// cut simulates a simultaneous power failure of all nodes, and restarts them.
func (c *cluster) cut() {
	for i := range c.mem {
		c.mem[i] = c.mem[i].PowerCut(uint64(i))
		c.cfg[i].FS = c.mem[i]
	}
	for i, n := range c.nodes {
		c.nodes[i] = nil
		_ = n.Close() // its disk is gone
	}
	c.open()
}

func (c *cluster) opts() []kgo.Opt {
	var seeds []string
	for _, cfg := range c.cfg {
		seeds = append(seeds, cfg.KafkaAddr)
	}
	return connectTo(c.t, seeds...)
}

// connectTo returns the options of a client of brokers on the test's network. A dial takes a millisecond, because
// each backup must begin in a later millisecond than the previous backup.
func connectTo(t *simtest.T, seeds ...string) []kgo.Opt {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		sleep.For(ctx, time.Millisecond)
		return t.Net.Dial(ctx, addr)
	}
	return []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.Dialer(dial)}
}

func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append(append(c.opts(), kgo.MetadataMinAge(50*time.Millisecond), kgo.AlwaysRetryEOF(),
		kgo.RecordPartitioner(kgo.ManualPartitioner())), opts...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *cluster) admin() *kadm.Client { return kadm.NewClient(c.client()) }

func soon(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func (c *cluster) topic(name string, partitions int32, configs map[string]string) {
	c.t.Helper()
	set := map[string]*string{}
	for k, v := range configs {
		set[k] = &v
	}
	if _, err := c.admin().CreateTopic(soon(c.t), partitions, 1, set, name); err != nil {
		c.t.Fatal(err)
	}
}

// produce writes n records in batches of five, rotating through the codecs.
func (c *cluster) produce(topic string, part int32, n int) {
	c.t.Helper()
	codecs := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(),
		kgo.Lz4Compression()}
	if c.zstd {
		codecs = append(codecs, kgo.ZstdCompression())
	}
	clients := make([]*kgo.Client, len(codecs))
	for i, codec := range codecs {
		clients[i] = c.client(kgo.ProducerBatchCompression(codec))
		defer clients[i].Close()
	}
	for at := 0; at < n; at += 5 {
		var records []*kgo.Record
		for i := at; i < min(at+5, n); i++ {
			records = append(records, &kgo.Record{Topic: topic, Partition: part, Key: fmt.Append(nil, i),
				Value:   bytes.Repeat([]byte{'v', byte(i)}, 150),
				Headers: []kgo.RecordHeader{{Key: "h", Value: fmt.Append(nil, i)}}})
		}
		if err := clients[at/5%len(clients)].ProduceSync(soon(c.t), records...).FirstErr(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// begin deletes the records before an offset.
func (c *cluster) begin(topic string, part int32, at int64) {
	c.t.Helper()
	o := kadm.Offsets{}
	o.Add(kadm.Offset{Topic: topic, Partition: part, At: at})
	res, err := c.admin().DeleteRecords(soon(c.t), o)
	if err = errors.Join(err, res.Error()); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) commit(group, topic string, offsets ...int64) {
	c.t.Helper()
	o := kadm.Offsets{}
	for i, at := range offsets {
		o.Add(kadm.Offset{Topic: topic, Partition: int32(i), At: at, LeaderEpoch: -1, Metadata: "of " + topic})
	}
	if err := c.admin().CommitAllOffsets(soon(c.t), group, o); err != nil {
		c.t.Fatal(err)
	}
}

// offsets returns the start and end offset of a partition.
func (c *cluster) offsets(topic string, part int32) (start, end int64) {
	c.t.Helper()
	adm := c.admin()
	first, err := adm.ListStartOffsets(soon(c.t), topic)
	if err != nil {
		c.t.Fatal(err)
	}
	last, err := adm.ListEndOffsets(soon(c.t), topic)
	if err != nil {
		c.t.Fatal(err)
	}
	s, _ := first.Lookup(topic, part)
	e, _ := last.Lookup(topic, part)
	if err := errors.Join(s.Err, e.Err); err != nil {
		c.t.Fatal(err)
	}
	return s.Offset, e.Offset
}

// decompressor decodes zstd without the finalizer that package simtest warns of.
type decompressor struct{}

func (decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if codec != kgo.CodecZstd {
		return kgo.DefaultDecompressor().Decompress(src, codec)
	}
	decoder := must(zstd.NewReader(nil))
	defer decoder.Close()
	return decoder.DecodeAll(src, nil)
}

// read consumes a partition from its beginning to its end.
func (c *cluster) read(topic string, part int32) (all []*kgo.Record) {
	c.t.Helper()
	at, end := c.offsets(topic, part)
	if at == end {
		return nil
	}
	cl := c.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {part: kgo.NewOffset().AtStart()}}),
		kgo.WithDecompressor(decompressor{}))
	defer cl.Close()
	for at < end {
		fs := cl.PollFetches(soon(c.t))
		if err := fs.Err(); err != nil {
			c.t.Fatal(err)
		}
		for _, r := range fs.Records() {
			if r.Offset != at {
				c.t.Fatalf("%s-%d: got offset %d, want %d", topic, part, r.Offset, at)
			}
			all, at = append(all, r), at+1
		}
	}
	return all
}
