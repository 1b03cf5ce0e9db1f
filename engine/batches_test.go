package engine

import (
	"bytes"
	"context"
	"encoding/binary"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// timedBatch returns a batch of n records whose timestamps start at ms and are one second apart. The header's maximum
// timestamp is latest. payload encodes the records with the given codec.
func timedBatch(ms int64, n int, latest int64, codec int16, payload func(records []byte) []byte) []byte {
	b := kmsg.RecordBatch{PartitionLeaderEpoch: -1, Magic: 2, Attributes: codec, LastOffsetDelta: int32(n - 1),
		FirstTimestamp: ms,
		MaxTimestamp:   latest, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: int32(n)}
	for i := range n {
		r := kmsg.Record{OffsetDelta: int32(i), TimestampDelta64: int64(i) * 1000, Value: []byte("v")}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b.Records = r.AppendTo(b.Records)
	}
	b.Records = payload(b.Records)
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[8:], uint32(len(out)-12))
	binary.BigEndian.PutUint32(out[17:], batchSum(out))
	return out
}

// Sarama up to 1.45 sets the maximum timestamp of every batch to -1. The broker uses the records' timestamps instead,
// both for lookups by time and for retention.
func TestTimestampsNotClaimed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		clock := &manualClock{}
		clock.ms.Store(1_000_000)
		b := newTestNode(t, withClock(clock))
		b.topic("t", 1, "retention.ms", "60000")
		put := func(ms int64) error {
			batch := timedBatch(ms, 10, -1, 0, bytes.Clone)
			return kerr.ErrorForCode(b.rawProduce(b.client(byName()), "t", 0, batch).ErrorCode)
		}
		if err := put(1_000_000); err != nil {
			t.Fatal(err)
		}
		list, err := b.admin().ListOffsetsAfterMilli(testCtx(t), 1_003_500, "t")
		if err != nil {
			t.Fatal(err)
		}
		if o, _ := list.Lookup("t", 0); o.Offset != 4 || o.Timestamp != 1_004_000 {
			t.Errorf("by time: offset %d, time %d; want 4, 1004000", o.Offset, o.Timestamp)
		}
		for _, x := range []struct{ now, start int64 }{{1_069_000, 0}, {1_080_000, 10}} {
			clock.ms.Store(x.now)
			b.node.retention.Round(context.Background())
			if start, _ := b.offsets("t", 0); start != x.start {
				t.Errorf("at %d the log starts at %d, want %d", x.now, start, x.start)
			}
		}
		if err := b.setTopic("t", "message.timestamp.after.max.ms", "5000"); err != nil {
			t.Fatal(err)
		}
		if err := put(2_000_000); err != kerr.InvalidTimestamp {
			t.Errorf("future timestamps in a batch without a maximum timestamp: %v", err)
		}
	})
}

// The broker validates compressed batches, whether or not it recompresses them. It accepts the window sizes of the
// highest zstd levels.
func TestCompressedChecked(t *testing.T) {
	useRealClock(t)
	b := newTestNode(t)
	b.topic("producer", 1, "retention.ms", "-1")
	b.topic("gzip", 1, "retention.ms", "-1", "compression.type", "gzip")
	zstd := func(window byte) func([]byte) []byte {
		return func(records []byte) []byte { // one stored block
			size := len(records)<<3 | 1
			return append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, (window - 10) << 3, byte(size), byte(size >> 8), 0},
				records...)
		}
	}
	cl := b.client(byName())
	for _, topic := range []string{"producer", "gzip"} {
		for i, x := range []struct {
			codec   int16
			payload func([]byte) []byte
			want    error
		}{
			{4, zstd(21), nil},
			{4, zstd(27), nil},
			{4, zstd(28), kerr.InvalidRecord},
			{4, func(r []byte) []byte { return zstd(21)(r[:len(r)-1]) }, kerr.InvalidRecord},
			{1, func([]byte) []byte { return []byte("this is no gzip") }, kerr.InvalidRecord},
			{2, bytes.Clone, kerr.InvalidRecord},
			{3, bytes.Clone, kerr.InvalidRecord},
		} {
			p := b.rawProduce(cl, topic, 0, timedBatch(1_000_000, 10, 1_009_000, x.codec, x.payload))
			if err := kerr.ErrorForCode(p.ErrorCode); err != x.want {
				t.Errorf("%s, step %d: %v, want %v", topic, i, err, x.want)
			}
		}
		if got := b.consume(topic, 0, 0, 20); got[19].Offset != 19 {
			t.Errorf("%s: the last record is at %d", topic, got[19].Offset)
		}
	}
}
