package engine

import (
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/internal/datadir"
	"dyno/wal/vfs"
)

// On a full disk, produce requests fail with KAFKA_STORAGE_ERROR and reads still work. Producing resumes once space is
// free. No acknowledged record is lost.
func TestDiskFull(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) { smallLog(c); c.WAL.BudgetBytes = 1 << 30 })
		b.topic("keep", 1)
		b.topic("drop", 1)
		acked := b.produceUntilFull("keep", "drop")
		if s := b.node.Status(); !s.DiskFull || !s.Ready {
			t.Errorf("status: full %v, ready %v", s.DiskFull, s.Ready)
		}
		for topic, list := range acked {
			b.wantBatches(topic, list)
		}
		b.mem.SetRoom(1 << 40)
		until(t, "the disk has room", func() bool { return !b.node.Status().DiskFull })
		b.topic("new", 1)
		b.produce("new", 0, "x")
		b.restart()
		for topic, list := range acked {
			b.wantBatches(topic, list)
		}
	})
}

// A topic can be deleted on a completely full disk, even after a restart or a power cut. Other topics can then use its
// space in the WAL.
func TestDiskFullDelete(t *testing.T) {
	for name, end := range map[string]func(*testNode){"live": func(*testNode) {}, "restart": (*testNode).restart,
		"cut": func(b *testNode) { b.powerCut(3) },
		"cut again and again": func(b *testNode) { // the WAL needs space to resume after each cut
			for seed := range uint64(4) {
				b.powerCut(3 + seed)
			}
		}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				b := newTestNode(t, func(c *Config) { smallLog(c); c.WAL.BudgetBytes = 1 << 30 })
				b.topic("keep", 1)
				b.topic("drop", 1)
				acked := b.produceUntilFull("keep", "drop")
				end(b)
				if _, err := b.admin().DeleteTopic(testCtx(t), "drop"); err != nil {
					t.Fatalf("delete on a full disk: %v", err)
				}
				cl := b.client(byName())
				until(t, "produce is accepted after the deletion", func() bool {
					p := b.rawProduce(cl, "keep", 0, testBatch(9999, 8000))
					if p.ErrorCode != 0 && p.ErrorCode != kerr.KafkaStorageError.Code {
						t.Fatalf("produce: %v", kerr.ErrorForCode(p.ErrorCode))
					}
					return p.ErrorCode == 0
				})
				b.wantBatches("keep", append(acked["keep"], 9999))
			})
		})
	}
}

// produceUntilFull writes batches to the topics in turn, and removes all free disk space after 60 batches. It stops
// after 20 consecutive rejections, and returns the numbers of the acknowledged batches by topic.
func (b *testNode) produceUntilFull(topics ...string) map[string][]uint64 {
	b.t.Helper()
	cl := b.client(byName())
	acked := map[string][]uint64{}
	refused := 0
	for n := uint64(1); refused < 20; n++ {
		topic := topics[n%uint64(len(topics))]
		p := b.rawProduce(cl, topic, 0, testBatch(n, 8000))
		switch p.ErrorCode {
		case 0:
			acked[topic] = append(acked[topic], n)
			refused = 0
		case kerr.KafkaStorageError.Code:
			refused++
		default:
			b.t.Fatalf("produce on a disk that fills up: %v", kerr.ErrorForCode(p.ErrorCode))
		}
		switch n {
		case 60:
			b.mem.SetRoom(1)
		case 10_000:
			b.t.Fatal("the disk never gets full")
		}
	}
	return acked
}

// wantBatches checks that a topic contains exactly the batches with the given numbers, in order.
func (b *testNode) wantBatches(topic string, numbers []uint64) {
	b.t.Helper()
	for i, r := range b.consume(topic, 0, 0, len(numbers)) {
		if i >= len(numbers) {
			b.t.Fatalf("%s: a record at %d beyond the %d acknowledged", topic, i, len(numbers))
		}
		if got := beNumber(r.Value); got != numbers[i] {
			b.t.Fatalf("%s at %d: batch %d, want %d", topic, i, got, numbers[i])
		}
	}
}

func beNumber(b []byte) (n uint64) {
	for _, c := range b[:8] {
		n = n<<8 | uint64(c)
	}
	return n
}

// If only the WAL cannot grow, the offloader frees segments by moving their records to partition files. Producers see
// at most an occasional rejection.
func TestDiskFullForSegments(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var full atomic.Bool
		b := newTestNode(t, func(c *Config) {
			smallLog(c)
			c.WAL.BudgetBytes = 1 << 30
		}, faulty(func(c vfs.Call) vfs.Fault {
			if full.Load() && path.Base(path.Dir(c.Name)) == datadir.WALDir && strings.HasSuffix(c.Name, ".tmp") &&
				c.Op != vfs.OpRemove {
				return vfs.Fault{Err: syscall.ENOSPC}
			}
			return vfs.Fault{}
		}, nil))
		b.topic("t", 1)
		until(t, "the spare segments are ready", func() bool { return !strings.Contains(b.mem.Tree(), ".tmp") })
		full.Store(true)
		want := b.fill("t", 0, 500) // the client retries rejected batches
		b.wantValues("t", 0, 0, want...)
		if b.node.offloader.Stats().Segments == 0 {
			t.Error("no segment was offloaded")
		}
	})
}

// An I/O error in the WAL fails the node. Every pending request gets an error instead of an acknowledgement, and the
// node reports its failure.
func TestDiskError(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpWrite, vfs.OpDatasync} {
		t.Run(map[vfs.Op]string{vfs.OpWrite: "write", vfs.OpDatasync: "datasync"}[op], func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				b, broken, codes := breakDisk(t, op)
				for _, code := range codes {
					if code == 0 {
						t.Error("acknowledged on a broken disk")
					}
				}
				if b.node.Err() == nil || b.node.Ready() == nil || b.node.Status().Error == "" {
					t.Errorf("a failed node: err %v, ready %v", b.node.Err(), b.node.Ready())
				}
				resp, err := b.client(byName()).Broker(1).Request(testCtx(t),
					produceRequest("t", 1, testBatch(50, 100)))
				if err == nil && resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode == 0 {
					t.Error("a failed node acknowledged a batch")
				}
				b.close()
				broken.Store(false)
				b.open()
				b.wantValues("t", 0, 0, "kept")
			})
		})
	}
}

// The error code identifies a disk failure, so that clients retry on another broker.
func TestDiskErrorCode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, _, codes := breakDisk(t, vfs.OpDatasync)
		for _, code := range codes {
			wantCode(t, "produce on a broken disk", code, kerr.KafkaStorageError)
		}
	})
}

// breakDisk starts a node, makes nine produce requests on several connections wait for one flush, and fails the flush
// with EIO. After the node has failed, it returns the requests' error codes. Code -100 means that the connection closed
// without a response.
func breakDisk(t *testing.T, op vfs.Op) (b *testNode, broken *atomic.Bool, codes []int16) {
	broken = new(atomic.Bool)
	held, arrived := make(chan struct{}), make(chan struct{}, 100)
	b = newTestNode(t, faulty(func(c vfs.Call) vfs.Fault {
		if broken.Load() && c.Op == op && strings.HasSuffix(c.Name, ".wal") {
			arrived <- struct{}{}
			return vfs.Fault{Wait: held, Err: syscall.EIO}
		}
		return vfs.Fault{}
	}, nil))
	b.topic("t", 4)
	b.produce("t", 0, "kept")
	answers := make(chan int16, 20)
	send := func(part int32, opts ...kgo.Opt) {
		cl, ctx := b.client(append(opts, byName())...), testCtx(t)
		go func() {
			code := int16(-100)
			resp, err := cl.Broker(1).Request(ctx, produceRequest("t", part, testBatch(uint64(part+1), 100)))
			if err == nil {
				code = resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
			}
			answers <- code
		}()
	}
	broken.Store(true)
	send(0)
	await(t, "the WAL to block on the broken disk", arrived)
	for p := range int32(4) {
		send(p)
		send(p, kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck()))
	}
	until(t, "all produce requests arrive", func() bool { return b.node.front.Snapshot().Requests["Produce"] == 10 })
	close(held)
	for range 9 {
		codes = append(codes, await(t, "a response", answers))
	}
	await(t, "the failure of the node", b.node.Failed())
	return b, broken, codes
}
