package backup

import (
	"math"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/partition"
)

// TestSpanHugeGaps: empty batches fill only a gap that no batch with records can span.
func TestSpanHugeGaps(t *testing.T) {
	const far = math.MaxInt32 + 100
	batch := func(base int64) storedBatch {
		record := []byte{12, 0, 0, 0, 1, 1, 0} // no key, no value and no headers
		raw := (&kmsg.RecordBatch{FirstOffset: base, Magic: 2, NumRecords: 1, Records: record}).AppendTo(nil)
		return storedBatch{raw: raw, base: base, end: base + 1}
	}
	list, err := spanGaps([]storedBatch{batch(5), batch(far)}, 0)
	var ends []int64
	for _, s := range list {
		ends = append(ends, s.end)
	}
	if want := []int64{6, 6 + math.MaxInt32, far + 1}; err != nil || !slices.Equal(ends, want) {
		t.Errorf("the batches end at %v, want %v: %v", ends, want, err)
	}
}

// TestDeleteHorizon: the time at which Kafka would remove a tombstone does not become a timestamp of the restored log.
func TestDeleteHorizon(t *testing.T) {
	tombstone := []byte{12, 0, 19, 0, 1, 1, 0} // 10 ms before the first timestamp
	raw := (&kmsg.RecordBatch{Magic: 2, Attributes: 1 << 6, FirstTimestamp: 110, MaxTimestamp: 100, NumRecords: 1,
		Records: tombstone}).AppendTo(nil)
	list, err := spanGaps([]storedBatch{{BatchInfo: partition.Header(raw), raw: raw, end: 1}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ms int64
	err = partition.EachRecord(list[0].raw, func(r *partition.Record) { ms = r.TimestampMS })
	if in := partition.Header(list[0].raw); err != nil || ms != 100 || in.BaseTimestampMS != 100 || in.Attributes != 0 {
		t.Errorf("the record has timestamp %d in the batch %+v: %v", ms, in, err)
	}
}

func TestUnknownACL(t *testing.T) {
	m := Manifest{ACLs: []ACL{{"User:a", "*", 3, 3, 2, 3, "known"}, {"User:a", "*", 3, 99, 2, 3, "unknown"}}}
	if m.dropUnknownACLs(); len(m.ACLs) != 1 || m.ACLs[0].Name != "known" || len(m.Warnings()) != 1 {
		t.Errorf("got %+v", m)
	}
}
