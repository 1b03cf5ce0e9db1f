package engine

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// TestClusterDiskFull fills the disk of one of three nodes while a producer runs. The node transfers its leaderships,
// gets none back while its disk is full, and still serves reads. The other two nodes keep accepting acks=all writes.
// Once space is free, the node catches up and regains its share of the leaderships. The producer sees no error, and no
// record is lost.
func TestClusterDiskFull(t *testing.T) {
	simulate(t, func(t *testing.T) {
		logs := &logBuffer{}
		c := newTestCluster(t, 3, func(cfg *Config) {
			smallLog(cfg)
			cfg.WAL.BudgetBytes = 1 << 30
			cfg.Log = logs.logger()
		})
		c.topic("t", 6, 3)
		full := c.leader("t", 0)
		node := c.nodes[full-1]
		p := c.startProducer("t", 0)
		p.awaitMore(200)
		topic, _ := node.meta.Image().Topic("t")
		until(t, "the node has records to serve", func() bool {
			return node.replicas.Directory.ByID(topic.ID, 0).Offsets().HighWatermark > 0
		})
		c.mem[full-1].SetRoom(1)
		until(t, "the disk is full", func() bool { return node.Status().DiskFull })
		until(t, "the full node leads nothing", func() bool { return node.raft.Health().Leaders == 0 })
		until(t, "the metadata excludes the full node from leadership", func() bool {
			b, ok := c.nodes[full%3].meta.Image().Broker(full)
			return ok && !b.Taking()
		})
		p.awaitMore(500)
		cl := c.client(byName())
		resp, err := cl.Broker(int(full)).Request(c.ctx(), produceRequest("t", 0, testBatch(1, 100)))
		if err != nil {
			t.Fatal(err)
		}
		code := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
		if code != kerr.NotLeaderForPartition.Code && code != kerr.KafkaStorageError.Code {
			t.Errorf("produce at the full node: %v", kerr.ErrorForCode(code))
		}
		fetched, err := c.client().Broker(int(full)).Request(c.ctx(), fetchRequest("t", topic.ID, 0, 0))
		if err != nil {
			t.Fatal(err)
		}
		if part := fetched.(*kmsg.FetchResponse).Topics[0].Partitions[0]; part.ErrorCode != 0 ||
			len(part.RecordBatches) == 0 {
			t.Errorf("fetch from the full node: %v, %d bytes",
				kerr.ErrorForCode(part.ErrorCode), len(part.RecordBatches))
		}
		if s := node.Status(); !s.DiskFull || !s.Ready || node.raft.Health().Leaders > 0 {
			t.Errorf("the full node: full %v, ready %v, leads %d groups",
				s.DiskFull, s.Ready, node.raft.Health().Leaders)
		}
		m := (&testNode{t: t, node: node}).metrics()
		if m["dyno_wal_full"] != 1 || m["dyno_raft_no_room_total"] == 0 || m["dyno_disk_handovers_total"] == 0 {
			t.Errorf("metrics of the full node: full %v, appends dropped %v, leaderships transferred %v",
				m["dyno_wal_full"],
				m["dyno_raft_no_room_total"], m["dyno_disk_handovers_total"])
		}
		logs.await(t, fmt.Sprintf(`level=WARN msg="the disk is full: transferring leaderships" node=%d `, full))

		c.mem[full-1].SetRoom(1 << 40)
		until(t, "the node leads its share again", func() bool { return node.raft.Health().Leaders >= 2 })
		logs.await(t, fmt.Sprintf(`level=INFO msg="the disk has room again: the node accepts leaderships" node=%d`,
			full))
		n := p.stop()
		c.consume("t", n)
		c.stop(full%3 + 1) // the majority now needs the node whose disk was full
		c.consume("t", n)
	})
}

// TestClusterDisksFull checks that, with all disks full, a node can restart, records can be deleted, and deleting a
// topic frees space.
func TestClusterDisksFull(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(cfg *Config) {
			smallLog(cfg)
			cfg.WAL.BudgetBytes = 1 << 30
		})
		c.topic("keep", 1, 3)
		c.topic("drop", 1, 3)
		drop := c.startProducer("drop", 0)
		drop.awaitMore(1000)
		drop.stop()
		keep := c.startProducer("keep", 0)
		keep.awaitMore(50)
		for i := range c.mem {
			c.mem[i].SetRoom(1)
		}
		var full []ids.NodeID // the third node may keep a spare segment, because writes stop without a majority
		until(t, "most disks are full", func() bool {
			full = slices.DeleteFunc(c.all(), func(id ids.NodeID) bool { return !c.nodes[id-1].Status().DiskFull })
			return len(full) >= 2
		})
		c.stop(full[0])
		c.start(full[0])
		adm := kadm.NewClient(c.client())
		cut := kadm.Offsets{}
		cut.AddOffset("drop", 0, 10, -1)
		until(t, "records are deleted on full disks", func() bool { // elections are under way at first
			done, err := adm.DeleteRecords(c.ctx(), cut)
			return err == nil && done.Error() == nil
		})
		until(t, "a topic is deleted on full disks", func() bool {
			done, err := adm.DeleteTopic(c.ctx(), "drop")
			return err == nil && done.Err == nil
		})
		keep.awaitMore(50)
		for i := range c.mem {
			c.mem[i].SetRoom(1 << 40)
		}
		c.consume("keep", keep.stop())
	})
}

// backgroundProducer writes numbered records to a topic until it is stopped.
type backgroundProducer struct {
	c     *testCluster
	acked atomic.Int64
	quit  chan struct{}
	ended chan int // capacity 1; receives the total number of records
}

func (c *testCluster) startProducer(topic string, from int) *backgroundProducer {
	c.t.Helper()
	p := &backgroundProducer{c: c, quit: make(chan struct{}), ended: make(chan int, 1)}
	cl := c.newProducer(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.MaxBufferedRecords(64), kgo.ProducerLinger(0))
	ctx, pad := c.ctx(), bytes.Repeat([]byte("x"), 1000)
	go func() {
		pace := time.NewTicker(time.Millisecond) // the checks of a test then take little time, however long it runs
		defer pace.Stop()
		for n := from; ; n++ {
			select {
			case <-p.quit:
				if err := cl.Flush(context.Background()); err != nil {
					c.t.Errorf("flush: %v", err)
				}
				p.ended <- n
				return
			case <-pace.C:
			}
			cl.Produce(ctx, &kgo.Record{Key: pad, Value: fmt.Append(nil, n)}, func(r *kgo.Record, err error) {
				if err != nil && ctx.Err() == nil {
					c.t.Errorf("record %s: %v", r.Value, err)
				}
				p.acked.Add(1)
			})
		}
	}()
	return p
}

// awaitMore waits until n more records are acknowledged.
func (p *backgroundProducer) awaitMore(n int64) {
	p.c.t.Helper()
	goal := p.acked.Load() + n
	until(p.c.t, "records are acknowledged", func() bool { return p.acked.Load() >= goal })
}

// stop waits until all records are acknowledged, and returns their number.
func (p *backgroundProducer) stop() int {
	close(p.quit)
	return <-p.ended
}

// logBuffer collects the log output of nodes.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (s *logBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.buf.Write(b)
}

func (s *logBuffer) logger() *slog.Logger { return slog.New(slog.NewTextHandler(s, nil)) }

func (s *logBuffer) contains(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(s.buf.String(), text)
}

// await waits until the log contains text.
func (s *logBuffer) await(t *testing.T, text string) {
	t.Helper()
	until(t, "the log contains "+text, func() bool { return s.contains(text) })
}
