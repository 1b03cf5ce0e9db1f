package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/wal"
)

// A shared segment holds the batches of all partitions in the order of their arrival. If the batches are small, a
// reader of few partitions needs one disk operation for each batch. Sorting copies such a segment once, in idle time,
// so that the batches of each partition are adjacent. No index changes, because the WAL translates the positions.

// Sorting configures the sorting of shared segments.
type Sorting struct {
	// Allowed reports whether sorted segments may be written.
	Allowed func() bool
	// LowOnSpace reports whether the disk is nearly full. Freeing space then cannot wait for idle time.
	LowOnSpace func() bool
	// After is how long a segment must have been out of the WAL. A segment that expires sooner is never copied.
	After time.Duration
	// RunBytes is the mean size of a partition's adjacent batches below which a segment is sorted.
	RunBytes int64
	// BufferBytes returns the memory that one sort may use.
	BufferBytes func() int64
}

const (
	// adjacentGap is the largest distance between two adjacent batches. It covers the headers of the WAL.
	adjacentGap = 256
	// batchesMax limits the batches whose locations are in memory at a time, unless one segment has more.
	batchesMax = 128 << 10
	// sortRetry is the pause after which a segment is tried again.
	sortRetry = 10 * time.Minute
)

// sortState is what Sort remembers about a segment that is not packed.
type sortState struct {
	due   time.Time
	order *order // nil until the segment has been examined
}

// order describes how the live batches of a segment are arranged.
type order struct {
	bytes, batches int64
	runs           int64 // stretches of adjacent batches of one log; a reader needs one operation for each stretch
	log            *Log  // the log and the end of the previous batch, while the segment is being examined
	end            int64
}

func (o *order) scattered(runBytes int64) bool { return o.bytes < o.runs*runBytes }

// examine reads the indexes once, to learn the order of the given segments.
func (r *references) examine(class iosched.Class, segments []uint64) (map[uint64]*order, error) {
	orders := map[uint64]*order{}
	for _, seq := range segments {
		orders[seq] = &order{}
	}
	err := r.walk(class, segments, func(l *Log, it *item) {
		o := orders[it.segment]
		if gap := it.pos - o.end; l != o.log || gap < 0 || gap > adjacentGap {
			o.runs++
		}
		o.bytes += it.bytes
		o.batches++
		o.log = l
		o.end = it.pos + it.bytes
	})
	for _, o := range orders {
		o.log = nil
	}
	return orders, err
}

func (s *Shared) maySort() bool { return s.Sorting != nil && s.Sorting.Allowed() }

// copiesInIdleTime reports whether Sort is able to copy segments at present.
func (s *Shared) copiesInIdleTime() bool { return s.maySort() && !s.Sorting.LowOnSpace() }

// UnsortedBytes returns the size of the segments that the last call of Sort has found waiting, including those that it
// has not examined yet. It is safe for concurrent use.
func (s *Shared) UnsortedBytes() int64 { return s.unsorted.Load() }

// Sorted returns how many segments Sort has copied. It is safe for concurrent use.
func (s *Shared) Sorted() int64 { return s.sorted.Load() }

// Sort sorts a few segments in the disk's idle time, newest first, and reports whether more segments are due. It also
// copies the segments whose dead space Collect has left to it. Only one goroutine at a time may call Sort, but it may
// run beside Collect and Erase.
func (s *Shared) Sort(ctx context.Context) (more bool, err error) {
	if s.Sorting == nil {
		return false, nil
	}
	due, sparse := s.dueForSorting() // before the references; see Collect
	if len(due) == 0 || !s.copiesInIdleTime() {
		return false, nil
	}
	refs := s.references(due)
	due = slices.DeleteFunc(due, func(seq uint64) bool { return refs.held[seq] || refs.live[seq] == 0 })
	orders, err := refs.examine(iosched.Sort,
		slices.DeleteFunc(slices.Clone(due), func(seq uint64) bool { return s.sorts[seq].order != nil }))
	for seq, o := range orders {
		s.sorts[seq] = sortState{order: o}
		if o.bytes != refs.live[seq] {
			s.postpone(seq, err)
		}
	}
	var wanted []uint64
	var batches int64
	for _, seq := range slices.Backward(due) {
		if o := s.sorts[seq].order; o != nil && (sparse[seq] || o.scattered(s.Sorting.RunBytes)) {
			batches += o.batches
			if len(wanted) > 0 && batches > batchesMax {
				more = true
				break
			}
			wanted = append(wanted, seq)
		}
	}
	wanted, extents, readErr := refs.extents(iosched.Sort, wanted)
	for _, seq := range wanted {
		if extents[seq].bytes() != refs.live[seq] {
			s.postpone(seq, readErr)
		} else if ctx.Err() == nil && s.copiesInIdleTime() {
			err = cmp.Or(err, s.sortOne(ctx, seq, extents[seq]))
		}
	}
	s.dueForSorting()
	return more && ctx.Err() == nil, cmp.Or(err, readErr)
}

// postpone delays the work on a segment. Without an error, a file has only changed during the work.
func (s *Shared) postpone(seq uint64, err error) {
	pause := s.SettleTime
	if err != nil {
		pause = sortRetry
	}
	s.sorts[seq] = sortState{due: s.now().Add(pause)}
}

// dueForSorting lists the segments to examine, oldest first. The map names those that need a copy in any case.
func (s *Shared) dueForSorting() (due []uint64, sparse map[uint64]bool) {
	s.mu.Lock()
	sparse = maps.Clone(s.sparse)
	s.mu.Unlock()
	now := s.now()
	for _, seg := range s.releasedSince(&s.sortsNext) {
		if _, known := s.sorts[seg.Seq]; !known && !seg.InLog && !seg.Packed {
			s.sorts[seg.Seq] = sortState{due: now.Add(s.Sorting.After)}
		}
	}
	for seq := range sparse {
		if _, known := s.sorts[seq]; !known { // an earlier call has found that the segment needs no sort
			s.sorts[seq] = sortState{}
		}
	}
	var waiting int64
	for seq, state := range s.sorts {
		seg, exists := s.log.SharedSegment(seq)
		inOrder := seg.Packed || state.order != nil && !state.order.scattered(s.Sorting.RunBytes)
		if !exists || inOrder && !sparse[seq] {
			delete(s.sorts, seq)
			continue
		}
		waiting += seg.Space
		if !now.Before(state.due) {
			due = append(due, seq)
		}
	}
	slices.Sort(due)
	s.unsorted.Store(waiting)
	return due, sparse
}

// sortOne copies a segment, unless it has lost batches while earlier segments were copied. The copy would take space
// for those batches again.
func (s *Shared) sortOne(ctx context.Context, seq uint64, live liveExtents) error {
	if s.outdated(seq, live) {
		s.postpone(seq, nil)
		return nil
	}
	unsorted, _ := s.log.SharedSegment(seq)
	_, err := s.sortAs(ctx, iosched.Sort, seq, live)
	switch {
	case err == nil:
		s.unsorted.Add(-unsorted.Space)
		s.sorted.Add(1)
		s.update(func() {
			delete(s.sparse, seq)
			s.touch(seq, byRetention)
		})
	case errors.Is(err, context.Canceled), errors.Is(err, wal.ErrInvalid), s.outdated(seq, live):
		s.postpone(seq, nil)
	default:
		s.postpone(seq, err)
		return fmt.Errorf("cannot sort shared segment %d: %w", seq, err)
	}
	return nil
}

// outdated reports whether a segment has lost batches since its live extents were listed. A sorted copy that was made
// meanwhile lacks those batches, so a call with the list fails although nothing is damaged.
func (s *Shared) outdated(seq uint64, live liveExtents) bool {
	now, _ := s.liveBytes(seq)
	return now != live.bytes()
}

func (s *Shared) sortAs(ctx context.Context, class iosched.Class, seq uint64, live liveExtents) (int64, error) {
	intact := func(b []byte) bool {
		return len(b) >= batchHeaderBytes && checkBatch(b, ids.Offset(binary.BigEndian.Uint64(b)),
			ids.Term(binary.BigEndian.Uint32(b[posEpoch:]))) == ""
	}
	return s.log.View(class, 0).Checked(intact).Sort(ctx, seq, live, s.Sorting.BufferBytes())
}
