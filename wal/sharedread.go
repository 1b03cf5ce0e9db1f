package wal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sort"

	"dyno/wal/vfs"
)

// Piece is an Extent that was read.
type Piece struct {
	Data []byte
	// File and Pos say where Data lies on the disk today. A damaged piece can be replaced there.
	File string
	Pos  int64
}

// ReadShared reads extents of a shared segment into fresh memory. Any goroutine may call it.
//
// The log does not check the bytes, and does not keep the segment from being trimmed or discarded meanwhile. The caller
// must check what it gets, and must check afterwards that it has not given up the extents. A segment that is missing or
// too short is a *DamageError.
func (l *Log) ReadShared(seq uint64, extents []Extent) ([]Piece, error) {
	r, err := l.openShared(seq)
	if err != nil {
		return nil, err
	}
	defer r.file.Close()
	return r.read(extents)
}

// sharedReader is an open shared segment.
type sharedReader struct {
	name  string
	file  vfs.File
	table *packTable // nil unless the segment is packed
}

// openShared tries the names in the order in which a segment has them. Pack creates the second name before it removes
// the first name, so a segment that is being packed is always found.
func (l *Log) openShared(seq uint64) (*sharedReader, error) {
	for _, packed := range []bool{false, true} {
		r := &sharedReader{name: l.sharedPath(seq, packed)}
		var err error
		if r.file, err = l.opts.FS.Open(r.name); errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("wal: open shared segment %d: %w", seq, err)
		}
		if packed && !l.opts.mut.has(mutPackMoves) {
			if r.table, err = readPackTable(r, newSegKey(l.id, seq, 0)); err != nil {
				return nil, errors.Join(err, r.file.Close())
			}
		}
		return r, nil
	}
	return nil, &DamageError{File: l.sharedPath(seq, false), Reason: "the shared segment is missing"}
}

// translate converts extents of the segment as it was written into extents of the file.
func (r *sharedReader) translate(extents []Extent) ([]Extent, error) {
	if r.table == nil {
		return extents, nil
	}
	t := r.table
	out := make([]Extent, len(extents))
	for i, e := range extents {
		k := sort.Search(len(t.extents), func(k int) bool { return t.extents[k].Pos >= e.Pos })
		if k == len(t.extents) || t.extents[k] != e {
			return nil, &DamageError{File: r.name, Reason: fmt.Sprintf("bytes %d to %d were not packed", e.Pos, e.end())}
		}
		out[i] = Extent{t.at[k], e.Bytes}
	}
	return out, nil
}

// read reads neighbouring extents with one call, and hands all calls to the disk together. It bypasses the page cache:
// around a batch lie other streams' batches, so the kernel's read-ahead would be wasted.
func (r *sharedReader) read(extents []Extent) ([]Piece, error) {
	extents, err := r.translate(extents)
	if err != nil {
		return nil, err
	}
	var reads []vfs.DirectRead
	for rest := extents; len(rest) > 0; {
		n := neighbours(rest)
		from, to := pageFloor(rest[0].Pos), pageCeil(rest[n-1].end())
		reads, rest = append(reads, vfs.DirectRead{P: vfs.Aligned(int(to - from)), Off: from}), rest[n:]
	}
	if err := vfs.ReadBatch(r.file, reads); err != nil {
		return nil, fmt.Errorf("wal: read %s: %w", r.name, err)
	}
	out := make([]Piece, 0, len(extents))
	for _, read := range reads {
		rest := extents[len(out):]
		for _, e := range rest[:neighbours(rest)] {
			from, to := e.Pos-read.Off, e.end()-read.Off
			if to > int64(read.N) {
				return nil, r.shortRead(read.Off+int64(read.N), read.Err)
			}
			out = append(out, Piece{Data: read.P[from:to:to], File: r.name, Pos: e.Pos})
		}
	}
	return out, nil
}

// neighbours says how many extents, from the first on, are read with one call.
func neighbours(extents []Extent) int {
	for i := 1; i < len(extents); i++ {
		gap := extents[i].Pos - extents[i-1].end()
		if gap < 0 || gap > gapBytesMax || extents[i].end()-extents[0].Pos > spanBytesMax {
			return i
		}
	}
	return len(extents)
}

// readRange reads exactly n bytes at pos, through the page cache.
func (r *sharedReader) readRange(pos, n int64) ([]byte, error) {
	buf := make([]byte, n)
	if got, err := r.file.ReadAt(buf, pos); got < len(buf) {
		return nil, r.shortRead(pos+int64(got), err)
	}
	return buf, nil
}

// shortRead is the error of a read that ended early, at pos, with err.
func (r *sharedReader) shortRead(pos int64, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return &DamageError{File: r.name, Pos: pos, Reason: "the shared segment is too short"}
	}
	return fmt.Errorf("wal: read %s: %w", r.name, badSector(r.name, pos, err))
}

func pageFloor(n int64) int64 { return n / pageBytes * pageBytes }
func pageCeil(n int64) int64  { return pageFloor(n + pageBytes - 1) }
