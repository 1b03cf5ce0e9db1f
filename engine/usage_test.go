package engine

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/internal/usage"
	"dyno/wal/vfs"
)

// liveHeap returns the bytes of the reachable objects of the process.
func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its items for one collection
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// spaceOfFiles returns the disk space of all files, without their holes.
func spaceOfFiles(t *testing.T, disk *vfs.Mem) int64 {
	size, _ := disk.Size(testDir)
	free, err := disk.Free(testDir)
	if err != nil {
		t.Fatal(err)
	}
	return size - free
}

func isNear(got, want, percent int64) bool { return 100*max(got-want, want-got) <= percent*want }

// bareClient is a Kafka connection without buffers or goroutines, so that it adds little to the heap.
type bareClient struct {
	t *testing.T
	net.Conn
}

func dialBare(t *testing.T, addr string) bareClient {
	conn, err := dialFunc(t, 0)(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return bareClient{t, conn}
}

// ask sends a request of a version without tagged fields, and returns the response.
func (c bareClient) ask(version int16, req kmsg.Request) kmsg.Response {
	c.t.Helper()
	req.SetVersion(version)
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID("client"))
	if _, err := c.Write(formatter.AppendRequest(nil, req, 1)); err != nil {
		c.t.Fatal(err)
	}
	var head [8]byte // the length and the correlation id
	if _, err := io.ReadFull(c, head[:]); err != nil {
		c.t.Fatal(err)
	}
	body, resp := make([]byte, binary.BigEndian.Uint32(head[:])-4), req.ResponseKind()
	if _, err := io.ReadFull(c, body); err != nil {
		c.t.Fatal(err)
	}
	if err := resp.ReadFrom(body); err != nil {
		c.t.Fatal(err)
	}
	return resp
}

// put appends a batch with one record. The producer is -1 for a batch without idempotence.
func (c bareClient) put(topic string, part int32, producer int64, valueBytes int) {
	c.t.Helper()
	r := kmsg.Record{Value: make([]byte, valueBytes)}
	r.Length = int32(len(r.AppendTo(nil)) - 1)
	now := time.Now().UnixMilli()
	b := kmsg.RecordBatch{Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: producer, NumRecords: 1,
		Records: r.AppendTo(nil)}
	if producer < 0 {
		b.ProducerEpoch, b.FirstSequence = -1, -1
	}
	batch := b.AppendTo(nil)
	binary.BigEndian.PutUint32(batch[8:], uint32(len(batch)-12))
	binary.BigEndian.PutUint32(batch[17:], batchSum(batch))
	req := produceRequest(topic, part, batch)
	req.Acks = -1
	wantCode(c.t, "produce", c.ask(8, req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, nil)
}

// putMany appends batches to the partitions of a topic in turn, each at the partition's leader.
func putMany(c *testCluster, topic string, partitions int32, batches, valueBytes int, producer func(int) int64) {
	conns := make([]bareClient, len(c.nodes))
	for i, addr := range c.bootstrap() {
		conns[i] = dialBare(c.t, addr)
	}
	pass(2 * time.Second) // for the elections
	layout := conns[0].ask(8, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
	for i := range batches {
		part := int32(i) % partitions
		leader := layout.(*kmsg.MetadataResponse).Topics[0].Partitions[part].Leader
		conns[leader-1].put(topic, part, producer(i), valueBytes)
	}
}

func noProducer(int) int64 { return -1 }

// usageShapes are loads that each stress other owners.
var usageShapes = []struct {
	name  string
	nodes int
	load  func(*testCluster)
}{
	{"idle", 1, func(*testCluster) {}},
	{"idle cluster", 3, func(*testCluster) {}},
	{"partitions", 1, func(c *testCluster) {
		c.topic("t", 500, 1)
		putMany(c, "t", 500, 500, 10, noProducer)
	}},
	{"replicated partitions", 3, func(c *testCluster) {
		c.topic("t", 200, 3)
		putMany(c, "t", 200, 200, 10, noProducer)
	}},
	{"topics", 1, func(c *testCluster) {
		create := kmsg.NewPtrCreateTopicsRequest()
		for i := range 300 {
			create.Topics = append(create.Topics,
				kmsg.CreateTopicsRequestTopic{Topic: fmt.Sprint("topic-", i), NumPartitions: 1, ReplicationFactor: 1})
		}
		dialBare(c.t, c.bootstrap()[0]).ask(4, create)
	}},
	{"small batches", 1, func(c *testCluster) {
		c.topic("t", 4, 1)
		putMany(c, "t", 4, 10_000, 10, noProducer)
	}},
	{"replicated small batches", 3, func(c *testCluster) {
		c.topic("t", 4, 3)
		putMany(c, "t", 4, 4000, 10, noProducer)
	}},
	{"large batches", 1, func(c *testCluster) {
		c.topic("t", 4, 1)
		putMany(c, "t", 4, 400, 20_000, noProducer)
	}},
	{"offloaded partitions", 1, func(c *testCluster) {
		c.topic("t", 200, 1)
		putMany(c, "t", 200, 8000, 1000, func(i int) int64 { return int64(i) })
		conn := dialBare(c.t, c.bootstrap()[0])
		for p := range int32(200) {
			conn.ask(11, fetchRequest("t", [16]byte{}, p, 0))
		}
	}},
	{"copied records", 1, func(c *testCluster) {
		c.topic("t", 20, 1, "segment.bytes", "1048576")
		putMany(c, "t", 20, 40, 200_000, noProducer)
	}},
	{"producers", 1, func(c *testCluster) {
		c.topic("t", 4, 1)
		putMany(c, "t", 4, 6000, 10, func(i int) int64 { return int64(i) })
	}},
	{"open connections", 1, func(c *testCluster) {
		c.topic("t", 1, 1)
		for range 300 {
			dialBare(c.t, c.bootstrap()[0]).put("t", 0, -1, 10)
		}
	}},
	{"short connections", 1, func(c *testCluster) {
		c.topic("t", 1, 1)
		for range 500 {
			conn := dialBare(c.t, c.bootstrap()[0])
			conn.put("t", 0, -1, 10)
			_ = conn.Close()
		}
	}},
	{"groups", 1, func(c *testCluster) {
		c.topic("t", 4, 1)
		conn := dialBare(c.t, c.bootstrap()[0])
		offsets := []kmsg.OffsetCommitRequestTopicPartition{{}, {Partition: 1}, {Partition: 2}, {Partition: 3}}
		for i := range 2000 {
			commit := &kmsg.OffsetCommitRequest{Group: fmt.Sprint("group-", i), Generation: -1,
				Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: offsets}}}
			until(c.t, "the offsets are committed", func() bool {
				conn.ask(2, &kmsg.FindCoordinatorRequest{CoordinatorKey: commit.Group})
				return conn.ask(7, commit).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode == 0
			})
		}
	}},
}

// The test is not parallel, because it measures the heap of the process.
func TestOwnersAddUp(t *testing.T) {
	for _, shape := range usageShapes {
		t.Run(shape.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(time.Second) }) // see simulate
				c := newTestCluster(t, shape.nodes, func(c *Config) {
					c.WAL = WALConfig{SegmentBytes: 256 << 10, BudgetBytes: 2 << 20, TailBytes: 2 << 20}
					c.Limits.MemoryBytes = 256 << 20
					if shape.name == "copied records" {
						copying(c)
					}
					if shape.nodes == 1 {
						c.Peers = nil
					}
				})
				shape.load(c)
				pass(35 * time.Second) // the offloader and the memory trimmer come to rest
				checkOwners(t, c)
			})
		})
	}
}

// checkOwners stops the nodes. Their heap is what the process then frees.
func checkOwners(t *testing.T, c *testCluster) {
	var owned int64
	for i, n := range c.nodes {
		u := n.Status().Usage
		owned += u.Heap.Sum() - u.Heap.Of("compaction_cache").Bytes // that cache belongs to the process
		if files := spaceOfFiles(t, c.mem[i]); !isNear(u.Disk.Sum(), files, 2) {
			t.Errorf("the files of node %d take %d bytes, and their owners %d: %v", i+1, files, u.Disk.Sum(), u.Disk)
		}
	}
	owners, running := c.nodes[0].Status().Usage.Heap, liveHeap()
	c.stop(c.all()...)
	pass(time.Minute) // gossip does not wait for its sleeping goroutines, which keep their node alive
	heap := running - liveHeap()
	t.Logf("the nodes had a heap of %d bytes, and its owners %d; on node 1: %v", heap, owned, owners)
	if !isNear(owned, heap, 15) {
		t.Error("the owners miss the heap by more than 15 %")
	}
}

// Refused batches fill read buffers too, which a cached entry could keep alive.
func TestRefusedBatchesAgeTheEntryCache(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const valueBytes = 100_000
		c := newTestCluster(t, 1, largeLog, func(c *Config) { c.WAL.TailBytes = 1 << 20 })
		c.topic("t", 1, 1)
		putMany(c, "t", 1, 1, valueBytes, noProducer)
		synctest.Wait()
		before, conn := c.nodes[0].raft.CachedBytes(), dialBare(t, c.bootstrap()[0])
		for range 10 {
			refused := produceRequest("unknown", 0, make([]byte, 900_000))
			refused.Acks = -1
			conn.ask(8, refused)
		}
		synctest.Wait()
		if after := c.nodes[0].raft.CachedBytes(); before < valueBytes || after >= valueBytes {
			t.Errorf("the node cached %d bytes before the refused batches, and %d bytes after them", before, after)
		}
	})
}

func TestOwnersAreShown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 100, 3)
		replicas := c.nodes[2].Status().Usage.Heap.Of("replicas")
		for page, want := range map[string]string{
			"/":        usage.Ledger{replicas}.String(),
			"/metrics": fmt.Sprint(`dyno_heap_owned_bytes{owner="replicas"} `, float64(replicas.Bytes)),
			"/status":  `"owner": "wal_spares"`,
		} {
			if replicas.Bytes == 0 || !strings.Contains(c.page(1, page), want) {
				t.Errorf("%s lacks %q", page, want)
			}
		}
		for _, n := range c.nodes[0].admin.Health().Nodes {
			if n.Usage == nil || n.Usage.Heap.Of("replicas") != replicas {
				t.Errorf("node %d has reported %+v", n.Node, n.Usage)
			}
		}
	})
}
