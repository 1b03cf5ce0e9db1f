package engine

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// manualClock provides a Config.Now that the test controls.
type manualClock struct{ ms atomic.Int64 }

func (c *manualClock) now() time.Time { return time.UnixMilli(c.ms.Load()) }

func withClock(c *manualClock) func(*Config) {
	return func(cfg *Config) {
		cfg.Now = c.now
		cfg.Limits.RetentionEvery = time.Hour // the test runs retention itself
		// Clients use the test's time for their timestamps.
		cfg.Broker = map[string]string{"log.message.timestamp.after.max.ms": "9223372036854775807"}
	}
}

// fetchCode fetches partition 0 from an offset and returns the error code.
func (b *testNode) fetchCode(topic string, from int64) int16 {
	b.t.Helper()
	cl := b.client()
	id := b.partition(topic, 0).Topic
	return ask[*kmsg.FetchResponse](b, cl, fetchRequest(topic, id, 0, from)).Topics[0].Partitions[0].ErrorCode
}

// checkRetained checks that fetches below the log start fail and that all later records are intact, before and after a
// restart. It returns the log start, which must be above 0.
func (b *testNode) checkRetained(topic string, want []string) (start int64) {
	b.t.Helper()
	for range 2 {
		s, end := b.offsets(topic, 0)
		if end != int64(len(want)) {
			b.t.Fatalf("%s ends at %d, want %d", topic, end, len(want))
		}
		if start != 0 && s != start {
			b.t.Errorf("log start changed from %d to %d after a restart", start, s)
		}
		start = s
		wantCode(b.t, "fetch below the start", b.fetchCode(topic, start-1), kerr.OffsetOutOfRange)
		wantCode(b.t, "fetch from 0", b.fetchCode(topic, 0), kerr.OffsetOutOfRange)
		if start < end {
			b.wantValues(topic, 0, start, want[start:]...)
		}
		b.restart()
	}
	return start
}

func TestRetentionBytes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		clock := &manualClock{}
		b := newTestNode(t, smallLog, withClock(clock))
		b.topic("bytes", 1, "retention.bytes", "1500000", "segment.bytes", "1048576", "retention.ms", "-1")
		want := b.fill("bytes", 0, 4000)
		b.awaitOffload()
		before := b.partition("bytes", 0).Files.Files()
		b.node.retention.Round(context.Background())
		h := b.partition("bytes", 0)
		if after := h.Files.Files(); len(after) >= len(before) || len(before) < 3 {
			t.Errorf("%d files before, %d after retention", len(before), len(after))
		}
		if b.node.retention.Stats().FreedBytes < 1<<20 {
			t.Errorf("%d bytes freed", b.node.retention.Stats().FreedBytes)
		}
		start := b.checkRetained("bytes", want)
		if kept := int64(len(want)) - start; kept < 1400 || kept > 2700 {
			t.Errorf("%d records of 1 KiB are retained, want 1.5 MB plus at most one file", kept)
		}
	})
}

func TestRetentionTime(t *testing.T) {
	simulate(t, func(t *testing.T) {
		clock := &manualClock{}
		clock.ms.Store(1_000_000)
		b := newTestNode(t, smallLog, withClock(clock))
		b.topic("time", 1, "retention.ms", "100000", "segment.bytes", "1048576")
		want := b.fill("time", 0, 3000) // one record per ms, starting at 1,000,000
		b.awaitOffload()
		b.node.retention.Round(context.Background())
		if start, _ := b.offsets("time", 0); start != 0 {
			t.Fatalf("%d records were deleted before they expired", start)
		}
		clock.ms.Store(1_000_000 + 100_000 + 2_000)
		b.node.retention.Round(context.Background())
		start := b.checkRetained("time", want)
		if start == 0 || start > 2000 {
			t.Errorf("log start %d: want only the files that end before record 2000 deleted", start)
		}
		// Once all records have expired, all are deleted, including those that are still in the WAL.
		clock.ms.Store(10_000_000)
		b.node.retention.Round(context.Background())
		if s, end := b.offsets("time", 0); s != end || end != 3000 {
			t.Errorf("log is [%d, %d), want [3000, 3000)", s, end)
		}
		b.restart()
		if s, end := b.offsets("time", 0); s != end || end != 3000 {
			t.Errorf("log is [%d, %d) after a restart, want [3000, 3000)", s, end)
		}
		b.produce("time", 0, "next")
		b.wantValues("time", 0, 3000, "next")
	})
}

// A change of retention takes effect in the next round.
func TestRetentionChange(t *testing.T) {
	simulate(t, func(t *testing.T) {
		clock := &manualClock{}
		clock.ms.Store(50_000_000)
		b := newTestNode(t, withClock(clock))
		b.topic("change", 1, "retention.ms", "-1")
		b.fill("change", 0, 50)
		b.node.retention.Round(context.Background())
		if start, _ := b.offsets("change", 0); start != 0 {
			t.Fatalf("log start %d", start)
		}
		if err := b.setTopic("change", "retention.ms", "1000"); err != nil {
			t.Fatal(err)
		}
		b.node.retention.Round(context.Background())
		if start, end := b.offsets("change", 0); start != 50 || end != 50 {
			t.Errorf("log is [%d, %d), want [50, 50)", start, end)
		}
	})
}

// DeleteRecords frees the files below the new log start, and the log start survives a power cut.
func TestRetentionDeleteRecords(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, smallLog, withClock(&manualClock{}))
		b.topic("cut", 1, "segment.bytes", "1048576", "retention.ms", "-1")
		want := b.fill("cut", 0, 3000)
		b.awaitOffload()
		part := b.partition("cut", 0)
		before := len(part.Files.Files())
		if start, err := part.DeleteRecords(testCtx(t), 2345); err != nil || start != 2345 {
			t.Fatalf("delete to 2345: %d, %v", start, err)
		}
		b.node.retention.Round(context.Background())
		if after := len(part.Files.Files()); after >= before {
			t.Errorf("%d files before, %d after", before, after)
		}
		b.powerCut(21)
		if start := b.checkRetained("cut", want); start != 2345 {
			t.Errorf("log start %d, want 2345", start)
		}
	})
}

// Retention runs automatically at the configured interval.
func TestRetentionByItself(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) { c.Limits.RetentionEvery = time.Millisecond })
		b.topic("self", 1, "retention.ms", "1")
		b.fill("self", 0, 20) // with timestamps in 1970
		until(t, "retention deletes the expired records", func() bool {
			return b.partition("self", 0).Offsets().LogStart == 20
		})
	})
}
