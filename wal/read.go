package wal

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"dyno/internal/iosched"
)

const (
	// gapBytesMax is the largest distance between two requested records that one disk read may span. Records that are
	// further apart are read separately.
	gapBytesMax = 16 << 10
	// spanBytesMax is the maximum size of a disk read that covers several records.
	spanBytesMax = 1 << 20
)

// loc is the location of one entry.
type loc struct {
	seg   *segment
	index uint64
	term  uint64
	at    entryPos
}

// Read returns the entries [lo, hi) of a stream. It returns at most maxBytes of Data, but always at least one entry. hi
// may be beyond the last entry. The caller owns the returned memory. Read verifies the checksums of every record and
// returns a *DamageError (ErrCorrupt) on a mismatch. It returns ErrCompacted if lo is below the first entry, and
// ErrUnavailable if lo is beyond the last entry or the stream is unknown. It blocks on I/O without holding a lock, and
// does not wait for the scheduler.
func (l *Log) Read(id, lo, hi uint64, maxBytes int64) ([]Record, error) {
	return l.View(iosched.Commit, 0).Read(id, lo, hi, maxBytes)
}

// Read implements Log.Read for a class.
func (v View) Read(id, lo, hi uint64, maxBytes int64) ([]Record, error) {
	return v.read(id, lo, hi, maxBytes, nil)
}

// ReadInto is like Read, for a caller that reads a stream sequentially. It takes the memory for the entries' Data from
// the callback, and starts to load the following entries into the page cache.
func (l *Log) ReadInto(id, lo, hi uint64, maxBytes int64, alloc func(bytes int) []byte) ([]Record, error) {
	return l.View(iosched.Consumer, 0).read(id, lo, hi, maxBytes, alloc)
}

// read implements Read and, if alloc is not nil, ReadInto.
func (v View) read(id, lo, hi uint64, maxBytes int64, alloc func(int) []byte) ([]Record, error) {
	if lo >= hi {
		return nil, nil
	}
	locs, err := v.log.locate(id, lo, hi, maxBytes)
	if err != nil {
		return nil, err
	}
	defer v.log.unpin(locs)
	var ahead []loc
	if alloc != nil {
		next := lo + uint64(len(locs))
		ahead, _ = v.log.locate(id, next, next+uint64(len(locs)), maxBytes) // the stream may end here
		defer v.log.unpin(ahead)
	}
	extents := make([]Extent, 0, len(locs))
	if v.class != iosched.Commit { // a commit must not wait for a whole chunk
		v.prefetch(extents, locs, thisRead)
		v.prefetch(extents, ahead, nextRead)
	}
	return v.readRecords(id, locs, extents, alloc)
}

// prefetch starts to load the records at locs. It uses the given slice as a buffer.
func (v View) prefetch(extents []Extent, locs []loc, by neededBy) {
	for ; len(locs) > 0; locs = locs[len(extents):] {
		extents = extentsInSegment(extents[:0], locs)
		v.prefetchExtents(locs[0].seg.file, fileID{seq: locs[0].seg.seq}, extents, by)
	}
}

// extentsInSegment appends the extents of the records at the start of locs that are in the same segment.
func extentsInSegment(extents []Extent, locs []loc) []Extent {
	for i := 0; i < len(locs) && locs[i].seg == locs[0].seg; i++ {
		extents = append(extents, Extent{locs[i].at.pos(), headerBytes + int64(locs[i].at.size)})
	}
	return extents
}

// locate finds entries and pins their segments. A pinned segment is not reused until the caller calls l.unpin.
func (l *Log) locate(id, lo, hi uint64, maxBytes int64) ([]loc, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	st := l.streams[id]
	if st == nil || !st.live || lo > st.last {
		return nil, fmt.Errorf("cannot read entry %d of stream %d: %w", lo, id, ErrUnavailable)
	}
	if lo < st.first {
		return nil, fmt.Errorf("cannot read entry %d of stream %d: %w", lo, id, ErrCompacted)
	}
	if l.segs == nil {
		return nil, ErrClosed
	}
	hi = min(hi, st.last+1)
	locs := make([]loc, 0, min(hi-lo, uint64(max(0, maxBytes)/pageBytes))) // a guess
	var bytes int64
	i, _ := st.find(lo)
	for ; i < len(st.runs) && st.runs[i].first < hi; i++ {
		r := &st.runs[i]
		from, to := max(lo, r.first), min(hi, r.last()+1)
		for k, e := range r.ents[from-r.first : to-r.first] {
			bytes += int64(e.size)
			if len(locs) > 0 && bytes > maxBytes {
				return l.pin(locs), nil
			}
			locs = append(locs, loc{seg: r.seg, index: from + uint64(k), term: r.term, at: e})
		}
	}
	return l.pin(locs), nil
}

// pin increments the reader count of each segment in locs. Consecutive locations in one segment count as one reader.
// The caller holds l.mu.
func (l *Log) pin(locs []loc) []loc {
	for i := range locs {
		if i == 0 || locs[i].seg != locs[i-1].seg {
			locs[i].seg.readers.Add(1)
		}
	}
	return locs
}

func (l *Log) unpin(locs []loc) {
	for i := range locs {
		if i == 0 || locs[i].seg != locs[i-1].seg {
			if locs[i].seg.readers.Add(-1) == 0 && locs[i].seg.freed.Load() {
				l.reuse(locs[i].seg)
			}
		}
	}
}

// readAll reads the records at locs into fresh memory.
func (v View) readAll(id uint64, locs []loc) ([]Record, error) {
	return v.readRecords(id, locs, make([]Extent, 0, len(locs)), nil)
}

// readRecords reads and verifies the records at locs. It uses extents as a buffer. See readCached for alloc.
func (v View) readRecords(id uint64, locs []loc, extents []Extent, alloc func(int) []byte) ([]Record, error) {
	out, n := make([]Record, len(locs)), 0
	decode := func(e Extent, data []byte) (err error) {
		if out[n], err = decodeRecord(id, &locs[n], data, e.Pos); err == nil {
			n++
		}
		return err
	}
	for most := len(locs); n < len(locs); {
		first := n
		extents = extentsInSegment(extents[:0], locs[n:min(n+most, len(locs))])
		err := readCached(v.file(locs[n].seg.file), extents, alloc, decode)
		switch unreadable := errors.Is(err, io.EOF) || errors.Is(err, syscall.EIO); {
		case err == nil:
		case alloc != nil: // A consumer tries again, because a fault of one read is no damage.
			alloc = nil
		case unreadable && countNearbyExtents(extents[n-first:]) > 1: // Find out which record cannot be read.
			most = 1
		case unreadable:
			damage := locs[n].damage(id, "the record cannot be read: "+err.Error())
			damage.BadSector = errors.Is(err, syscall.EIO)
			return nil, fmt.Errorf("wal: cannot read stream %d: %w", id, damage)
		case errors.Is(err, ErrCorrupt):
			return nil, err
		default:
			return nil, fmt.Errorf("wal: cannot read stream %d: %w", id, err)
		}
	}
	return out, nil
}

// countNearby returns how many records at the start of locs are close enough together for a single disk read.
func countNearby(locs []loc) int {
	start := locs[0].at.pos()
	for i := 1; i < len(locs); i++ {
		prev, next := &locs[i-1], &locs[i]
		gap := next.at.pos() - (prev.at.pos() + prev.at.bytes())
		nearby := next.seg == prev.seg && gap >= 0 && gap <= gapBytesMax
		span := next.at.pos() + next.at.bytes() - start
		if !nearby || span > spanBytesMax {
			return i
		}
	}
	return len(locs)
}

// decodeRecord verifies and returns the record at location w. The argument start is the segment position of buf[0].
func decodeRecord(id uint64, w *loc, buf []byte, start int64) (Record, error) {
	pos := w.at.pos()
	b := buf[pos-start:]
	var h header
	if !h.get(b, w.seg.segKey, pos) {
		return Record{}, w.damage(id, "checksum of the header does not match")
	}
	if !h.describes(id, w) {
		return Record{}, w.damage(id, fmt.Sprintf("found stream %d index %d, expected stream %d index %d",
			h.stream, h.index, id, w.index))
	}
	end := headerBytes + int(h.size)
	data := b[headerBytes:end:end]
	if sum(data) != h.dataSum {
		return Record{}, w.damage(id, "checksum of the payload does not match")
	}
	return Record{Stream: id, Kind: KindEntry, Type: h.typ, Index: h.index, Term: h.term, Data: data}, nil
}

// describes reports whether h is the header of the entry at location w.
func (h *header) describes(id uint64, w *loc) bool {
	sameEntry := h.stream == id && h.index == w.index && h.term == w.term
	return sameEntry && h.size == w.at.size
}

// damage returns a *DamageError for the entry at location w.
func (w *loc) damage(id uint64, reason string) *DamageError {
	return &DamageError{File: w.seg.name, Pos: w.at.pos(), Reason: reason, Stream: id, Index: w.index}
}

// Term returns the term of an entry. It also works for the entry just before the stream's first entry. It returns
// ErrCompacted for a lower index, and ErrUnavailable for an index beyond the last entry. It does no I/O.
func (l *Log) Term(id, index uint64) (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	st := l.streams[id]
	if st == nil || !st.live || index > st.last {
		return 0, fmt.Errorf("cannot get the term of entry %d of stream %d: %w", index, id, ErrUnavailable)
	}
	t, ok := st.term(index)
	if !ok {
		return 0, fmt.Errorf("cannot get the term of entry %d of stream %d: %w", index, id, ErrCompacted)
	}
	return t, nil
}
