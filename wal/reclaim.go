package wal

import (
	"errors"
	"fmt"
	"path"
	"sort"

	"dyno/wal/vfs"
)

// moveBytesMax bounds how much Rewrite holds in memory at a time.
const moveBytesMax = 1 << 20

// Oldest tells what the oldest sealed segment still holds; its Runs are empty when Release can
// have it as it is. It is false when there is only the segment that is written to.
func (l *Log) Oldest() (SegmentInfo, bool) { return l.Next(0) }

// Next is like Oldest, for the first sealed segment whose number is above seq.
func (l *Log) Next(seq uint64) (SegmentInfo, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	at := sort.Search(len(l.segs), func(i int) bool { return l.segs[i].seq > seq })
	if at >= len(l.segs)-1 {
		return SegmentInfo{}, false
	}
	s := l.segs[at]
	in := SegmentInfo{Seq: s.seq, Bytes: s.size}
	seen := make(map[uint64]bool, len(s.streams)) // a stream that was removed and made again is listed twice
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

// submitOwn runs op on the flusher, in its place among the submissions, and
// waits until all it wrote is durable.
func (l *Log) submitOwn(op func(*flusher) error) error {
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

// Rewrite copies the entries [first, last] of a stream to the end of the log, durably, so
// that their old segment can be released. Entries keep index, term and type;
// the stream reads the same before, after and meanwhile. Entries that are cut
// or overwritten meanwhile, or are not there, are passed over. It blocks.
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
			return fmt.Errorf("wal: rewrite stream %d: %w", id, err)
		}
		lo = locs[len(locs)-1].index + 1
	}
	return nil
}

// move writes copies of the entries at locs.
func (l *Log) move(id uint64, locs []loc) error {
	recs, err := l.readAll(id, locs)
	if err != nil {
		return err
	}
	return l.submitOwn(func(w *flusher) error {
		for i := range recs {
			// Cut or overwritten since it was read? Then a copy would bring it back. Nothing
			// can change between this check and the copy: only the flusher changes a stream,
			// and all that was encoded before is visible.
			if !l.streams[id].liesAt(&locs[i]) {
				continue
			}
			r := &recs[i]
			h := header{dataSum: sum(r.Data), summed: true, kind: kindMoved, typ: r.Type, stream: id, index: r.Index, term: r.Term}
			if err := w.encode(&h, r.Data, 0, true); err != nil {
				return err
			}
			l.counters.moved.Add(1)
		}
		w.sync = true
		return nil
	})
}

func (st *stream) liesAt(w *loc) bool {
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

// Release gives up the oldest sealed segment: ErrNotOldest for any other one, ErrLive while the
// index points into it. Hard states and boundaries whose latest record lies there are first
// written again. It blocks until the log says durably that the segment does not count; its file
// is then reused, unless it is shared. At most one Release or Rewrite works at a time.
func (l *Log) Release(seq uint64) error {
	_, err := l.release(seq, seq)
	return err
}

// ReleaseThrough releases all segments up to and including seq, with as many syncs as one Release. It stops with
// ErrLive at the first segment that the index points into. It returns the number of segments that it released.
func (l *Log) ReleaseThrough(seq uint64) (int, error) { return l.release(0, seq) }

// release releases the segments [first, last], which must begin with the oldest segment.
func (l *Log) release(first, last uint64) (int, error) {
	l.reclaim.Lock()
	defer l.reclaim.Unlock()
	var free []*segment
	var refused error
	// Two steps, each durable: were the statement that the segment does not
	// count in one frame with the copies, a torn frame could keep the first and
	// lose the second.
	err := l.submitOwn(func(w *flusher) error {
		free, refused = w.releasable(first, last)
		for _, s := range free {
			if err := w.saveStates(s); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && len(free) > 0 {
		err = l.submitOwn(func(w *flusher) error { return w.release(free) })
	}
	if err != nil {
		return 0, fmt.Errorf("wal: release segment %d: %w", last, err)
	}
	for _, s := range free {
		l.reuse(s)
	}
	if refused != nil {
		return len(free), fmt.Errorf("wal: release segment %d: %w", last, refused)
	}
	return len(free), nil
}

// releasable returns the oldest segments in [first, last] that have no live entries, and the reason if these are not
// all. A sealed segment gets no new entries, so the answer stays true.
func (w *flusher) releasable(first, last uint64) (free []*segment, err error) {
	segs := w.l.segs
	if len(segs) < 2 || segs[0].seq < first || segs[0].seq > last || last >= segs[len(segs)-1].seq {
		return nil, ErrNotOldest
	}
	for _, s := range segs {
		if s.seq > last {
			break
		}
		if s.live > 0 {
			return free, fmt.Errorf("%d entries in segment %d: %w", s.live, s.seq, ErrLive)
		}
		free = append(free, s)
	}
	return free, nil
}

// saveStates copies what s alone holds of its streams besides entries.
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
		// A stream without entries, state and boundary exists only by records that were cut; a
		// boundary keeps it in the log.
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

// release writes a frame that says that the oldest segments, free, do not count, and syncs it.
func (w *flusher) release(free []*segment) error {
	if err := w.open(0, true); err != nil {
		return err
	}
	l := w.l
	w.oldest = l.segs[len(free)].seq
	w.sync = true
	w.flush()
	if err := l.Err(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segs = append(l.segs[:0:0], l.segs[len(free):]...)
	for _, s := range free {
		s.freed.Store(true)
	}
	return nil
}

// reuse gives a released segment's file to the pool once it has no reader. The file of a shared segment is only closed.
func (l *Log) reuse(s *segment) {
	f := l.takeFile(s)
	if f == nil {
		return
	}
	f.Close() // not under l.mu; all that was written to it is synced
	if !l.keepShared(s) {
		l.pool.addReleased(path.Base(s.name))
	}
}

// keepShared says whether a segment that has left the log is shared, and notes that it has left.
func (l *Log) keepShared(s *segment) bool {
	f, shared := l.shared.get(s.seq)
	if shared && f.inLog {
		l.shared.put(s.seq, sharedFile{})
		if l.opts.mut.has(mutReuseShared) {
			l.pool.addReleased(sharedName(s.seq, false))
		}
	}
	return shared
}

// takeFile gives the file of a released segment to one caller; nil while it is
// read, and to all others.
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
