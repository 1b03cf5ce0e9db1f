package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

// testNode is a single node under test on an in-memory disk. Tests observe it through franz-go clients, the admin
// address and the disk.
type testNode struct {
	t    *testing.T
	mem  *vfs.Mem
	cfg  Config
	node *Node
}

const testDir = "d/n"

// newTestNode formats an in-memory disk and starts a node on it. The set functions first modify the configuration. If
// they replace FS, the new value must wrap the original disk.
func newTestNode(t *testing.T, set ...func(*Config)) *testNode {
	t.Helper()
	mem := vfs.NewMem(1)
	b := &testNode{t: t, mem: mem, cfg: testConfig(t, mem)}
	for _, f := range set {
		f(&b.cfg)
	}
	if err := Format(b.mem, testDir, "bed", 1); err != nil {
		t.Fatal(err)
	}
	b.open()
	t.Cleanup(func() { b.close() })
	return b
}

// testConfig returns the configuration of a single node on the test's network and clock.
func testConfig(t testing.TB, disk vfs.FS) Config {
	booted := time.Now().Add(-time.Hour)
	return Config{
		DataDir: testDir, FS: disk, WAL: testLog(), Log: slog.New(slog.DiscardHandler),
		Network: networkOf(t), KafkaAddr: "127.0.0.1:0", AdminAddr: "127.0.0.1:0",
		BootTime: func() time.Duration { return time.Since(booted) },
	}
}

// testLog returns the default WAL configuration for tests. With DYNO_SMALL_LOG=1 the WAL is so small that offloads,
// deletions and snapshots happen constantly. make test-long repeats the whole suite with that setting.
func testLog() WALConfig {
	if os.Getenv("DYNO_SMALL_LOG") == "1" {
		return WALConfig{SegmentBytes: 64 << 10, BudgetBytes: 1 << 20, SpareSegments: 1, MoveEvery: time.Millisecond,
			TailBytes: 64 << 10}
	}
	return largeWAL
}

// largeWAL has segments just below 2 MiB. With larger segments, each start of a node allocates 6 MiB to get a write
// buffer in huge pages.
var largeWAL = WALConfig{SegmentBytes: 2<<20 - 64<<10, BudgetBytes: 1 << 30}

// largeLog makes the WAL accept large batches even with DYNO_SMALL_LOG=1.
func largeLog(c *Config) { c.WAL = largeWAL }

// smallLog makes the WAL so small that its segments are offloaded constantly.
func smallLog(c *Config) {
	c.WAL = WALConfig{SegmentBytes: 64 << 10, BudgetBytes: 128 << 10, SpareSegments: 1, MoveEvery: time.Millisecond,
		TailBytes: 32 << 10}
	c.WAL.SharedBatchBytes, c.WAL.SortAfter = 4000, 50*time.Millisecond // most tests then have sorted segments too
}

// copying disables shared segments, so that every batch is copied to its partition's files.
func copying(c *Config) { c.WAL.SharedBatchBytes = 1 << 30 }

// faulty injects the faults of plan into the node's disk. It stores the wrapper in *at if at is not nil.
func faulty(plan vfs.Plan, at **vfs.Faulty) func(*Config) {
	return func(c *Config) {
		f := vfs.NewFaulty(c.FS, plan)
		c.FS = f
		if at != nil {
			*at = f
		}
	}
}

// openNode is like Open, but first lets the simulated clock advance, because the time of a start identifies the node's
// incarnation.
func openNode(cfg Config) (*Node, error) {
	if isSimulated() {
		sleep.For(context.Background(), time.Millisecond)
	}
	return Open(cfg)
}

func (b *testNode) open() {
	b.t.Helper()
	n, err := openNode(b.cfg)
	if err != nil {
		b.t.Fatalf("open: %v", err)
	}
	b.node = n
}

// close stops the node. It ignores the error from Close if the node has already failed.
func (b *testNode) close() {
	b.t.Helper()
	if b.node == nil {
		return
	}
	err := b.node.Close()
	if err != nil && b.node.Err() == nil {
		b.t.Errorf("close: %v", err)
	}
	b.node = nil
}

// restart stops the node cleanly and starts it again.
func (b *testNode) restart() {
	b.t.Helper()
	b.close()
	b.open()
}

// powerCut simulates a power failure, and starts a new node on the surviving data.
func (b *testNode) powerCut(seed uint64) {
	b.t.Helper()
	kept := b.mem.PowerCut(seed)
	_ = b.node.Close() // an error is expected, because the disk is frozen
	b.mem, b.cfg.FS = kept, kept
	b.open()
}

// clientDelay is the simulated time that each read of a Kafka client takes. Without the delay, a client that sends
// requests without a pause would stop the clock, and with it the background work of the nodes.
const clientDelay = 250 * time.Microsecond

// withoutDelay makes the requests of a client take no simulated time. Consumers need this option, because franz-go
// holds a sync.Mutex while it ends their requests.
func withoutDelay(t *testing.T) kgo.Opt { return kgo.Dialer(dialFunc(t, 0)) }

// newClient returns a franz-go client on the test's network. The client is closed when the test ends.
func newClient(t testing.TB, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.Dialer(dialFunc(t, clientDelay))}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

// client returns a client for the node, with a short retry backoff.
func (b *testNode) client(opts ...kgo.Opt) *kgo.Client {
	b.t.Helper()
	return newClient(b.t, append([]kgo.Opt{
		kgo.SeedBrokers(b.node.KafkaAddr()),
		kgo.MetadataMinAge(10 * time.Millisecond),
		kgo.AlwaysRetryEOF(), // a closing node closes new connections
		kgo.RetryBackoffFn(func(int) time.Duration { return 5 * time.Millisecond }),
		kgo.RequestRetries(200),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.FetchMaxWait(time.Second),
		kgo.ProducerBatchCompression(kgo.NoCompression()), // so that batch sizes are predictable
	}, opts...)...)
}

func (b *testNode) admin() *kadm.Client { return kadm.NewClient(b.client()) }

// topic creates a topic, or fails the test.
func (b *testNode) topic(name string, partitions int32, configs ...string) kadm.CreateTopicResponse {
	b.t.Helper()
	res, err := b.admin().CreateTopic(testCtx(b.t), partitions, 1, pairs(configs), name)
	if err != nil {
		b.t.Fatalf("create %s: %v", name, err)
	}
	return res
}

func pairs(kv []string) map[string]*string {
	m := map[string]*string{}
	for i := 0; i+1 < len(kv); i += 2 {
		m[kv[i]] = &kv[i+1]
	}
	return m
}

// testCtx returns a context with the timeout for one step of a test.
func testCtx(t testing.TB) context.Context {
	// The timeout allows for a failed leadership transfer, which is retried after 30 s.
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// ask sends one raw request.
func ask[T kmsg.Response](b *testNode, cl *kgo.Client, req kmsg.Request) T {
	b.t.Helper()
	resp, err := cl.Request(testCtx(b.t), req)
	if err != nil {
		b.t.Fatalf("%T: %v", req, err)
	}
	return resp.(T)
}

// produce writes values to one partition and returns the offset of the first.
func (b *testNode) produce(topic string, part int32, values ...string) int64 {
	b.t.Helper()
	recs := make([]*kgo.Record, len(values))
	for i, v := range values {
		recs[i] = &kgo.Record{Topic: topic, Partition: part, Value: []byte(v)}
	}
	cl := b.client()
	defer cl.Close()
	if err := cl.ProduceSync(testCtx(b.t), recs...).FirstErr(); err != nil {
		b.t.Fatalf("produce to %s-%d: %v", topic, part, err)
	}
	return recs[0].Offset
}

// consume reads at least n records of one partition, starting at from, and checks that their offsets are consecutive.
func (b *testNode) consume(topic string, part int32, from int64, n int, opts ...kgo.Opt) []*kgo.Record {
	b.t.Helper()
	cl := b.client(append(opts, withoutDelay(b.t), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
		topic: {part: kgo.NewOffset().At(from)},
	}))...)
	defer cl.Close()
	var out []*kgo.Record
	ctx := testCtx(b.t)
	for len(out) < n {
		fs := cl.PollFetches(ctx)
		if err := fs.Err(); err != nil {
			b.t.Fatalf("consume %s-%d: %d of %d records: %v", topic, part, len(out), n, err)
		}
		out = append(out, fs.Records()...)
	}
	for i, r := range out {
		if r.Offset != from+int64(i) {
			b.t.Fatalf("consume %s-%d: offset %d follows %d", topic, part, r.Offset, from+int64(i)-1)
		}
	}
	return out
}

// wantValues consumes records starting at from, and compares their values with want.
func (b *testNode) wantValues(topic string, part int32, from int64, want ...string) {
	b.t.Helper()
	for i, r := range b.consume(topic, part, from, len(want)) {
		if i < len(want) && string(r.Value) != want[i] {
			b.t.Fatalf("%s-%d at %d: %.40q, want %.40q", topic, part, r.Offset, r.Value, want[i])
		}
	}
}

// offsets returns the start and end offsets of a partition, as ListOffsets reports them.
func (b *testNode) offsets(topic string, part int32) (start, end int64) {
	b.t.Helper()
	adm := b.admin()
	s, err := adm.ListStartOffsets(testCtx(b.t), topic)
	if err != nil {
		b.t.Fatal(err)
	}
	e, err := adm.ListEndOffsets(testCtx(b.t), topic)
	if err != nil {
		b.t.Fatal(err)
	}
	so, _ := s.Lookup(topic, part)
	eo, ok := e.Lookup(topic, part)
	if !ok || so.Err != nil || eo.Err != nil {
		b.t.Fatalf("list offsets of %s-%d: %v %v", topic, part, so.Err, eo.Err)
	}
	return so.Offset, eo.Offset
}

// rawProduce sends one batch without retries and returns the raw response. cl must be created with byName.
func (b *testNode) rawProduce(cl *kgo.Client, topic string, part int32,
	batch []byte) *kmsg.ProduceResponseTopicPartition {
	b.t.Helper()
	resp, err := cl.Broker(1).Request(testCtx(b.t), produceRequest(topic, part, batch))
	if err != nil {
		b.t.Fatalf("produce to %s-%d: %v", topic, part, err)
	}
	return &resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

// byName limits a client to the last Produce version that identifies topics by name.
func byName() kgo.Opt {
	v := kversion.Stable()
	v.SetMaxKeyVersion(0, 12)
	return kgo.MaxVersions(v)
}

func produceRequest(topic string, part int32, batch []byte) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.TimeoutMillis = 15_000 // the client sets acks; see kgo.RequiredAcks
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic = topic
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Partition, rp.Records = part, batch
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	return req
}

// fetchRequest builds a fetch of one partition. The request uses the topic ID, or the name before version 13.
func fetchRequest(topic string, id [16]byte, part int32, from int64,
	set ...func(*kmsg.FetchRequest)) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 0, 1, 1<<20
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic, rt.TopicID = topic, id
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = part, from, 1<<20
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	for _, f := range set {
		f(req)
	}
	return req
}

// partition returns the replica that the Kafka server uses for a partition.
func (b *testNode) partition(topic string, p ids.Partition) *hosting.Replica {
	b.t.Helper()
	part, err := b.node.backend.Partition([]byte(topic), p)
	if err != nil {
		b.t.Fatal(err)
	}
	return part.(*hosting.Replica)
}

// until polls cond until it returns true, and fails the test on a timeout. It polls less often during a long wait.
func until(t testing.TB, what string, cond func() bool) {
	t.Helper()
	ctx, begun := testCtx(t), time.Now()
	for !cond() {
		if !sleep.For(ctx, min(time.Millisecond+time.Since(begun)/8, 50*time.Millisecond)) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// await receives a value from ch, and fails the test on a timeout.
func await[T any](t testing.TB, what string, ch <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-ch:
	case <-testCtx(t).Done():
		t.Fatalf("timed out waiting for: %s", what)
	}
	return v
}

func wantErr(t testing.TB, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func wantCode(t testing.TB, what string, got int16, want *kerr.Error) {
	t.Helper()
	if want == nil && got == 0 || want != nil && got == want.Code {
		return
	}
	t.Errorf("%s: %v, want %v", what, kerr.ErrorForCode(got), want)
}

// numbered returns n distinct values of about size bytes.
func numbered(n, size int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprintf("%06d-%0*d", i, size, i*7919)
	}
	return out
}
