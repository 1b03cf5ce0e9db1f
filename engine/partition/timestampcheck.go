package partition

import "dyno/engine/ids"

// noTime is the timestamp value that means that a record has no timestamp.
const noTime = -1

// TimestampsOutside finds the records of a batch whose timestamps are outside [from, to], and returns their positions
// in the batch. It stops after finding limit records, and ignores records without a timestamp. It reads and
// decompresses the whole batch, and is safe for concurrent use. Errors: ErrInvalidBatch, ErrBatchTooLarge.
func TimestampsOutside(b []byte, from, to int64, limit int) ([]int32, error) {
	var out []int32
	place := int32(-1)
	err := scanTimes(b, func(_ ids.Offset, ms int64) bool {
		place++
		if ms != noTime && (ms < from || ms > to) {
			out = append(out, place)
		}
		return len(out) < limit
	})
	return out, err
}
