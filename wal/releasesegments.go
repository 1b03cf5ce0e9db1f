package wal

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"sort"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// moveBytesMax bounds the bytes of entries that Rewrite holds in memory at a time.
const moveBytesMax = 1 << 20

// Oldest describes the live entries of the oldest sealed segment. If Runs is empty, the segment can be released. Oldest
// returns false if there is no sealed segment.
func (l *Log) Oldest() (SegmentInfo, bool) { return l.Next(0) }

// OldestSeq returns the sequence number of the oldest segment that is not released, or 0 if there is none.
func (l *Log) OldestSeq() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.segs) == 0 {
		return 0
	}
	return l.segs[0].seq
}

// Next describes the live entries of the first sealed segment whose sequence number is above seq; see Oldest.
func (l *Log) Next(seq uint64) (SegmentInfo, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	at := sort.Search(len(l.segs), func(i int) bool { return l.segs[i].seq > seq })
	if at >= len(l.segs)-1 {
		return SegmentInfo{}, false
	}
	s := l.segs[at]
	in := SegmentInfo{Seq: s.seq, Bytes: s.size}
	seen := make(map[uint64]bool, len(s.streams)) // a stream that was removed and recreated is listed twice
	for _, id := range s.streams {
		st := l.streams[id]
		if st == nil || seen[id] {
			continue
		}
		seen[id] = true
		for i := range st.runs {
			r := &st.runs[i]
			if r.seg != s {
				continue
			}
			n := len(in.Runs)
			if n == 0 || in.Runs[n-1].Stream != id || in.Runs[n-1].Last+1 != r.first {
				in.Runs = append(in.Runs, Run{Stream: id, First: r.first})
				n++
			}
			last := &in.Runs[n-1]
			last.Last = r.last()
			for _, e := range r.ents {
				last.Bytes += int64(e.size)
			}
		}
	}
	return in, true
}

// submitInternal runs op on the flusher, in order with the other submissions, and waits until everything that op wrote
// is durable.
func (l *Log) submitInternal(op func(*flusher) error) error {
	if l.opts.ReadOnly {
		return ErrReadOnly
	}
	done := make(chan error, 1)
	a := &Append{Sync: true, Reserve: true, op: op, Done: func(err error) { done <- err }}
	if err := l.queue.put(a); err != nil {
		return err
	}
	return <-done
}

// Rewrite durably copies the entries [first, last] of a stream to the end of the log, so that their old segment can be
// released. The entries keep their index, term and type, so concurrent reads are not affected. Rewrite skips entries
// that do not exist or that are truncated or overwritten during the call. A damaged entry is an error, unless
// Options.Salvage is set and the damage is Permanent. The copy is then damaged in the same way. Rewrite blocks on I/O.
func (l *Log) Rewrite(id, first, last uint64) error {
	l.reclaim.Lock()
	defer l.reclaim.Unlock()
	for lo := first; lo <= last; {
		locs, err := l.locate(id, lo, last+1, moveBytesMax)
		if errors.Is(err, ErrCompacted) {
			if in, ok := l.Info(id); ok && in.First > lo {
				lo = in.First
				continue
			}
			return nil
		}
		if errors.Is(err, ErrUnavailable) {
			return nil
		}
		if err != nil {
			return err
		}
		err = l.move(id, locs)
		l.unpin(locs)
		if err != nil {
			return fmt.Errorf("wal: cannot rewrite stream %d: %w", id, err)
		}
		lo = locs[len(locs)-1].index + 1
	}
	return nil
}

// movedEntry is the header and the data of a record that gives an entry a new location.
type movedEntry struct {
	header
	data []byte
}

func newMovedEntry(r *Record) movedEntry {
	return movedEntry{header{dataSum: sum(r.Data), typ: r.Type, stream: r.Stream, index: r.Index, term: r.Term}, r.Data}
}

// move copies the entries at locs to the end of the log.
func (l *Log) move(id uint64, locs []loc) error {
	moves := make([]movedEntry, len(locs))
	recs, err := l.View(iosched.Checkpoint, 0).readAll(id, locs)
	damaged := l.opts.Salvage && l.Permanent(err)
	if err != nil && !damaged {
		return err
	}
	for i := range locs {
		if !damaged {
			moves[i] = newMovedEntry(&recs[i])
		} else if moves[i].header, moves[i].data, err = remains(id, &locs[i]); err != nil {
			return err
		}
	}
	return l.writeMoved(locs, moves)
}

// writeMoved durably writes the new copies of the entries at locs.
func (l *Log) writeMoved(locs []loc, moves []movedEntry) error {
	damaged := slices.ContainsFunc(moves, func(m movedEntry) bool { return m.dataSum != sum(m.data) })
	return l.submitInternal(func(w *flusher) error {
		for i := range moves {
			m := &moves[i]
			// Skip an entry that was truncated or overwritten since it was read, because a copy would resurrect it. The
			// stream cannot change between this check and the copy, because only the flusher changes streams and all
			// earlier records are already in the index.
			if !l.streams[m.stream].isAt(&locs[i]) {
				continue
			}
			m.kind, m.summed = kindMoved, true
			if err := w.encode(&m.header, m.data, 0, true); err != nil {
				return err
			}
			l.counters.moved.Add(1)
		}
		w.sync = true
		if damaged {
			// In the last frame of the log, a damaged copy looks like a torn write, and recovery drops the rest of the
			// frame. No acknowledged record may therefore follow in this frame.
			w.flush()
		}
		return nil
	})
}

func (st *stream) isAt(w *loc) bool {
	if st == nil || !st.live {
		return false
	}
	i, ok := st.find(w.index)
	if !ok {
		return false
	}
	r := &st.runs[i]
	return r.seg == w.seg && r.ents[w.index-r.first] == w.at
}

// Release removes the oldest sealed segment from the log. It returns ErrNotOldest for any other segment, and ErrLive if
// the index still points into the segment. Hard states and truncation boundaries whose latest record is in the segment
// are rewritten first. Release blocks until the release is durable; the file is then reused unless it is shared. Calls
// of Release and Rewrite are serialized.
func (l *Log) Release(seq uint64) error {
	_, err := l.release(seq, seq)
	return err
}

// ReleaseThrough releases all segments up to and including seq. It needs only two syncs, regardless of the number of
// segments. It stops with ErrLive at the first segment that still has live entries. It returns the number of segments
// that it released.
func (l *Log) ReleaseThrough(seq uint64) (int, error) { return l.release(0, seq) }

// release releases the segments [first, last], a range that must include the log's oldest segment.
func (l *Log) release(first, last uint64) (int, error) {
	l.reclaim.Lock()
	defer l.reclaim.Unlock()
	var free []*segment
	var refused error
	// First copy the hard states and truncation boundaries, and then record the release, each with its own sync. If
	// both were in one frame, a torn write could keep the release and lose the copies.
	err := l.submitInternal(func(w *flusher) error {
		free, refused = w.releasable(first, last)
		for _, s := range free {
			if err := w.saveStates(s); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && len(free) > 0 {
		err = l.submitInternal(func(w *flusher) error { return w.release(free) })
	}
	if err != nil {
		return 0, fmt.Errorf("wal: cannot release segment %d: %w", last, err)
	}
	for _, s := range free {
		l.reuse(s)
	}
	if refused != nil {
		return len(free), fmt.Errorf("wal: cannot release segment %d: %w", last, refused)
	}
	return len(free), nil
}

// releasable returns the leading segments of the range [first, last] that have no live entries. It also returns an
// error if these segments are not the whole range. A sealed segment gets no new entries, so the result stays valid.
func (w *flusher) releasable(first, last uint64) (free []*segment, err error) {
	segs := w.l.segs
	endsSealed := len(segs) >= 2 && last < segs[len(segs)-1].seq
	if !endsSealed || segs[0].seq < first || segs[0].seq > last {
		return nil, ErrNotOldest
	}
	for _, s := range segs {
		if s.seq > last {
			break
		}
		if s.live > 0 {
			return free, fmt.Errorf("%d entries are still in segment %d: %w", s.live, s.seq, ErrLive)
		}
		free = append(free, s)
	}
	return free, nil
}

// saveStates copies to the end of the log each Raft hard state and truncation point whose latest record is in s.
func (w *flusher) saveStates(s *segment) error {
	for _, id := range s.streams {
		st := w.l.streams[id]
		if st == nil || !st.live {
			continue
		}
		if st.stateSeg == s.seq {
			h := header{kind: KindState, stream: id, index: st.state.Commit, term: st.state.Term}
			if err := w.encode(&h, nil, st.state.Vote, true); err != nil {
				return err
			}
		}
		// If a stream has no entries, no hard state and no truncation boundary, releasing its old records would make it
		// disappear. Write a KindTruncateBefore record to keep such a stream in the log.
		bare := len(st.runs) == 0 && st.stateSeg == 0 && st.truncateSeg == 0
		if st.truncateSeg == s.seq || bare {
			h := header{kind: KindTruncateBefore, stream: id, index: st.first, term: st.prevTerm}
			if err := w.encode(&h, nil, 0, true); err != nil {
				return err
			}
		}
	}
	w.sync = true
	return nil
}

// release writes and syncs a frame that marks the given segments as released. They must be the oldest segments.
func (w *flusher) release(free []*segment) error {
	if err := w.ensureFrame(0, true); err != nil {
		return err
	}
	l := w.l
	w.oldest = l.segs[len(free)].seq
	w.sync = true
	w.flush()
	if err := l.Err(); err != nil {
		return err
	}
	l.pool.noteLeaving(len(free))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segs = append(l.segs[:0:0], l.segs[len(free):]...)
	for _, s := range free {
		s.freed.Store(true)
	}
	return nil
}

// reuse hands the file of a released segment to the pool once the segment has no readers. The file of a shared segment
// is closed instead, and does not go to the pool.
func (l *Log) reuse(s *segment) {
	f := l.takeFile(s)
	if f == nil {
		return
	}
	f.Close() // close without holding l.mu; errors do not matter, as all writes are synced
	stale := s.stale
	if !l.keepShared(s) {
		stale.end = max(stale.end, pageCeil(s.end+tailBytes))
		l.pool.addReleased(path.Base(s.name), stale)
	}
	l.pool.noteLeaving(-1)
}

// keepShared reports whether a released segment is shared. If so, it records that the segment is no longer part of the
// log.
func (l *Log) keepShared(s *segment) bool {
	f, shared := l.shared.get(s.seq)
	if shared && f.inLog {
		l.shared.put(s.seq, sharedFile{})
		if mutant.ReuseShared.On() {
			l.pool.addReleased(sharedName(s.seq, false), contents{})
		}
	}
	return shared
}

// takeFile returns the file of a released segment to exactly one caller. It returns nil if the segment still has
// readers or another caller has taken the file.
func (l *Log) takeFile(s *segment) vfs.File {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !s.freed.Load() || s.readers.Load() > 0 {
		return nil
	}
	f := s.file
	s.file = nil
	return f
}
