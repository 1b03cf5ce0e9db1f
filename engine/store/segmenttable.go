package store

import (
	"cmp"
	"maps"
	"slices"

	"github.com/google/btree"

	"dyno/internal/mutant"
	"dyno/wal"
)

// segmentTable describes the shared segments that the WAL has released. It keeps its sums and its orders up to date as
// single segments change, so that the cost of Collect follows the changes and not the number of segments.
//
// A state must not change while it is in the table. Its user takes it out, changes it, and puts it back.
type segmentTable struct {
	states map[uint64]*segmentState
	next   uint64 // see Shared.releasedSince

	watched map[uint64]bool // the next Collect examines these segments even if they do not change
	held    map[uint64]bool
	missing map[uint64]bool // logs refer to these segments, but they do not exist
	remains map[uint64]bool // these segments wait for a merge

	// These trees hold the segments for which trimming can help, emptiest first. The second tree has those that
	// need not wait for the bound on dead space.
	trimmable, urgent *btree.BTreeG[*segmentState]

	spaceBytes, liveBytes, heldBytes int64
	deadBytes                        int64 // excludes the held segments
	waitingBytes                     int64 // the part of deadBytes that cannot be trimmed at present
	leftBytes                        int64 // the part of deadBytes that only a copy can free
}

// segmentState is what Collect knows about one segment.
type segmentState struct {
	wal.SharedSegment
	live    int64
	held    bool
	waits   bool // the segment is about to lose more batches, so trimming it now would be wasted work
	small   bool // the segment has few enough live bytes for a merge
	merged  bool // a merge has included the segment
	trim    trimState
	decline decline
	// tableShare is the result of wal.Log.TableShare, once tableKnown is true. With the smallest batches it exceeds
	// deadMaxPunching, so a copy of a segment would never end the need for another copy.
	tableShare float32
	tableKnown bool
}

func (p *segmentState) dead() int64 {
	return max(0, p.Space-p.live-int64(float64(p.tableShare)*float64(p.live)))
}

func (p *segmentState) deadShare() float64 { return float64(p.dead()) / float64(max(1, p.Space)) }

// isTrimmed reports whether the segment has lost no batches since it was last trimmed.
func (p *segmentState) isTrimmed() bool { return p.trim.live == p.live }

// isLeft reports whether holes would free little of the segment, so that it needs a copy.
func (p *segmentState) isLeft() bool { return p.isTrimmed() && p.trim.left }

// isPunched reports whether the segment has all possible holes. The gaps that are left are too small for holes.
func (p *segmentState) isPunched() bool { return p.isTrimmed() && !p.trim.left && !p.trim.packed }

// trimmable reports whether trimming the segment can free a useful amount of space.
func (p *segmentState) trimmable() bool {
	postponed := p.held || p.waits
	switch {
	case postponed || p.live == 0 || p.trim.failed:
		return false
	case p.isLeft():
		return p.deadShare() >= deadShareMin
	case p.isPunched():
		return float64(p.dead()) > deadMaxPunching*float64(p.live)
	}
	return !p.isTrimmed()
}

func emptier(a, b *segmentState) bool {
	return cmp.Or(cmp.Compare(b.deadShare(), a.deadShare()), cmp.Compare(a.Seq, b.Seq)) < 0
}

func newSegmentTable() segmentTable {
	const degree = 16
	return segmentTable{
		states: map[uint64]*segmentState{}, watched: map[uint64]bool{}, held: map[uint64]bool{},
		missing: map[uint64]bool{}, remains: map[uint64]bool{},
		trimmable: btree.NewG(degree, emptier), urgent: btree.NewG(degree, emptier),
	}
}

func (t *segmentTable) watch(seq uint64) { t.watched[seq] = true }

// take removes a segment from the table, and returns its state. It returns a new state for an unknown segment.
func (t *segmentTable) take(seq uint64) *segmentState {
	p := t.states[seq]
	if p == nil {
		return &segmentState{SharedSegment: wal.SharedSegment{Seq: seq}}
	}
	t.sum(p, -1)
	delete(t.states, seq)
	delete(t.held, seq)
	delete(t.remains, seq)
	t.trimmable.Delete(p)
	t.urgent.Delete(p)
	return p
}

func (t *segmentTable) put(p *segmentState) {
	t.states[p.Seq] = p
	t.sum(p, 1)
	if p.held {
		t.held[p.Seq] = true
	} else if p.small && !p.waits && !p.merged {
		t.remains[p.Seq] = true
	}
	if !p.trimmable() {
		return
	}
	t.trimmable.ReplaceOrInsert(p)
	if p.trim.urgent && !p.isTrimmed() {
		t.urgent.ReplaceOrInsert(p)
	}
}

// sum adds a segment to the sums, or subtracts it if sign is -1.
func (t *segmentTable) sum(p *segmentState, sign int64) {
	t.spaceBytes += sign * p.Space
	t.liveBytes += sign * p.live
	if p.held {
		t.heldBytes += sign * p.Space
		return
	}
	t.deadBytes += sign * p.dead()
	switch {
	case p.waits, p.isLeft() && p.deadShare() < deadShareMin:
		t.waitingBytes += sign * p.dead()
	case p.isLeft():
		t.leftBytes += sign * p.dead()
	}
}

// forgetFailures lets Collect try again to trim and to merge the segments for which that has failed.
func (t *segmentTable) forgetFailures() {
	for _, seq := range slices.Collect(maps.Keys(t.states)) {
		if p := t.states[seq]; p.trim.failed || p.merged {
			t.take(seq)
			p.trim.failed, p.merged = false, false
			t.put(p)
		}
	}
}

// refreshAll examines every segment that exists, or that a log refers to.
func (c *collection) refreshAll() error {
	t := &c.table
	t.next = 0
	for seq := range t.states {
		t.watch(seq)
	}
	c.update(func() {
		for seq := range c.live {
			t.watch(seq)
		}
	})
	return c.refreshChanged()
}

// refreshChanged examines the segments that are new, have changed, or are watched.
func (c *collection) refreshChanged() (first error) {
	t := &c.table
	for _, seg := range c.releasedSince(&t.next) {
		t.watch(seg.Seq)
	}
	for seq := range c.changed.segments {
		t.watch(seq)
	}
	if c.changed.holdEnded {
		maps.Copy(t.watched, t.held)
	}
	due := slices.Sorted(maps.Keys(t.watched))
	t.watched = map[uint64]bool{}
	for _, seq := range due {
		first = cmp.Or(first, c.refresh(seq, c.changed.segments[seq]))
	}
	return first
}

// refresh brings the state of a segment up to date, and discards the segment if no log refers to it.
func (c *collection) refresh(seq uint64, why cause) error {
	t := &c.table
	// A segment gets all its references before the WAL releases it, so this order cannot miss a reference.
	seg, exists := c.log.SharedSegment(seq)
	live, held := c.liveBytes(seq)
	p := t.take(seq)
	c.noteMissing(seq, !exists && live > 0)
	if !exists || seg.InLog && !mutant.CollectInLog.On() {
		return nil
	}
	p.SharedSegment = seg
	p.live = live
	p.held = held
	p.trim.urgent = p.trim.urgent || why&byRemoval != 0
	p.trim.cleaned = p.trim.cleaned || why&byCompaction != 0
	if seg.Packed && p.trim.left { // the copy may hold batches that were deleted during the sort
		p.trim.left, p.trim.live = false, 0
	}
	if live == 0 && !held {
		return c.discard(p)
	}
	declining := p.decline.ongoing(live, c.began, c.settleTime())
	mayWait := !p.trim.cleaned && !p.trim.urgent && !c.thorough
	p.waits = false
	if mayWait {
		p.waits = declining || seg.Packed && inSorted(c.merge.segments, seq)
	}
	p.small = c.Bounds != nil && live < c.Bounds.MergeBytes
	if p.waits || !p.decline.first.IsZero() {
		t.watch(seq)
	}
	t.put(p)
	return nil
}

func (c *collection) noteMissing(seq uint64, missing bool) {
	if !missing {
		delete(c.table.missing, seq)
	} else if !c.table.missing[seq] {
		c.table.missing[seq] = true
		c.missing = append(c.missing, seq)
	}
}

// discard drops a segment that no log refers to. The caller has taken the segment out of the table.
func (c *collection) discard(p *segmentState) error {
	if err := c.log.Discard(p.Seq); err != nil {
		p.small = false
		c.table.put(p)
		c.table.watch(p.Seq)
		return err
	}
	c.discarded++
	c.afterRemoval = c.afterRemoval || p.trim.urgent
	c.noteSparse(p.Seq, false)
	return nil
}
