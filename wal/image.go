package wal

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"dyno/wal/vfs"
)

// imagePieceBytes is how much of a segment an Image reads at a time: enough for
// the disk's full rate, and short enough that a flush which comes meanwhile does
// not wait long behind it.
const imagePieceBytes = 1 << 20

// Image is a sealed segment in memory, for a caller that empties it stream by stream:
// the records of all streams lie mixed there, so what one stream needs is nearly all that the
// next one needs. Each piece of the segment is read at most once, past the page cache, when an
// entry in it is first asked for; what no entry lies in is not read. The zero Image is not
// usable; see NewImage. Several goroutines may Read at a time, but not beside Load, Turn or Free.
//
// An Image holds no segment back. Reads hold the segments of the entries they
// were asked for, as Log.Read does; and bytes that were read stay right
// afterwards, because a sealed segment does not change, and a file that is used
// again is another segment.
type Image struct {
	log  *Log
	seg  *segment // nil: nothing is loaded
	size int64    // of seg, in whole pages
	got  []imagePiece

	mu  sync.Mutex // guards the allocation of buf
	buf []byte     // aligned; position in seg = index
}

// imagePiece is the state of imagePieceBytes of an Image.
type imagePiece struct {
	reading sync.Mutex // makes readers of this piece wait for the reader that reads it from the disk
	read    bool       // guarded by reading
}

// NewImage makes an empty image: until Load its Read is Log.Read. It takes no
// memory until the first entry is read.
func (l *Log) NewImage() *Image { return &Image{log: l} }

// Load turns the image to the oldest sealed segment; ErrNotOldest for any other
// one, and then the image is empty. For the same segment again it keeps what was
// read. It reads nothing yet. All Data that Read gave before ceases to be valid.
func (m *Image) Load(seq uint64) error {
	m.log.mu.RLock()
	oldest := len(m.log.segs) > 0 && m.log.segs[0].seq == seq
	m.log.mu.RUnlock()
	if !oldest || !m.Turn(seq) {
		m.seg = nil
		return fmt.Errorf("wal: load segment %d: %w", seq, ErrNotOldest)
	}
	return nil
}

// Turn is like Load, for any sealed segment. If there is no such segment, it returns false and the image is empty.
func (m *Image) Turn(seq uint64) bool {
	s := m.log.sealed(seq)
	if s != nil && s != m.seg {
		m.got = make([]imagePiece, (s.size+imagePieceBytes-1)/imagePieceBytes)
		m.size = pageCeil(s.size) // a segment that was cut, as by a torn tail, may end anywhere
	}
	m.seg = s
	return s != nil
}

// Free gives the memory back and leaves the image empty. All Data that Read gave
// before ceases to be valid.
func (m *Image) Free() { m.seg, m.buf, m.got = nil, nil, nil }

// Read is Log.Read, with the same checks and errors, but for the memory: Data of
// entries in the loaded segment points into the image and is valid, to be read
// only, until the next Load or Free. It blocks on the disk, holding no lock.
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
		n := together(rest)
		part, err := m.readSegment(id, rest[:n])
		if err != nil {
			return nil, err
		}
		out, rest = append(out, part...), rest[n:]
	}
	return out, nil
}

// readSegment reads records that lie in one segment. A record that is damaged in the image may
// still be whole in the page cache.
func (m *Image) readSegment(id uint64, locs []loc) ([]Record, error) {
	if locs[0].seg != m.seg {
		return m.log.readAll(id, locs)
	}
	out, err := m.take(id, locs)
	if err == nil {
		return out, nil
	}
	if out, cacheErr := m.log.readAll(id, locs); cacheErr == nil {
		return out, nil
	}
	return nil, err
}

// together says how many of locs, from the first on, lie in one segment.
func together(locs []loc) int {
	n := 1
	for n < len(locs) && locs[n].seg == locs[0].seg {
		n++
	}
	return n
}

// take takes records out of the image.
func (m *Image) take(id uint64, locs []loc) ([]Record, error) {
	buf := m.memory()
	out := make([]Record, len(locs))
	for i := range locs {
		w := &locs[i]
		for k := w.at.pos() / imagePieceBytes; k*imagePieceBytes < w.at.pos()+w.at.bytes(); k++ {
			if err := m.need(buf, k); err != nil {
				return nil, fmt.Errorf("wal: read stream %d: %w", id, err)
			}
		}
		var err error
		if out[i], err = check(id, w, buf, 0); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// memory returns the image's buffer, and allocates it if it is too small for the segment.
func (m *Image) memory() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	if int64(len(m.buf)) < m.size {
		m.buf = vfs.Aligned(int(m.size))
	}
	return m.buf
}

// need reads piece k into buf unless it is there already.
func (m *Image) need(buf []byte, k int64) error {
	piece := &m.got[k]
	piece.reading.Lock()
	defer piece.reading.Unlock()
	if piece.read {
		return nil
	}
	at := k * imagePieceBytes
	c, err := m.seg.file.ReadDirect(buf[at:min(at+imagePieceBytes, m.size)], at)
	switch {
	case err == nil, errors.Is(err, io.EOF) && at+int64(c) >= m.seg.size:
		piece.read = true
		return nil
	case errors.Is(err, io.EOF):
		return &DamageError{File: m.seg.name, Pos: at + int64(c), Reason: "the file ends before the segment does"}
	}
	return badSector(m.seg.name, at, err)
}
