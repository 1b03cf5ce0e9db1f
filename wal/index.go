package wal

import (
	"fmt"
	"sort"
)

// entryPos is the location of an entry in its segment. It takes 8 bytes per entry.
type entryPos struct {
	at   uint32 // byte position in the segment, divided by alignBytes
	size uint32 // bytes of payload
}

func (e entryPos) pos() int64   { return int64(e.at) * alignBytes }
func (e entryPos) bytes() int64 { return recordBytes(int(e.size)) }

// run is a contiguous range of a stream's entries that share one segment and one term.
type run struct {
	first uint64
	term  uint64
	seg   *segment
	ents  []entryPos
}

func (r *run) last() uint64 { return r.first + uint64(len(r.ents)) - 1 }

// stream is the in-memory state and index of one stream.
type stream struct {
	id uint64

	// Guarded by Log.mu. Only the flusher writes these fields, so it may read them without the lock. Except during
	// replay, the runs cover the entries [first, last] without gaps.
	live        bool // false if the stream was removed, or its first record is still pending
	first       uint64
	last        uint64
	prevTerm    uint64 // term of entry first-1
	state       State
	stateSeg    uint64 // segment with the latest hard state record; 0 if there is none
	truncateSeg uint64 // segment of the latest KindTruncateBefore record that took effect, 0 for none
	runs        []run

	// Owned by the flusher: the values that first, last and !live will have once all records that were accepted for
	// writing are applied.
	nextFirst   uint64
	nextLast    uint64
	nextRemoved bool
	// Owned by the flusher: the number of the newest segment that lists this stream in segment.streams.
	listed uint64
}

func newStream(id uint64) *stream { return &stream{id: id, first: 1, nextFirst: 1} }

// change holds the fields of a written record that stream.apply needs.
type change struct {
	kind  Kind
	index uint64
	term  uint64
	vote  uint64
	at    entryPos
}

// apply updates the stream with a written record. The caller holds Log.mu or is replaying the log. A replay may start
// in the middle of a stream, because the segments with the first entries may be gone, and the rewritten copies of those
// entries come later in the log. Gaps are therefore allowed until checkContiguous runs.
func (st *stream) apply(c *change, seg *segment) {
	switch c.kind {
	case KindEntry:
		st.live = true
		if c.index <= st.last {
			st.cutAfter(c.index - 1)
		}
		st.push(c, seg)
		st.last = c.index
	case kindMoved:
		st.live = true
		st.move(c, seg)
	case KindState:
		st.live = true
		st.state = State{Term: c.term, Vote: c.vote, Commit: c.index}
		st.stateSeg = seg.seq
	case KindTruncateAfter:
		st.live = true
		if c.index < st.last {
			st.cutAfter(c.index)
		}
	case KindTruncateBefore:
		st.live = true
		st.cutBefore(c, seg)
	case KindRemove:
		st.remove()
	default:
		panic(fmt.Sprintf("BUG: wal: cannot apply record of kind %d", c.kind))
	}
}

// listIn adds the stream to seg.streams unless it is already listed there.
func (st *stream) listIn(seg *segment) {
	if st.listed != seg.seq {
		st.listed = seg.seq
		seg.streams = append(seg.streams, st.id)
	}
}

func (st *stream) push(c *change, seg *segment) {
	seg.live++
	seg.bytes += c.at.bytes()
	if n := len(st.runs); n > 0 {
		r := &st.runs[n-1]
		if r.seg == seg && r.term == c.term && r.last()+1 == c.index {
			r.ents = append(r.ents, c.at)
			return
		}
	}
	st.runs = append(st.runs, run{first: c.index, term: c.term, seg: seg, ents: []entryPos{c.at}})
}

// find returns the position in st.runs of the run that contains the entry index. If there is no such run, ok is false
// and i is the position at which to insert one.
func (st *stream) find(index uint64) (i int, ok bool) {
	i = sort.Search(len(st.runs), func(i int) bool { return st.runs[i].last() >= index })
	return i, i < len(st.runs) && st.runs[i].first <= index
}

// drop subtracts the entries in ents from the segment's counts of live entries and live bytes.
func (r *run) drop(ents []entryPos) {
	r.seg.live -= int64(len(ents))
	for _, e := range ents {
		r.seg.bytes -= e.bytes()
	}
}

// cutAfter drops all entries whose index is greater than last.
func (st *stream) cutAfter(last uint64) {
	n := len(st.runs)
	for n > 0 && st.runs[n-1].first > last {
		n--
		st.runs[n].drop(st.runs[n].ents)
		st.runs[n] = run{}
	}
	st.runs = st.runs[:n]
	if n > 0 {
		if r := &st.runs[n-1]; r.last() > last {
			keep := last - r.first + 1
			r.drop(r.ents[keep:])
			r.ents = r.ents[:keep]
		}
	}
	st.last = last
}

// cutBefore drops all entries below c.index. If c.index equals st.first, the record is a copy of the current truncation
// boundary, and it only updates truncateSeg. A lower index is ignored.
func (st *stream) cutBefore(c *change, seg *segment) {
	if c.index < st.first {
		return
	}
	n := 0
	for n < len(st.runs) && st.runs[n].last() < c.index {
		st.runs[n].drop(st.runs[n].ents)
		n++
	}
	if n > 0 {
		left := copy(st.runs, st.runs[n:])
		clear(st.runs[left:])
		st.runs = st.runs[:left]
	}
	if len(st.runs) > 0 && st.runs[0].first < c.index {
		r := &st.runs[0]
		cut := c.index - r.first
		r.drop(r.ents[:cut])
		r.ents, r.first = r.ents[cut:], c.index
	}
	st.first = c.index
	st.prevTerm = c.term
	st.truncateSeg = seg.seq
	st.last = max(st.last, c.index-1)
}

func (st *stream) remove() {
	for i := range st.runs {
		st.runs[i].drop(st.runs[i].ents)
	}
	*st = stream{id: st.id, first: 1, listed: st.listed,
		nextFirst: st.nextFirst, nextLast: st.nextLast, nextRemoved: st.nextRemoved}
}

// move points the index at the copy of entry c.index in seg. Copies arrive in index order, so each copy after the first
// extends the run (range of entries) that holds the previous copy.
func (st *stream) move(c *change, seg *segment) {
	st.last = max(st.last, c.index)
	i, found := st.find(c.index)
	if found {
		st.removeEntry(i, c.index)
		i, _ = st.find(c.index)
	}
	seg.live++
	seg.bytes += c.at.bytes()
	if i > 0 {
		r := &st.runs[i-1]
		if r.seg == seg && r.term == c.term && r.last()+1 == c.index {
			r.ents = append(r.ents, c.at)
			return
		}
	}
	st.insert(i, run{first: c.index, term: c.term, seg: seg, ents: []entryPos{c.at}})
}

// removeEntry drops one entry from st.runs[i], splitting that run if the entry is in the middle.
func (st *stream) removeEntry(i int, index uint64) {
	r := &st.runs[i]
	k := index - r.first
	r.drop(r.ents[k : k+1])
	right := run{first: index + 1, term: r.term, seg: r.seg, ents: r.ents[k+1:]}
	switch {
	case k == 0 && len(right.ents) == 0:
		st.runs = append(st.runs[:i], st.runs[i+1:]...)
	case k == 0:
		*r = right
	default:
		// The full slice expression prevents a later append to the left part from overwriting the right part.
		r.ents = r.ents[:k:k]
		if len(right.ents) > 0 {
			st.insert(i+1, right)
		}
	}
}

func (st *stream) insert(i int, r run) {
	st.runs = append(st.runs, run{})
	copy(st.runs[i+1:], st.runs[i:])
	st.runs[i] = r
}

// checkContiguous checks, at the end of a replay, that no entry is missing.
func (st *stream) checkContiguous() error {
	next := st.first
	for i := range st.runs {
		if st.runs[i].first != next {
			return fmt.Errorf("stream %d: entries %d to %d are missing", st.id, next, st.runs[i].first-1)
		}
		next = st.runs[i].last() + 1
	}
	if next != st.last+1 {
		return fmt.Errorf("stream %d: entries %d to %d are missing", st.id, next, st.last)
	}
	return nil
}

// term returns the term of the entry with the given index. ok is false if the index is outside [st.first-1, st.last].
func (st *stream) term(index uint64) (term uint64, ok bool) {
	if index == st.first-1 {
		return st.prevTerm, true
	}
	i, found := st.find(index)
	if !found {
		return 0, false
	}
	return st.runs[i].term, true
}

func (st *stream) info() Info {
	in := Info{First: st.first, Last: st.last, LastTerm: st.prevTerm, PrevTerm: st.prevTerm, State: st.state}
	if n := len(st.runs); n > 0 {
		in.LastTerm = st.runs[n-1].term
	}
	return in
}

// admit checks that r can follow all records accepted so far, and updates the stream's next* fields to include r.
func (st *stream) admit(r *Record) error {
	if st.nextRemoved && r.Kind != KindRemove {
		st.nextFirst = 1
		st.nextLast = 0
		st.nextRemoved = false
	}
	switch r.Kind {
	case KindEntry:
		if r.Index < st.nextFirst || r.Index > st.nextLast+1 {
			return fmt.Errorf("cannot append entry %d to stream %d, which holds entries %d to %d: %w",
				r.Index, r.Stream, st.nextFirst, st.nextLast, ErrGap)
		}
		st.nextLast = r.Index
	case KindTruncateAfter:
		if r.Index+1 < st.nextFirst {
			return fmt.Errorf("cannot truncate stream %d after entry %d: the stream holds entries %d to %d: %w",
				r.Stream, r.Index, st.nextFirst, st.nextLast, ErrGap)
		}
		st.nextLast = min(st.nextLast, r.Index)
	case KindTruncateBefore:
		st.nextFirst = max(st.nextFirst, r.Index)
		st.nextLast = max(st.nextLast, r.Index-1)
	case KindRemove:
		st.nextRemoved = true
	}
	return nil
}
