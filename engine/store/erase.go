package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"dyno/internal/iosched"
	"dyno/wal"
)

// eraseTimeMax is the time after which Erase begins no further segment. Its reads wait for the scheduler, and Collect
// waits for Erase.
const eraseTimeMax = time.Second

// Erase removes every batch that no log refers to from the shared segments up to the given number. That includes the
// batches that were copied out of a segment. The map holds the live bytes of each segment when it was last erased, and
// Erase updates it. The result more is true if work remains for another call. Erase is safe for concurrent use with
// Collect. It fails if a segment is held for a log that is not open, but erases the other segments first.
func (s *Shared) Erase(through uint64, erased map[uint64]int64) (more bool, err error) {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	segments := s.log.Shared()
	c := collection{Shared: s, refs: s.references()}
	err = c.discard(segments)
	s.update(func() { s.stats.Discarded += c.stats.Discarded })
	maps.DeleteFunc(erased, func(seq uint64, _ int64) bool { return c.refs.live[seq] == 0 })
	wanted := map[uint64]bool{}
	for _, p := range c.partly {
		if p.Seq <= through && erased[p.Seq] != p.live {
			if more = len(wanted) == trimsMax; more {
				break
			}
			wanted[p.Seq] = true
		}
	}
	extents, readErr := c.refs.extents(iosched.Reclaim, wanted)
	err = errors.Join(err, readErr)
	began := s.now()
	for i, seq := range slices.Sorted(maps.Keys(wanted)) {
		if i > 0 && s.now().Sub(began) >= eraseTimeMax {
			more = true
		} else if extents[seq].bytes() != c.refs.live[seq] { // a file has changed, or its index is damaged
			more = true
		} else if _, eraseErr := s.log.EraseShared(seq, extents[seq].all()); eraseErr == nil {
			erased[seq] = c.refs.live[seq]
		} else if errors.Is(eraseErr, wal.ErrCorrupt) && s.outdated(seq, extents[seq]) {
			more = true
		} else {
			err = errors.Join(err, eraseErr)
		}
	}
	more = more || slices.ContainsFunc(segments, func(s wal.SharedSegment) bool { return s.InLog && s.Seq <= through })
	if !more && c.stats.HeldBytes > 0 {
		err = errors.Join(err, fmt.Errorf("%d bytes of shared segments wait for a replica that is not open",
			c.stats.HeldBytes))
	}
	return more, errors.Join(err, s.log.FreeReusable(0))
}
