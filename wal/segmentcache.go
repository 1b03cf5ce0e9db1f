package wal

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"dyno/internal/iosched"
	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

// imagePieceBytes is how many bytes an Image reads from disk at a time. It is large enough to reach the disk's full
// throughput, and small enough not to delay a concurrent log write for long.
const imagePieceBytes = 1 << 20

// Image caches a sealed segment in memory, for a caller that copies the segment's entries out one stream at a time. The
// records of all streams are interleaved, so without a cache nearly the same pages would be read for each stream. The
// segment is read in pieces, with direct I/O. Each piece is read only once, when one of its entries is first requested.
// Create an Image with NewImage. Calls of Read may run concurrently with each other, but not with Load, Turn or Free.
//
// An Image does not keep its segment from being reused. Like Log.Read, Image.Read protects the segments of the
// requested entries only while it runs. Cached bytes stay valid afterwards, because a sealed segment never changes and
// a reused file counts as a different segment.
type Image struct {
	log    *Log
	seg    *segment // nil if no segment is loaded
	size   int64    // size of seg, rounded up to whole pages
	pieces []imagePiece

	mu  sync.Mutex // guards the allocation of buf
	buf []byte     // aligned; indexed by position in seg
}

// imagePiece tracks whether one chunk of imagePieceBytes has been read from the segment into an Image.
type imagePiece struct {
	reading sleep.Mutex // held while the piece is read from disk, so that other readers wait
	read    bool        // the piece has been loaded; guarded by the reading mutex
}

// NewImage returns an empty image. Until Load is called, Image.Read behaves like Log.Read. The image allocates its
// buffer when the first entry is read.
func (l *Log) NewImage() *Image { return &Image{log: l} }

func (m *Image) view() View { return m.log.View(iosched.Checkpoint, 0) }

// Load selects segment seq as the segment to cache. It must be the oldest sealed segment; otherwise Load returns
// ErrNotOldest and leaves the image empty. Loading the same segment again keeps the cached data. Load does no I/O. It
// invalidates all Data that Read returned earlier.
func (m *Image) Load(seq uint64) error {
	m.log.mu.RLock()
	oldest := len(m.log.segs) > 0 && m.log.segs[0].seq == seq
	m.log.mu.RUnlock()
	if !oldest || !m.Turn(seq) {
		m.seg = nil
		return fmt.Errorf("wal: cannot load segment %d: %w", seq, ErrNotOldest)
	}
	return nil
}

// Turn selects segment seq as the segment to cache. Unlike Load, it accepts any sealed segment. If there is no such
// segment, it returns false and leaves the image empty.
func (m *Image) Turn(seq uint64) bool {
	s := m.log.sealed(seq)
	if s != nil && s != m.seg {
		m.pieces = make([]imagePiece, (s.size+imagePieceBytes-1)/imagePieceBytes)
		for i := range m.pieces {
			m.pieces[i].reading = sleep.NewMutex()
		}
		m.size = pageCeil(s.size) // a truncated segment may end in the middle of a page
	}
	m.seg = s
	return s != nil
}

// Free releases the memory and leaves the image empty. It invalidates all Data that Read returned earlier.
func (m *Image) Free() {
	m.seg, m.pieces = nil, nil
	m.setBuffer(nil)
}

func (m *Image) setBuffer(buf []byte) {
	m.log.counters.imageBytes.Add(alignedBytes(buf) - alignedBytes(m.buf))
	m.buf = buf
}

// Read is like Log.Read, with the same checks and errors, except that the Data of entries in the loaded segment points
// into the image. That Data must not be modified and is valid until the next Load or Free. Read blocks on I/O without
// holding the log's lock.
func (m *Image) Read(id, lo, hi uint64, maxBytes int64) ([]Record, error) {
	if lo >= hi {
		return nil, nil
	}
	locs, err := m.log.locate(id, lo, hi, maxBytes)
	if err != nil {
		return nil, err
	}
	defer m.log.unpin(locs)
	out := make([]Record, 0, len(locs))
	for rest := locs; len(rest) > 0; {
		n := countSameSegment(rest)
		part, err := m.readSegment(id, rest[:n])
		if err != nil {
			return nil, err
		}
		out, rest = append(out, part...), rest[n:]
	}
	return out, nil
}

// readSegment reads records that are all in one segment. If a record is corrupt in the image, it falls back to the page
// cache, which may still have an intact copy.
func (m *Image) readSegment(id uint64, locs []loc) ([]Record, error) {
	if locs[0].seg != m.seg {
		return m.view().readAll(id, locs)
	}
	out, err := m.readRecords(id, locs)
	if err == nil {
		return out, nil
	}
	out, cacheErr := m.view().readAll(id, locs)
	if cacheErr == nil {
		return out, nil
	}
	onDisk, _ := errors.AsType[*DamageError](err)
	if cached, ok := errors.AsType[*DamageError](cacheErr); ok && onDisk != nil {
		onDisk.Stream, onDisk.Index = cached.Stream, cached.Index // the first entry of which no good copy is left
	}
	return nil, err
}

// countSameSegment returns how many consecutive locations at the start of locs are in the same segment.
func countSameSegment(locs []loc) int {
	n := 1
	for n < len(locs) && locs[n].seg == locs[0].seg {
		n++
	}
	return n
}

// readRecords returns records from the image, loading pieces as needed.
func (m *Image) readRecords(id uint64, locs []loc) ([]Record, error) {
	buf := m.buffer()
	out := make([]Record, len(locs))
	for i := range locs {
		w := &locs[i]
		if w.at.pos()+w.at.bytes() > m.size { // Open has salvaged a truncated file
			return nil, w.damage(id, "the file ends before the record")
		}
		for k := w.at.pos() / imagePieceBytes; k*imagePieceBytes < w.at.pos()+w.at.bytes(); k++ {
			if err := m.loadPiece(buf, k); err != nil {
				return nil, fmt.Errorf("wal: cannot read stream %d: %w", id, err)
			}
		}
		var err error
		if out[i], err = decodeRecord(id, w, buf, 0); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// buffer returns the image's buffer, reallocating it if it is too small for the segment.
func (m *Image) buffer() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	if int64(len(m.buf)) < m.size {
		m.setBuffer(vfs.Aligned(int(m.size)))
	}
	return m.buf
}

// loadPiece reads the k-th chunk of the segment into buf, unless the chunk has already been read.
func (m *Image) loadPiece(buf []byte, k int64) error {
	piece := &m.pieces[k]
	piece.reading.Lock()
	defer piece.reading.Unlock()
	if piece.read {
		return nil
	}
	at := k * imagePieceBytes
	c, err := m.view().file(m.seg.file).ReadDirect(buf[at:min(at+imagePieceBytes, m.size)], at)
	switch {
	case err == nil, errors.Is(err, io.EOF) && at+int64(c) >= m.seg.size:
		piece.read = true
		return nil
	case errors.Is(err, io.EOF):
		return &DamageError{File: m.seg.name, Pos: at + int64(c), Reason: "the file ends before the end of the segment"}
	}
	return badSector(m.seg.name, at, err)
}
