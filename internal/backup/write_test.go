package backup

import (
	"math"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestSpanHugeGaps: empty batches fill only a gap that no batch with records can span.
func TestSpanHugeGaps(t *testing.T) {
	const far = math.MaxInt32 + 100
	batch := func(base int64) storedBatch {
		record := []byte{12, 0, 0, 0, 1, 1, 0} // no key, no value and no headers
		raw := (&kmsg.RecordBatch{FirstOffset: base, Magic: 2, NumRecords: 1, Records: record}).AppendTo(nil)
		return storedBatch{raw: raw, base: base, end: base + 1}
	}
	list, err := spanGaps([]storedBatch{batch(5), batch(far)}, 0, 3*far)
	var ends []int64
	for _, s := range list {
		ends = append(ends, s.end)
	}
	if want := []int64{6, 6 + math.MaxInt32, far + 1}; err != nil || !slices.Equal(ends, want) {
		t.Errorf("the batches end at %v, want %v: %v", ends, want, err)
	}
}
