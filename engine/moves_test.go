package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// awaitOffload waits until the offloader has brought the WAL within its budget.
func (b *testNode) awaitOffload() {
	b.t.Helper()
	until(b.t, "the WAL is within its budget", func() bool {
		return b.node.log.Size() <= b.cfg.WAL.BudgetBytes
	})
}

// fill produces n values of a KiB to a topic in batches of ten.
func (b *testNode) fill(topic string, part int32, n int) []string {
	b.t.Helper()
	want := numbered(n, 1000)
	cl := b.client(kgo.ProducerBatchMaxBytes(12_000), kgo.ProducerLinger(0))
	defer cl.Close()
	for i := 0; i < n; i += 10 {
		recs := make([]*kgo.Record, 0, 10)
		for j := i; j < min(i+10, n); j++ {
			recs = append(recs, &kgo.Record{Topic: topic, Partition: part, Value: []byte(want[j]),
				Timestamp: time.UnixMilli(int64(1_000_000 + j))})
		}
		if err := cl.ProduceSync(testCtx(b.t), recs...).FirstErr(); err != nil {
			b.t.Fatalf("produce to %s-%d: %v", topic, part, err)
		}
	}
	return want
}

// Reads from any offset return the same data from the tail cache, the WAL and the partition's files, before and after a
// restart and a power cut.
func TestMovesReads(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, smallLog)
		b.topic("cold", 2)
		want := b.fill("cold", 1, 1000)
		b.awaitOffload()
		h := b.partition("cold", 1)
		if _, end := h.Files.End(); end == 0 || end >= 1000 {
			t.Fatalf("the files end at %d: want some but not all of 1000", end)
		}
		check := func() {
			t.Helper()
			b.wantValues("cold", 1, 0, want...)
			_, end := b.partition("cold", 1).Files.End()
			for _, from := range []int64{1, 9, 10, int64(end) - 1, int64(end), int64(end) + 1, 995, 999} {
				b.wantValues("cold", 1, from, want[from:]...)
			}
			adm := b.admin()
			for _, at := range []int64{0, 1, 15, 500, 999} { // in files and in the log
				list, err := adm.ListOffsetsAfterMilli(testCtx(t), 1_000_000+at, "cold")
				if err != nil {
					t.Fatal(err)
				}
				if o, _ := list.Lookup("cold", 1); o.Offset != at || o.Timestamp != 1_000_000+at {
					t.Errorf("by time %d: offset %d time %d", at, o.Offset, o.Timestamp)
				}
			}
			most, err := adm.ListMaxTimestampOffsets(testCtx(t), "cold")
			if err != nil {
				t.Fatal(err)
			}
			if o, _ := most.Lookup("cold", 1); o.Offset != 999 {
				t.Errorf("max timestamp at %d, want 999", o.Offset)
			}
		}
		check()
		b.restart()
		check()
		b.powerCut(5)
		check()
		want = append(want, b.fill("cold", 1, 300)...)
		b.awaitOffload()
		b.wantValues("cold", 1, 0, want...)
	})
}

// A consumer that reads while segments are offloaded never misses or repeats a record.
func TestMovesUnderReader(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, smallLog)
		b.topic("along", 1)
		const n = 1500
		read := make(chan error, 1)
		cl := b.client(withoutDelay(t),
			kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"along": {0: kgo.NewOffset().AtStart()}}))
		want := numbered(n, 1000)
		ctx := testCtx(t)
		go func() {
			for next := 0; next < n; {
				fs := cl.PollFetches(ctx)
				if err := fs.Err(); err != nil {
					read <- err
					return
				}
				for _, r := range fs.Records() {
					if int(r.Offset) != next || string(r.Value) != want[next] {
						read <- fmt.Errorf("offset %d, want %d; value %.20q", r.Offset, next, r.Value)
						return
					}
					next++
				}
			}
			read <- nil
		}()
		b.fill("along", 0, n)
		if err := await(t, "the reader to finish", read); err != nil {
			t.Fatal(err)
		}
	})
}

// An idle topic with one record does not pin WAL segments. The WAL stays within its budget while another topic fills
// it.
func TestMovesIdleTopic(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, smallLog)
		b.topic("idle", 1)
		b.topic("busy", 1)
		b.produce("idle", 0, "the one")
		for range 5 {
			b.fill("busy", 0, 200)
			b.awaitOffload()
		}
		if n := b.node.offloader.Stats().Segments; n < 8 {
			t.Errorf("%d segments were released, want at least 8", n)
		}
		if n := b.node.offloadLoop.Failures(); n != 0 {
			t.Errorf("%d offloads failed", n)
		}
		b.wantValues("idle", 0, 0, "the one")
		b.restart()
		b.wantValues("idle", 0, 0, "the one")
		b.produce("idle", 0, "another")
		b.wantValues("idle", 0, 0, "the one", "another")
	})
}

// Metadata entries are offloaded too. They go into a snapshot, which the node loads at startup.
func TestMovesMetadata(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, smallLog)
		b.topic("m0", 1, "retention.ms", "777777")
		b.topic("data", 1)
		b.fill("data", 0, 400)
		b.awaitOffload()
		until(t, "the metadata log is truncated", func() bool { return b.node.Status().Metadata.First > 1 })
		b.topic("m1", 2)
		b.powerCut(11)
		b.restart()
		if v, _ := b.topicConfig("m0", "retention.ms"); v != "777777" {
			t.Errorf("retention.ms of m0 is %s", v)
		}
		b.produce("m1", 1, "x")
		b.wantValues("m1", 1, 0, "x")
		b.topic("m2", 1)
	})
}
