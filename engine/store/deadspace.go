package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal"
)

// Dead space is space in a shared segment that no log refers to, such as that of deleted batches and of copied entries.
// It is not freed immediately, for two reasons. First, a segment with holes cannot be reused without zero-filling.
// Second, if all topics have the same retention, the segment's remaining batches soon expire too. These constants bound
// the dead space.
const (
	// deadMaxPunching is the tolerated ratio of dead bytes to live bytes if the file system can punch holes.
	// Otherwise the higher ratio deadMaxPacking applies, because freeing space then requires copying the live bytes.
	deadMaxPunching = 0.2
	deadMaxPacking  = 0.9
	// deadShareMin is the fraction of a segment that must be dead space before Collect(true) frees that space. The same
	// minimum applies to packing (compacting) a segment after a log that used it was removed.
	deadShareMin = 0.125
	// trimsMax bounds how many segments one call of Collect trims (by punching holes or compacting), so that Collect
	// does not delay the caller's other work for long.
	trimsMax = 16
	// settleTimesMax bounds how long Collect postpones freeing space in a segment whose live bytes keep decreasing. The
	// unit is Shared.SettleTime.
	settleTimesMax = 20
)

// trimState is the per-segment state that Collect keeps between calls.
type trimState struct {
	live    int64 // live bytes when the segment was last trimmed; 0 if it was never trimmed
	packed  bool  // the last trim compacted the segment instead of punching holes
	left    bool  // holes would free little, so the last trim has left the segment as it was
	urgent  bool  // trim without delay, e.g. because a log that used the segment was removed
	failed  bool  // the last trim failed; only Collect(true) retries it
	missing bool  // Collect has already reported that the segment's file is missing
	// cleaned means that compaction has freed batches. It leaves other batches in place, so the segment is not about to
	// become empty.
	cleaned bool
	decline decline
}

// decline tracks whether the live bytes of a segment are decreasing between calls of Collect.
type decline struct {
	live        int64
	first, last time.Time // times of the first and the latest decrease; zero while the live bytes are stable
}

// ongoing records the current live bytes, and reports whether trimming should wait because they are still decreasing.
func (d *decline) ongoing(live int64, now time.Time, settle time.Duration) bool {
	switch {
	case live < d.live:
		d.first, d.last = cmp.Or(d.first, now), now
	case now.Sub(d.last) >= settle:
		d.first, d.last = time.Time{}, time.Time{}
	}
	d.live = live
	return now.Sub(d.first) < settleTimesMax*settle
}

// partlyDead is a shared segment that the WAL has released and that still holds some batches that are not deleted.
type partlyDead struct {
	wal.SharedSegment
	live int64
}

func (p partlyDead) dead() int64        { return max(0, p.Space-p.live) }
func (p partlyDead) deadShare() float64 { return float64(p.dead()) / float64(max(1, p.Space)) }

// Collect frees space in the shared segments that the WAL has released:
//
//   - A segment that no log refers to is discarded. Its file is kept for reuse unless that would exceed the bound on
//     dead space (space that no log refers to).
//   - If the dead space exceeds its bound, the emptiest segments are trimmed by punching holes. If the file system
//     cannot punch holes or the batches are too small, the segments are packed instead. A segment whose live bytes are
//     still decreasing through retention is skipped; see SettleTime.
//   - The segments of a removed log are trimmed regardless of the bound.
//
// If the argument thorough is true, Collect frees dead space even below the bound. Set it when the disk is nearly full.
// The result more is true if work remains for another call. After an error in one segment, Collect continues with the
// next segment, and returns the first error at the end. If thorough is false, Collect returns
// immediately if no log has changed.
func (s *Shared) Collect(thorough bool) (more bool, err error) {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	s.mu.Lock()
	changed, stats := s.changed, s.stats
	thorough = thorough || s.sweep
	s.changed, s.sweep = false, false
	s.mu.Unlock()
	if !changed && !thorough {
		return false, nil
	}
	// List the segments before the references. A segment gets all its references before the WAL releases it, so this
	// order cannot miss a reference.
	segments := s.log.Shared()
	c := collection{Shared: s, refs: s.references(), thorough: thorough}
	c.stats = SharedStats{Discarded: stats.Discarded, Punched: stats.Punched, Packed: stats.Packed}
	err = cmp.Or(c.discard(segments), c.trim(), c.freeReusable(), c.reportMissing())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats, s.changed = c.stats, s.changed || c.more || c.again
	return c.more, err
}

// collection holds the working state of one call of Collect.
type collection struct {
	*Shared
	refs     *references
	thorough bool

	stats        SharedStats
	partly       []partlyDead
	dead         int64 // dead space in the segments of c.partly, in bytes
	afterRemoval bool  // segments of a removed log were discarded
	more         bool  // more segments are waiting to be trimmed
	again        bool  // the next Collect must run even if no log changes
}

// discard discards the segments that no log refers to, and adds the segments that still hold live batches to c.partly.
func (c *collection) discard(segments []wal.SharedSegment) (first error) {
	for _, seg := range segments {
		live := c.refs.live[seg.Seq]
		if c.refs.removed[seg.Seq] {
			c.updateTrim(seg.Seq, func(t *trimState) { t.urgent = true })
		}
		if c.refs.cleaned[seg.Seq] {
			c.updateTrim(seg.Seq, func(t *trimState) { t.cleaned = true })
		}
		if seg.Packed && c.trims[seg.Seq].left { // the copy may hold batches that were deleted during the sort
			c.updateTrim(seg.Seq, func(t *trimState) { t.left, t.live = false, 0 })
		}
		switch {
		case seg.InLog && !mutant.CollectInLog.On():
			c.again = true
			continue
		case c.refs.isHeld(seg.Seq):
			c.stats.HeldBytes += seg.Space
		case live > 0:
			c.partly = append(c.partly, partlyDead{seg, live})
			c.dead += partlyDead{seg, live}.dead()
		default:
			err := c.log.Discard(seg.Seq)
			if err == nil {
				c.stats.Discarded++
				c.afterRemoval = c.afterRemoval || c.trims[seg.Seq].urgent
				delete(c.trims, seg.Seq)
				c.noteSparse(seg.Seq, false)
				continue
			}
			first, c.again = cmp.Or(first, err), true
		}
		c.stats.Segments++
		c.stats.SpaceBytes += seg.Space
		c.stats.LiveBytes += live
	}
	return first
}

func (c *collection) updateTrim(seq uint64, change func(*trimState)) {
	t := c.trims[seq]
	change(&t)
	c.trims[seq] = t
}

// deadMax returns the tolerated number of bytes of dead space in shared segments.
func (c *collection) deadMax() int64 {
	if mutant.NoBound.On() {
		return c.stats.SpaceBytes
	}
	if c.cannotPunch {
		return int64(deadMaxPacking * float64(c.stats.LiveBytes))
	}
	return int64(deadMaxPunching * float64(c.stats.LiveBytes))
}

// settled returns the segments that may be trimmed now, because retention has stopped deleting their
// batches, or because trimming them is urgent. The result waiting is the total dead space in all other segments.
func (c *collection) settled() (list []partlyDead, waiting int64) {
	now, idle := c.now(), c.mayWaitForIdleTime()
	for _, p := range c.partly {
		c.updateTrim(p.Seq, func(t *trimState) {
			if t.decline.ongoing(p.live, now, c.SettleTime) && !t.cleaned && !t.urgent && !c.thorough {
				waiting, c.again = waiting+p.dead(), true
			} else if t.left && t.live == p.live && (idle || p.deadShare() < deadShareMin) {
				waiting += p.dead()
			} else {
				list = append(list, p)
			}
		})
	}
	return list, waiting
}

// choose picks the segments to trim, emptiest first, until the dead space is within its bound. Segments that have
// not settled normally do not count against the bound. They count only when deciding whether to trim a segment that
// consists mostly of dead space.
func (c *collection) choose() (chosen []partlyDead) {
	slices.SortStableFunc(c.partly, func(a, b partlyDead) int { return cmp.Compare(b.deadShare(), a.deadShare()) })
	settled, waiting := c.settled()
	excess := c.dead - c.deadMax() - waiting
	for _, p := range settled {
		t := c.trims[p.Seq]
		due := false
		switch {
		case t.failed && !c.thorough, t.live == p.live && t.packed:
		case t.live == p.live && !t.left: // already punched, but the gaps between its batches are too small for holes
			due = excess > 0 && float64(p.dead()) > deadMaxPunching*float64(p.live)
		case t.urgent && !c.cannotPunch:
			due = true
		default:
			due = excess > 0 || excess+waiting > 0 && p.dead() > p.live ||
				(t.urgent || c.thorough) && p.deadShare() >= deadShareMin
		}
		switch {
		case !due:
		case len(chosen) < trimsMax:
			chosen, excess = append(chosen, p), excess-p.dead()
		default:
			c.more = true
			c.updateTrim(p.Seq, func(t *trimState) {
				t.urgent = t.urgent || c.thorough && p.deadShare() >= deadShareMin
			})
		}
	}
	return chosen
}

// trim frees the space of deleted batches in the segments that c.choose selects.
func (c *collection) trim() error {
	chosen := c.choose()
	wanted := map[uint64]bool{}
	for _, p := range chosen {
		wanted[p.Seq] = true
	}
	extents, first := c.refs.extents(iosched.Reclaim, wanted)
	unreadable, couldPunch := first != nil, !c.cannotPunch
	for _, p := range chosen {
		if couldPunch && c.cannotPunch { // compacting tolerates more dead space, so choose the segments again
			break
		}
		if extents[p.Seq].bytes() != p.live && !mutant.TrimIncomplete.On() {
			// Some live batches could not be located, so trimming this segment could free their bytes.
			c.updateTrim(p.Seq, func(t *trimState) { t.failed = unreadable })
			continue
		}
		first = cmp.Or(first, c.trimOne(p, extents[p.Seq]))
	}
	return first
}

// mayWaitForIdleTime reports whether dead space that only a copy can free may be left to Sort.
func (c *collection) mayWaitForIdleTime() bool {
	return float64(c.dead) <= deadMaxPacking*float64(c.stats.LiveBytes) && c.copiesInIdleTime()
}

func (s *Shared) noteSparse(seq uint64, sparse bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.sparse, seq); sparse {
		s.sparse[seq] = true
	}
}

// pack copies the live batches of a segment to a new file, which is sorted if that is allowed.
func (c *collection) pack(seq uint64, live liveExtents) (space int64, err error) {
	if !c.maySort() {
		return c.log.Pack(seq, live.all())
	}
	return c.sortAs(context.Background(), iosched.Reclaim, seq, live)
}

// trimOne frees the space of deleted batches in one segment, by punching holes or by compacting (packing) the file. If
// the gaps are too small for holes, the copy waits for idle time, unless a removed log has left much dead space.
func (c *collection) trimOne(p partlyDead, live liveExtents) (err error) {
	t := c.trims[p.Seq]
	pack := c.cannotPunch || t.live == p.live && !t.left
	if !pack && !p.Packed && c.copiesInIdleTime() && 2*(p.Space-live.pages()) < p.dead() {
		worth := p.deadShare() >= deadShareMin
		if !worth || !t.urgent && c.mayWaitForIdleTime() {
			c.trims[p.Seq] = trimState{live: p.live, left: true, decline: decline{live: p.live}}
			c.noteSparse(p.Seq, worth)
			return nil
		}
		pack = true
	}
	var space int64
	count := &c.stats.Punched
	if pack {
		count = &c.stats.Packed
		space, err = c.pack(p.Seq, live)
	} else {
		space, err = c.log.Punch(p.Seq, live.all())
	}
	switch {
	case !pack && errors.Is(err, errors.ErrUnsupported):
		c.cannotPunch, c.more = true, true
		c.update(func() { c.sweep = c.sweep || c.thorough })
		return nil
	case errors.Is(err, context.Canceled), // a repair has changed the segment
		errors.Is(err, wal.ErrCorrupt) && c.outdated(p.Seq, live):
		c.again = true
		return nil
	case err != nil:
		c.updateTrim(p.Seq, func(t *trimState) { t.failed = true })
		return fmt.Errorf(
			"cannot free %d bytes of deleted records (without hole punching, this needs room for %d live bytes): %w",
			p.dead(), p.live, err)
	}
	*count++
	c.noteSparse(p.Seq, false)
	c.trims[p.Seq] = trimState{live: p.live, packed: pack, decline: decline{live: p.live}}
	c.stats.SpaceBytes += space - p.Space
	c.dead += max(0, space-p.live) - p.dead()
	c.more = c.more || c.dead > c.deadMax()
	return nil
}

// freeReusable deletes as many discarded segments as needed to keep the unused disk space within its bound.
// The WAL first gets SettleTime to reuse them. Otherwise the WAL would
// keep deleting and creating segments.
func (c *collection) freeReusable() error {
	keep, now := max(0, c.deadMax()-c.dead), c.now()
	since := cmp.Or(c.surplusAt, now)
	c.surplusAt = time.Time{}
	switch {
	case c.thorough || c.afterRemoval:
		keep = 0
	case c.log.Reusable() > keep && now.Sub(since) < c.SettleTime:
		c.surplusAt, c.again = since, true
		return nil
	}
	return c.log.FreeReusable(keep)
}

// reportMissing returns an error for segments that logs refer to but that do not exist. Each segment is reported once.
func (c *collection) reportMissing() error {
	segments := c.log.Shared() // a segment may have been shared since the first listing
	var missing []uint64
	for seq := range c.refs.live {
		_, found := slices.BinarySearchFunc(segments, seq, func(s wal.SharedSegment, seq uint64) int {
			return cmp.Compare(s.Seq, seq)
		})
		if !found && !c.trims[seq].missing {
			missing = append(missing, seq)
			c.updateTrim(seq, func(t *trimState) { t.missing = true })
		}
	}
	maps.DeleteFunc(c.trims, func(seq uint64, t trimState) bool { return t.missing && c.refs.live[seq] == 0 })
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	return fmt.Errorf("%w: %d shared segments are missing from the WAL directory (the first is %016x.shared)",
		ErrCorrupt, len(missing), missing[0])
}
