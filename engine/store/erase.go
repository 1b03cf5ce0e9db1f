package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"dyno/internal/iosched"
	"dyno/wal"
)

// Erase removes every batch that no log refers to from the shared segments up to the given number. That includes the
// batches that were copied out of a segment. The map holds the live bytes of each segment when it was last erased, and
// Erase updates it. The result more is true if work remains for another call. Erase is safe for concurrent use with
// Collect. It fails if a segment is held for a log that is not open, but erases the other segments first.
func (s *Shared) Erase(through uint64, erased map[uint64]int64) (more bool, err error) {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	c := s.beginCollection(s.takeChanges(), false)
	segments := s.log.Shared()
	err = c.refreshAll()
	c.publishStats()
	s.Changed()
	maps.DeleteFunc(erased, func(seq uint64, _ int64) bool { return s.table.states[seq] == nil })
	var wanted []uint64
	for _, seg := range segments {
		state := s.table.states[seg.Seq]
		if state == nil || seg.Seq > through {
			continue
		}
		alreadyErased := erased[seg.Seq] == state.live
		if state.held || state.live == 0 || alreadyErased {
			continue
		}
		if more = len(wanted) == trimsMax; more {
			break
		}
		wanted = append(wanted, seg.Seq)
	}
	refs := s.references(wanted)
	located, extents, readErr := refs.extents(iosched.Reclaim, wanted)
	more = more || len(located) < len(wanted)
	err = errors.Join(err, readErr)
	began := s.now()
	for i, seq := range located {
		if i > 0 && s.now().Sub(began) >= collectTimeMax {
			more = true
		} else if !refs.complete(seq, extents[seq]) { // a file has changed, or its index is damaged
			more = true
		} else if _, eraseErr := s.log.EraseShared(seq, extents[seq].all()); eraseErr == nil {
			erased[seq] = refs.live[seq]
			s.table.watch(seq) // its file has shrunk
		} else if errors.Is(eraseErr, wal.ErrCorrupt) && s.outdated(seq, extents[seq]) {
			more = true
		} else {
			err = errors.Join(err, eraseErr)
		}
	}
	more = more || slices.ContainsFunc(segments, func(s wal.SharedSegment) bool { return s.InLog && s.Seq <= through })
	if !more && s.table.heldBytes > 0 {
		err = errors.Join(err, fmt.Errorf("%d bytes of shared segments wait for a replica that is not open",
			s.table.heldBytes))
	}
	return more, errors.Join(err, s.log.FreeReusable(0))
}
