package store

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
)

// If a quiet partition keeps its records for longer than a busy partition, each old segment ends up with a few batches.
// These remains would cost a file and some memory for each segment that was ever written, and an index frame for each
// batch. A merge moves the batches of such segments into the data files of their logs, after which Collect discards the
// segments. A merge rewrites the index of each log that it touches, so it waits until it can cover many segments.

const (
	// A merge covers at least mergeSegmentsMin segments, and at most mergeSegmentsMin times SharedBounds.MergeBytes.
	mergeSegmentsMin, mergeSegmentsMax = 64, 4096
	// One rewrite moves at most moveBytesMax and moveBatchesMax, which are in memory meanwhile. No space is freed
	// during its reads, so it also stops at SharedBounds.MergeBytes, and after the batches of moveSegmentsMax segments.
	moveBytesMax, moveBatchesMax, moveSegmentsMax = 2 << 20, 8 << 10, 256
	// A merge is fully behind once lagSegments new remains have appeared during it.
	lagSegments = mergeSegmentsMin / 4
	// movesMax limits the rewrites in one call of Collect.
	movesMax = 16
)

// merge is a merge in progress. The zero value means that there is none.
type merge struct {
	segments []uint64 // in ascending order
	logs     []mergedLog
	left     int // the remains that did not fit into the merge
}

// lag returns SharedStats.MergeLag for the present number of remains.
func (m *merge) lag(remains int) float64 {
	if len(m.logs) == 0 {
		return 0
	}
	return min(max(float64(remains-m.left)/lagSegments, 0), 1)
}

// mergedLog is a log that may still refer to the segments of a merge.
type mergedLog struct {
	*Log
	bytesMax int64        // for one rewrite
	next     ids.LogIndex // the earlier entries are moved or damaged
}

// mergeRemains begins a merge if enough segments wait for it, and continues the current merge for a few steps.
func (c *collection) mergeRemains() (first error) {
	if c.Bounds == nil || c.thorough || mutant.NeverMerge.On() {
		return nil
	}
	m := &c.merge
	if len(m.logs) == 0 && len(c.table.remains) < mergeSegmentsMin {
		return nil
	}
	if !c.Bounds.MayMerge() {
		*m = merge{}
		return nil
	}
	if len(m.logs) == 0 {
		c.beginMerge()
	}
	// A merge has as much time as the trims. Under pressure the trims always have work, and would leave it none.
	began := c.now()
	var busy []mergedLog
	for moves := 0; len(m.logs) > 0 && moves < movesMax; {
		if c.now().Sub(began) >= collectTimeMax {
			break
		}
		l := &m.logs[0]
		moved, err := l.moveSome(m.segments)
		if moved {
			moves++
			c.merging = true
			continue
		}
		if errors.Is(err, ErrStaged) {
			busy = append(busy, *l)
		} else if err != nil && !isDamage(err) && !errors.Is(err, ErrClosed) { // the scrub reports damage
			first = cmp.Or(first, fmt.Errorf("cannot merge old segments into %s: %w", l.opt.Dir, err))
		}
		m.logs = m.logs[1:]
	}
	m.logs = append(m.logs, busy...)
	if len(m.logs) == 0 {
		*m = merge{}
	}
	c.again = true
	return first
}

// beginMerge chooses the oldest remains.
func (c *collection) beginMerge() {
	var bytes int64
	for _, seq := range slices.Sorted(maps.Keys(c.table.remains)) {
		bytes += c.table.states[seq].live
		if bytes > mergeSegmentsMin*c.Bounds.MergeBytes || len(c.merge.segments) == mergeSegmentsMax {
			break
		}
		c.merge.segments = append(c.merge.segments, seq)
		p := c.table.take(seq)
		p.merged = true
		c.table.put(p)
	}
	c.merge.left = len(c.table.remains)
	for _, l := range c.openLogs() {
		if l.view.Load().segments().containsAny(c.merge.segments) {
			c.merge.logs = append(c.merge.logs, mergedLog{Log: l, bytesMax: min(moveBytesMax, c.Bounds.MergeBytes)})
		}
	}
}

// moveSome moves the next batches that the log has in the given segments. It returns false if there are none or it has
// failed. It reads without holding l.mu, so that the offloader does not wait for these reads.
func (l *mergedLog) moveSome(segments []uint64) (moved bool, err error) {
	var copies []Entry
	var next ids.LogIndex
	err = l.retry(func(v *view) (err error) {
		copies, next = nil, 0
		for _, f := range v.files {
			if f.sum.last < l.next || !f.sum.segments.containsAny(segments) {
				continue
			}
			if f.isTail() && l.hasStaged() {
				return ErrStaged
			}
			copies, next, err = l.readRemains(f, segments)
			failed := err != nil && !errors.Is(err, ErrCompacted)
			if next > 0 || failed || errors.Is(err, errReplaced) {
				return err
			}
		}
		return nil
	})
	if err != nil || next == 0 {
		return false, err
	}
	if err := l.move(copies); err != nil {
		return false, err
	}
	l.next = next
	return true, nil
}

func (l *Log) hasStaged() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w != nil
}

// readRemains reads the next batches that a file has in the given segments, and omits the damaged batches. It also
// returns the index after the last of the batches, or 0 if there is none.
func (l *mergedLog) readRemains(f *file, segments []uint64) (copies []Entry, next ids.LogIndex, err error) {
	var items []item
	err = l.withFile(iosched.Reclaim, f, func(h reader, blocks []block) error {
		var uses segmentUses
		var bytes int64
		err := walkSegments(f, h, blocksFromIndex(blocks, l.next), segments, func(it *item) bool {
			if it.index >= l.next {
				items, bytes = append(items, *it), bytes+it.bytes
				uses.add(it.segment, it.bytes)
			}
			return bytes < l.bytesMax && len(items) < moveBatchesMax && len(uses) < moveSegmentsMax
		})
		if err != nil || len(items) == 0 {
			return err
		}
		copies, err = l.readIntact(f, h, items)
		return err
	})
	if err != nil || len(items) == 0 {
		return nil, 0, err
	}
	return copies, items[len(items)-1].index + 1, nil
}

// readIntact reads batches, and omits those that are damaged.
func (l *Log) readIntact(f *file, h reader, items []item) ([]Entry, error) {
	entries, err := l.readEntries(f, h, items)
	if !isDamage(err) {
		return entries, err
	}
	if len(items) == 1 {
		return nil, nil
	}
	half := len(items) / 2
	if entries, err = l.readIntact(f, h, items[:half]); err != nil {
		return nil, err
	}
	rest, err := l.readIntact(f, h, items[half:])
	return append(entries, rest...), err
}

// move durably moves batches from shared segments into the data file of the file that refers to them. It ignores
// batches that were deleted since they were read.
func (l *Log) move(copies []Entry) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkUsable(); err != nil {
		return err
	}
	v := l.view.Load()
	before, _ := v.bounds()
	copies = slices.DeleteFunc(copies, func(e Entry) bool { return e.Index <= before.Index })
	if len(copies) == 0 {
		return nil
	}
	f := v.at(copies[0].Index)
	if f.isTail() && l.w != nil {
		return ErrStaged
	}
	w := &rewriter{l: l, files: []*file{f}, copies: copies}
	return w.run()
}
