package wal

import "dyno/wal/vfs"

// ScrubSegments reads the segments of the log that consist of small entries from the disk, in the order of their files.
// Verify would need one disk operation for each of these entries. It returns the segments in which all records that
// were written before the call are intact. The caller must use Verify for the entries in all other segments.
//
// The callback receives the size of each read. It may sleep to limit the rate, and ends the scrub by returning false.
func (v View) ScrubSegments(progress func(bytes int64) bool) (intact map[uint64]bool) {
	type target struct {
		*segment
		upTo int64
	}
	var targets []target
	l := v.log
	l.mu.RLock()
	for _, s := range l.segs {
		if s.live*smallReadBytes > s.end {
			targets = append(targets, target{s, s.end})
		}
	}
	l.mu.RUnlock()
	intact = map[uint64]bool{}
	win := window{disk: &vfs.OnDisk{}}
	for _, t := range targets {
		for r := (scanned{}); !intact[t.seq]; intact[t.seq] = r.end >= t.upTo {
			from := r.end
			if !v.scanPiece(t.segment, &r, &win, min(from+scanChunkBytes, t.upTo)) || r.end == from {
				break // The segment was released, or the next record is damaged or larger than a piece.
			}
			if !progress(r.end - from) {
				return intact
			}
		}
	}
	return intact
}

// scanPiece continues the scan of a segment up to a position, and reports whether it could read the segment. The
// segment can be released between two pieces, so that slow idle work does not hold up an erasure.
func (v View) scanPiece(s *segment, r *scanned, win *window, limit int64) bool {
	l, pinned := v.log, []loc(nil)
	l.mu.RLock()
	if l.segs != nil && s.live > 0 {
		pinned = l.pin([]loc{{seg: s}})
	}
	l.mu.RUnlock()
	if pinned == nil {
		return false
	}
	defer l.unpin(pinned)
	r.records = r.records[:0]
	return r.extend(&segment{segKey: s.segKey, size: s.size, file: v.file(s.file)}, win, limit, keepRecords, 0) == nil
}
