package partition

import (
	"errors"

	"dyno/engine/ids"
)

// recordsEndBytesMax limits how many bytes one call of RecordsEnd reads.
const recordsEndBytesMax = 64 << 20

var errSearchTooLong = errors.New("the search has read too many bytes")

// RecordsEnd returns the offset after the last record in [from, to) that a consumer with read_committed receives, or 0
// if there is no such record. Markers, aborted records and gaps may follow that record, and many consumers never commit
// an offset beyond it. The range must end at or below the last stable offset. If the search takes too long, the result
// is too high. RecordsEnd may read the disk and is safe for concurrent use.
func (p *Partition) RecordsEnd(from, to ids.Offset) (end ids.Offset, err error) {
	left := recordsEndBytesMax
	pace := func(bytes int) error {
		left -= bytes
		if left < 0 {
			return errSearchTooLong
		}
		return nil
	}
	// The log can only be read forward, so the search moves backward in ranges that double in size.
	for size := ids.Offset(2); to > from && end == 0 && err == nil; to, size = to-size, 2*size {
		var last []byte
		err = p.eachLive(max(from, to-size), to, unlimited(pace, 0), func(b []byte, aborted bool) (bool, error) {
			if in := readInfo(b); !aborted && in.Attributes&attrControl == 0 && in.Records > 0 {
				last = b
			}
			return true, nil
		})
		switch {
		case errors.Is(err, errSearchTooLong):
			return to, nil
		case err != nil || last == nil:
		case new(readInfo(last)).Sparse():
			err = EachRecord(last, func(r *Record) { end = r.Offset + 1 })
		default:
			end = endOffset(last)
		}
	}
	return end, err
}
