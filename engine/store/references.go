package store

import (
	"cmp"
	"errors"
	"slices"

	"dyno/internal/iosched"
	"dyno/wal"
)

// references holds the totals of some shared segments at one moment, and finds their batches in the logs' indexes.
//
// The totals are read before any view, and a log subtracts references only after they have left its view. A released
// segment gets no new references. A total is therefore at least the size of the batches that the views still have, so
// a list of batches that reaches the total is complete.
type references struct {
	logs []*Log
	live map[uint64]int64
	held map[uint64]bool // segments that may have references that are not counted
}

// references returns the totals of segments that the WAL has released.
func (s *Shared) references(segments []uint64) *references {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &references{logs: s.openLogsLocked(), live: map[uint64]int64{}, held: map[uint64]bool{}}
	for _, seq := range segments {
		r.live[seq], r.held[seq] = s.live[seq], s.isHeld(seq)
	}
	return r
}

// complete reports whether the extents are all live batches of a segment.
func (r *references) complete(seq uint64, extents liveExtents) bool {
	return !r.held[seq] && extents.bytes() == r.live[seq]
}

// extents reads the indexes to find the live batches of the given segments. To stay within batchesMax, it may handle
// only the leading segments, which it returns. If an index cannot be read, the extents are incomplete.
func (r *references) extents(class iosched.Class, segments []uint64) ([]uint64, map[uint64]liveExtents, error) {
	out, batches := map[uint64]liveExtents{}, 0
	for _, seq := range segments {
		out[seq] = nil
	}
	err := r.walk(class, segments, func(l *Log, it *item) {
		live, wanted := out[it.segment]
		if !wanted {
			return
		}
		if len(live) == 0 || live[len(live)-1].Owner != l.owner {
			live = append(live, wal.Owned{Owner: l.owner})
			out[it.segment] = live
		}
		own := &live[len(live)-1]
		own.Extents = append(own.Extents, wal.Extent{Pos: it.pos, Bytes: it.bytes})
		batches++
		for batches > batchesMax && len(segments) > 1 {
			last := segments[len(segments)-1]
			segments, batches = segments[:len(segments)-1], batches-out[last].count()
			delete(out, last)
		}
	})
	return segments, out, err
}

// walk calls the callback for each batch in the given segments, log by log. It continues after an error.
func (r *references) walk(class iosched.Class, segments []uint64, visit func(*Log, *item)) (first error) {
	segments = slices.Sorted(slices.Values(segments))
	for _, l := range r.logs {
		for _, f := range l.view.Load().files {
			if !f.sum.segments.containsAny(segments) {
				continue
			}
			err := l.withFile(class, f, func(h reader, blocks []block) error {
				return walkSegments(f, h, blocks, segments, func(it *item) bool {
					visit(l, it)
					return true
				})
			})
			if !errors.Is(err, ErrCompacted) { // the file was just deleted or replaced, so the caller tries again
				first = cmp.Or(first, err)
			}
		}
	}
	return first
}

// liveExtents holds the extents of one shared segment that each log refers to.
type liveExtents []wal.Owned

func (l liveExtents) count() (n int) {
	for _, owned := range l {
		n += len(owned.Extents)
	}
	return n
}

func (l liveExtents) all() []wal.Extent {
	out := make([]wal.Extent, 0, l.count())
	for _, owned := range l {
		out = append(out, owned.Extents...)
	}
	return out
}

func (l liveExtents) bytes() (sum int64) {
	for _, owned := range l {
		for _, e := range owned.Extents {
			sum += e.Bytes
		}
	}
	return sum
}

// pages returns the size of the pages that the extents touch, which is the space that punching holes leaves.
func (l liveExtents) pages() (bytes int64) {
	const page = 4 << 10
	all, end := l.all(), int64(0)
	slices.SortFunc(all, func(a, b wal.Extent) int { return cmp.Compare(a.Pos, b.Pos) })
	for _, e := range all {
		to := (e.Pos + e.Bytes + page - 1) / page * page
		bytes, end = bytes+to-max(end, e.Pos/page*page), to
	}
	return bytes
}
