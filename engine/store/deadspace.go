package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	// collectTimeMax is the time after which Collect and Erase begin no further segment, so that they see new
	// deletions.
	collectTimeMax = time.Second
)

// trimState is the per-segment state that Collect keeps between calls.
type trimState struct {
	live   int64 // live bytes when the segment was last trimmed; 0 if it was never trimmed
	packed bool  // the last trim compacted the segment instead of punching holes
	left   bool  // holes would free little, so the last trim has left the segment as it was
	urgent bool  // trim without delay, e.g. because a log that used the segment was removed
	failed bool  // the last trim failed; only Collect(true) retries it
	// cleaned means that compaction has freed batches. It leaves other batches in place, so the segment is not about to
	// become empty.
	cleaned bool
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

// Collect frees space in the shared segments that the WAL has released:
//
//   - A segment that no log refers to is discarded. Its file is kept for reuse unless that would exceed the bound on
//     dead space (space that no log refers to).
//   - If the dead space exceeds its bound, the emptiest segments are trimmed by punching holes. If the file system
//     cannot punch holes or the batches are too small, the segments are packed instead. A segment whose live bytes are
//     still decreasing through retention is skipped; see SettleTime.
//   - The segments of a removed log are trimmed regardless of the bound.
//   - If many segments hold only a few batches, those batches are moved to their logs' data files; see merge.go.
//
// If the argument thorough is true, Collect frees dead space even below the bound. Set it when the disk is nearly full.
// The result more is true if another call can continue the work at once. After an error in one segment, Collect
// continues with the next segment, and returns the first error at the end. If thorough is false, Collect examines only
// the segments that have changed.
func (s *Shared) Collect(thorough bool) (more bool, err error) {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	changed := s.takeChanges()
	thorough = thorough || changed.sweep
	referencesChanged := len(changed.segments) > 0 || changed.holdEnded || changed.recount
	mustRun := thorough || changed.run
	if !referencesChanged && !mustRun && !s.hasSegmentsToExamine() {
		return false, nil
	}
	c := s.beginCollection(changed, thorough)
	if thorough || c.everything {
		err = c.refreshAll()
	} else {
		err = c.refreshChanged()
	}
	err = cmp.Or(err, c.trim(), c.mergeRemains(), c.freeReusable(), c.reportMissing())
	s.sweeping = c.thorough && c.backlog
	c.publishStats()
	more = c.backlog && !c.blocked || c.merging
	s.update(func() { s.changes.run = s.changes.run || more || c.again })
	return more, err
}

// hasSegmentsToExamine reports whether a segment is watched, or the WAL has released segments that the table lacks.
func (s *Shared) hasSegmentsToExamine() bool {
	return len(s.table.watched) > 0 || s.table.next != s.log.OldestSeq()
}

// publishStats makes Shared.Stats describe the table.
func (c *collection) publishStats() {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &c.table
	c.stats = SharedStats{
		Segments: int64(len(t.states)), SpaceBytes: t.spaceBytes, LiveBytes: t.liveBytes, HeldBytes: t.heldBytes,
		Discarded: c.before.Discarded + c.discarded, Punched: c.before.Punched + c.punched,
		Packed: c.before.Packed + c.packed, MergeLag: c.merge.lag(len(t.remains)),
	}
	c.statsNext = t.next
}

// collection holds the working state of one call of Collect.
type collection struct {
	*Shared
	changed    changes
	thorough   bool
	everything bool // the table must be built again
	began      time.Time
	pressure   float64     // see Shared.Pressure
	idle       bool        // the result of mayWaitForIdleTime when the segments were chosen
	before     SharedStats // at the start of the call

	discarded, punched, packed int64
	missing                    []uint64 // segments that were found to be missing for the first time
	afterRemoval               bool     // segments of a removed log were discarded
	backlog                    bool     // more segments are waiting to be trimmed
	blocked                    bool     // all chosen segments wait until a log has replaced or deleted a file
	merging                    bool     // the merge has work for the next call
	again                      bool     // the next Collect must run even if no log changes
}

func (s *Shared) beginCollection(changed changes, thorough bool) *collection {
	c := &collection{Shared: s, changed: changed, thorough: thorough || s.sweeping, began: s.now(),
		before: s.Stats()}
	c.everything = changed.recount || s.table.next == 0
	if changed.recount || thorough {
		s.countLogs()
	}
	if changed.sweep && !thorough { // Erase leaves the trimming to Collect
		s.update(func() { s.changes.sweep = true })
	}
	if thorough {
		s.table.forgetFailures()
	}
	c.pressure = s.Pressure()
	return c
}

// deadMax returns the tolerated number of bytes of dead space in shared segments.
func (c *collection) deadMax() int64 {
	if mutant.NoBound.On() {
		return c.table.spaceBytes
	}
	if c.cannotPunch {
		return int64(deadMaxPacking * float64(c.table.liveBytes))
	}
	return int64(deadMaxPunching * float64(c.table.liveBytes))
}

// choose picks the segments to trim, emptiest first, until the dead space is within its bound. Segments that wait
// normally do not count against the bound. They count only when deciding whether to trim a segment that consists mostly
// of dead space.
func (c *collection) choose() (chosen []uint64) {
	c.idle = c.mayWaitForIdleTime()
	t, idle := &c.table, c.idle
	waiting := t.waitingBytes
	if idle {
		waiting += t.leftBytes
	}
	excess := t.deadBytes - c.deadMax() - waiting
	take := func(state *segmentState) bool {
		if len(chosen) == trimsMax {
			c.backlog = true
			return false
		}
		chosen, excess = append(chosen, state.Seq), excess-state.dead()
		return true
	}
	t.urgent.Ascend(func(state *segmentState) bool {
		if c.cannotPunch && state.deadShare() < deadShareMin {
			return true
		}
		return take(state)
	})
	t.trimmable.Ascend(func(state *segmentState) bool {
		mostlyDead := excess+waiting > 0 && state.dead() > state.live
		swept := c.thorough && state.deadShare() >= deadShareMin
		switch {
		case excess <= 0 && !mostlyDead && !swept:
			return false
		case state.isLeft() && idle, state.isPunched() && excess <= 0, slices.Contains(chosen, state.Seq):
			return true
		}
		return take(state)
	})
	return chosen
}

// measureTables learns how much of the packed segments' space their tables take. It reports whether that has changed
// the dead space. An unreadable table counts as dead space, and the trim then reports the error.
func (c *collection) measureTables(segments []uint64) (changed bool) {
	for _, seq := range segments {
		if p := c.table.states[seq]; p.Packed && !p.tableKnown {
			share, _ := c.log.TableShare(seq)
			c.table.take(seq)
			p.tableShare = float32(share)
			p.tableKnown = true
			changed = true
			c.table.put(p)
		}
	}
	return changed
}

// trim frees the space of deleted batches in the segments that c.choose selects.
func (c *collection) trim() error {
	c.publishStats()
	chosen := c.choose()
	for c.measureTables(chosen) {
		if c.backlog = c.now().Sub(c.began) >= collectTimeMax; c.backlog {
			return nil
		}
		chosen = c.choose()
	}
	if len(chosen) == 0 {
		return nil
	}
	refs := c.references(chosen)
	located, extents, first := refs.extents(iosched.Reclaim, chosen)
	c.backlog = c.backlog || len(located) < len(chosen)
	unreadable := first != nil
	couldPunch := !c.cannotPunch
	incomplete := 0
	for i, seq := range located {
		if couldPunch && c.cannotPunch { // packing tolerates more dead space, so choose the segments again
			break
		}
		if i > 0 && c.now().Sub(c.began) >= collectTimeMax {
			c.backlog = true
			break
		}
		state := c.table.take(seq)
		switch {
		case refs.held[seq] || refs.live[seq] != state.live: // the next Collect sees the change
			c.table.watch(seq)
		case refs.complete(seq, extents[seq]) || mutant.TrimIncomplete.On():
			first = cmp.Or(first, c.trimOne(state, extents[seq]))
		default: // some live batches could not be located, so trimming this segment could free their bytes
			state.trim.failed = unreadable
			c.again = true
			incomplete++
		}
		c.table.put(state)
		c.publishStats()
	}
	c.blocked = incomplete == len(located) && !unreadable
	c.backlog = c.backlog || c.punched+c.packed > 0 && c.table.deadBytes > c.deadMax()
	return first
}

// mayWaitForIdleTime reports whether dead space that only a copy can free may be left to Sort.
func (c *collection) mayWaitForIdleTime() bool {
	tolerable := float64(c.table.deadBytes) <= deadMaxPacking*float64(c.table.liveBytes)
	return tolerable && c.pressure == 0 && c.copiesInIdleTime()
}

func (s *Shared) noteSparse(seq uint64, sparse bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sparse, seq)
	if sparse {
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
// The caller has taken the segment out of the table.
func (c *collection) trimOne(p *segmentState, live liveExtents) (err error) {
	pack := c.cannotPunch || p.isPunched()
	mayCopyLater := !c.cannotPunch && !p.Packed && c.copiesInIdleTime()
	if mayCopyLater && 2*(p.Space-live.pages()) < p.dead() { // holes would free less than half of the dead space
		worth := p.deadShare() >= deadShareMin
		if !worth || !p.trim.urgent && c.idle {
			p.trim = trimState{live: p.live, left: true}
			c.noteSparse(p.Seq, worth)
			return nil
		}
		pack = true
	}
	var space int64
	if pack {
		space, err = c.pack(p.Seq, live)
	} else {
		space, err = c.log.Punch(p.Seq, live.all())
	}
	switch {
	case !pack && errors.Is(err, errors.ErrUnsupported):
		c.cannotPunch, c.backlog = true, true
		return nil
	case errors.Is(err, context.Canceled), // a repair has changed the segment
		errors.Is(err, wal.ErrCorrupt) && c.outdated(p.Seq, live):
		c.again = true
		return nil
	case err != nil:
		p.trim.failed = true
		return fmt.Errorf(
			"cannot free %d bytes of deleted records (without hole punching, this needs room for %d live bytes): %w",
			p.dead(), p.live, err)
	case pack:
		c.packed++
	default:
		c.punched++
	}
	c.noteSparse(p.Seq, false)
	p.trim = trimState{live: p.live, packed: pack}
	p.Space = space
	p.Packed = p.Packed || pack
	p.tableKnown = p.tableKnown && !pack
	return nil
}

// freeReusable deletes as many discarded segments as needed to keep the unused disk space within its bound.
// The WAL first gets SettleTime to reuse them. Otherwise the WAL would
// keep deleting and creating segments.
func (c *collection) freeReusable() error {
	keep, now := max(0, c.deadMax()-c.table.deadBytes), c.now()
	since := cmp.Or(c.surplusAt, now)
	c.surplusAt = time.Time{}
	switch {
	case c.thorough || c.afterRemoval:
		keep = 0
	case c.log.Reusable() > keep && now.Sub(since) < c.settleTime():
		c.surplusAt, c.again = since, true
		return nil
	}
	return c.log.FreeReusable(keep)
}

// reportMissing returns an error for segments that logs refer to but that do not exist. Each segment is reported once.
func (c *collection) reportMissing() error {
	if len(c.missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %d shared segments are missing from the WAL directory (the first is %016x.shared)",
		ErrCorrupt, len(c.missing), slices.Min(c.missing))
}
