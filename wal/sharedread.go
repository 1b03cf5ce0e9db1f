package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// Piece holds the data that ReadShared has read for one Extent.
type Piece struct {
	Data []byte
	// File and Pos are the current location of Data on disk. To repair corrupt data, overwrite it at this location.
	File string
	Pos  int64
}

// ReadShared reads extents of a shared segment into fresh memory. Any goroutine may call it.
//
// The log does not verify the bytes, and does not prevent the segment from being trimmed or discarded concurrently. The
// caller must verify the data, and must check after the read that it still references the extents. If the segment is
// missing or too short, ReadShared returns a *DamageError.
func (l *Log) ReadShared(seq uint64, extents []Extent) ([]Piece, error) {
	return l.View(iosched.Repair, 0).ReadShared(seq, extents)
}

// ReadShared implements Log.ReadShared for a class.
func (v View) ReadShared(seq uint64, extents []Extent) ([]Piece, error) {
	return v.readShared(seq, extents, nil, nil, nil)
}

// ReadSharedInto is like ReadShared, but reads through the page cache, into memory from alloc. It passes each extent to
// the last argument while the bytes are in the processor's cache. It also starts to load the extents in ahead, which
// the caller expects to need next. Either list may be empty. The result says nothing about the state of the disk, so
// after an error or wrong data the caller should use ReadShared.
func (l *Log) ReadSharedInto(
	seq uint64, extents, ahead []Extent, alloc func(bytes int) []byte, each func([]byte) error,
) error {
	return l.View(iosched.Consumer, 0).ReadSharedInto(seq, extents, ahead, alloc, each)
}

// ReadSharedInto implements Log.ReadSharedInto for a class.
func (v View) ReadSharedInto(
	seq uint64, extents, ahead []Extent, alloc func(bytes int) []byte, each func([]byte) error,
) error {
	_, err := v.readShared(seq, extents, ahead, alloc, each)
	return err
}

// readShared implements ReadSharedInto or, without its last three arguments, ReadShared.
func (v View) readShared(
	seq uint64, extents, ahead []Extent, alloc func(int) []byte, each func([]byte) error,
) (_ []Piece, err error) {
	r, err := v.openSharedFile(seq)
	if err != nil {
		return nil, err
	}
	defer func() { err = cmp.Or(err, r.close()) }()
	direct := each == nil && len(ahead) == 0
	if extents, ahead, err = r.locate(extents, ahead); err != nil {
		return nil, err
	}
	if direct {
		return r.readDirect(extents)
	}
	file := fileID{seq, r.isPacked}
	v.prefetchExtents(r.file, file, extents, thisRead)
	v.prefetchExtents(r.file, file, ahead, nextRead)
	return nil, readCached(r.file, extents, alloc, func(_ Extent, data []byte) error { return each(data) })
}

// sharedReader reads from the open file of a shared segment, whether or not the file is packed.
type sharedReader struct {
	View
	seq      uint64
	name     string
	file     vfs.File
	isPacked bool
	packed   *packedFile // nil unless the segment is packed and its table was read
}

// locate translates the extents of a read and of its read-ahead, and reads as little of the table as possible.
func (r *sharedReader) locate(extents, ahead []Extent) (_, _ []Extent, err error) {
	if !r.isPacked {
		return extents, ahead, nil
	}
	if extents, ahead, ok := r.translateOwn(extents, ahead); ok {
		return extents, ahead, nil
	}
	if err := r.readTable(); err != nil {
		return nil, nil, err
	}
	if extents, err = r.translate(extents); err != nil {
		return nil, nil, err
	}
	ahead, _ = r.translate(ahead) // a later read reports the error
	return extents, ahead, nil
}

// openShared is like openSharedFile, but also reads the table of a packed file.
func (v View) openShared(seq uint64) (*sharedReader, error) {
	r, err := v.openSharedFile(seq)
	if err != nil {
		return nil, err
	}
	if err := r.readTable(); err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

func (r *sharedReader) readTable() (err error) {
	if r.isPacked {
		r.packed, err = openPacked(r, newSegKey(r.log.id, r.seq))
	}
	return err
}

// openSharedFile opens the segment's .shared file or, if that file is missing, its .packed file. Pack creates the
// .packed file before it removes the .shared file, so a segment that is being packed is always found.
func (v View) openSharedFile(seq uint64) (*sharedReader, error) {
	l := v.log
	l.shared.addReader(seq, 1)
	r, err := &sharedReader{View: v, seq: seq}, fs.ErrNotExist
	packed := true
	for tries := 0; tries < 2 && errors.Is(err, fs.ErrNotExist); tries++ {
		packed = !packed
		r.name = l.sharedPath(seq, packed)
		r.file, err = l.opts.FS.Open(r.name)
	}
	if err != nil {
		l.shared.addReader(seq, -1)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, &DamageError{File: l.sharedPath(seq, false), Reason: "the shared segment is missing"}
		}
		return nil, fmt.Errorf("wal: cannot open shared segment %d: %w", seq, err)
	}
	r.file, r.isPacked = v.file(r.file), packed && !mutant.PackMoves.On()
	return r, nil
}

func (r *sharedReader) close() error {
	defer r.log.shared.addReader(r.seq, -1)
	return r.file.Close()
}

// translate converts extents from their original positions to their positions in the file, which differ after Pack.
func (r *sharedReader) translate(extents []Extent) ([]Extent, error) {
	if r.packed == nil {
		return extents, nil
	}
	return r.packed.translate(r.owner, extents)
}

// readDirect reads extents at their positions in the file. It combines nearby extents into one request and submits all
// requests together. It bypasses the page cache.
func (r *sharedReader) readDirect(extents []Extent) ([]Piece, error) {
	var reads []vfs.DirectRead
	for rest := extents; len(rest) > 0; {
		n := countNearbyExtents(rest)
		from, to := pageFloor(rest[0].Pos), pageCeil(rest[n-1].end())
		reads = append(reads, vfs.DirectRead{P: vfs.Aligned(int(to - from)), Off: from})
		rest = rest[n:]
	}
	if err := vfs.ReadBatch(r.file, reads); err != nil {
		return nil, fmt.Errorf("wal: cannot read %s: %w", r.name, err)
	}
	out := make([]Piece, 0, len(extents))
	for _, read := range reads {
		rest := extents[len(out):]
		for _, e := range rest[:countNearbyExtents(rest)] {
			from, to := e.Pos-read.Off, e.end()-read.Off
			if to > int64(read.N) {
				return nil, r.shortRead(read.Off+int64(read.N), read.Err)
			}
			out = append(out, Piece{Data: read.P[from:to:to], File: r.name, Pos: e.Pos})
		}
	}
	return out, nil
}

// countNearbyExtents returns how many extents at the start of the list are close enough for a single disk read.
func countNearbyExtents(extents []Extent) int { return countWithin(extents, gapBytesMax, spanBytesMax) }

// countWithin returns how many extents at the start of the list have at most the given gaps and the given total span.
func countWithin(extents []Extent, gapMax, spanMax int64) int {
	for i := 1; i < len(extents); i++ {
		gap := extents[i].Pos - extents[i-1].end()
		if gap < 0 || gap > gapMax || extents[i].end()-extents[0].Pos > spanMax {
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

// shortRead returns the error for a read that stopped early at pos with err.
func (r *sharedReader) shortRead(pos int64, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return &DamageError{File: r.name, Pos: pos, Reason: "the shared segment is too short"}
	}
	return fmt.Errorf("wal: cannot read %s: %w", r.name, badSector(r.name, pos, err))
}

func pageFloor(n int64) int64 { return n / pageBytes * pageBytes }
func pageCeil(n int64) int64  { return pageFloor(n + pageBytes - 1) }
