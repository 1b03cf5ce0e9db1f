package wal

import (
	"errors"
	"fmt"
	"io"

	"dyno/wal/vfs"
)

// scanChunkBytes is the number of bytes that a scan reads from a segment at a time.
const scanChunkBytes = 1 << 20

// window reads a file sequentially through one buffer, which grows to hold a whole record.
type window struct {
	f    io.ReaderAt
	disk *vfs.OnDisk // if set, files are read with direct I/O
	size int64
	buf  []byte // reused for the next file
	off  int64  // position of buf[0]
	have int    // number of valid bytes in buf

	scratch [headerBytes]byte // see header.getWith
}

func (w *window) reset(f vfs.File, size int64) {
	w.f = f
	w.size = size
	w.off = 0
	w.have = 0
	if w.disk != nil {
		w.disk.File, w.f = f, w.disk
	}
}

// at returns n bytes from position pos, or fewer bytes at the end of the file. Each call invalidates the result of the
// previous call. pos must not decrease between calls.
func (w *window) at(pos int64, n int) ([]byte, error) {
	if rest := w.size - pos; int64(n) > rest {
		n = int(max(0, rest))
	}
	if n == 0 {
		return nil, nil
	}
	skip := pos - w.off
	if skip+int64(n) <= int64(w.have) {
		return w.buf[skip : skip+int64(n)], nil
	}
	// Move the remaining bytes to the front of the buffer and read more after them.
	left := 0
	if skip < int64(w.have) {
		left = w.have - int(skip)
	}
	want := max(n, left+scanChunkBytes)
	if rest := w.size - pos; int64(want) > rest {
		want = int(max(0, rest))
	}
	if cap(w.buf) < want {
		b := make([]byte, want, max(want, int(min(2*scanChunkBytes, w.size))))
		copy(b, w.buf[w.have-left:w.have])
		w.buf = b
	} else {
		copy(w.buf[:cap(w.buf)], w.buf[w.have-left:w.have])
		w.buf = w.buf[:want]
	}
	w.off, w.have = pos, want
	if k, err := w.f.ReadAt(w.buf[left:want], pos+int64(left)); err != nil && !errors.Is(err, io.EOF) {
		w.have = left
		return nil, err
	} else if k < want-left {
		w.have = left + k // the file has shrunk
		n = min(n, w.have)
	}
	return w.buf[:n], nil
}

// scannedRecord is a valid record that was found while reading a segment sequentially.
type scannedRecord struct {
	stream uint64
	change
	typ     uint8
	damaged bool // the payload does not match its checksum; only a salvage keeps such a record
}

// scanned holds the valid records found in a segment, and says where and why they end.
type scanned struct {
	records []scannedRecord
	heads   []byte      // concatenated prefixes of all entries, if requested
	frames  []frameInfo // filled in only if the scan uses keepFrames
	end     int64       // position of the first invalid record
	why     string      // describes the invalid bytes at the end position
	last    flushHeader // header of the last frame
	lastPos int64
	torn    bool // the invalid bytes are from a torn write, and not from an earlier use of the file

	skippedTo int64 // the end of the last damaged range that a salvage has skipped

	// If spill is set, the scan calls it whenever it holds spillAt records, and stops on an error. spill must empty the
	// fields records and heads. A segment of small records would otherwise take more memory than its own size.
	spill   func(*scanned) error
	spillAt int
}

// spillRecords is the usual value of scanned.spillAt.
const spillRecords = 4096

// forget empties the lists of records and prefixes, and keeps their memory.
func (r *scanned) forget() { r.records, r.heads = r.records[:0], r.heads[:0] }

// each passes the records and their prefixes of at most n bytes to the callback.
func (r *scanned) each(n int, do func(c *scannedRecord, head []byte)) {
	rest := r.heads
	for k := range r.records {
		c := &r.records[k]
		head := c.head(rest, n)
		do(c, head)
		rest = rest[len(head):]
	}
}

// frameInfo describes one frame of a scanned segment, so that Dump can print it.
type frameInfo struct {
	flushHeader
	pos     int64
	records int // index in scanned.records of the frame's first record
}

// scan reads the records of s up to the position limit or the first invalid record. With keepRecords, the result lists
// only the records. With keepFrames, it also lists the frames. The argument heads is the number of leading bytes to
// keep of each entry.
func scan(s *segment, win *window, limit int64, keep, heads int) (r scanned, err error) {
	err = r.extend(s, win, limit, keep, heads)
	return r, err
}

// extend continues a scan at the position r.end.
func (r *scanned) extend(s *segment, win *window, limit int64, keep, heads int) error {
	win.reset(s.file, min(limit, s.size))
	for {
		pos := r.end
		b, err := win.at(pos, headerBytes)
		if err != nil {
			return fmt.Errorf("cannot read %s at byte %d: %w", s.name, pos, badSector(s.name, pos, err))
		}
		var h header
		if len(b) < headerBytes || !h.getWith(&win.scratch, b, s.segKey, pos) {
			r.why, r.torn = describeInvalid(b, s.segKey)
			return nil
		}
		if b, err = win.at(pos, headerBytes+int(h.size)); err != nil {
			return fmt.Errorf("cannot read %s at byte %d: %w", s.name, pos, badSector(s.name, pos, err))
		}
		if len(b) < headerBytes+int(h.size) || sum(b[headerBytes:]) != h.dataSum {
			r.why, r.torn = "the payload does not match its checksum", true
			return nil
		}
		ok := r.end > 0 || h.kind == kindFlush
		if h.kind == kindFlush {
			ok = ok && h.size == flushBody
			if ok {
				r.last.decode(&h, b[headerBytes:])
				r.lastPos = pos
				if keep > keepRecords {
					r.frames = append(r.frames, frameInfo{r.last, pos, len(r.records)})
				}
			}
		} else if c, good := h.change(b[headerBytes:], pos); good && ok {
			r.records = append(r.records, scannedRecord{stream: h.stream, change: c, typ: h.typ})
			r.heads = append(r.heads, c.head(b[headerBytes:], heads)...)
		} else {
			ok = false
		}
		if !ok {
			r.why, r.torn = "a record with invalid fields", true
			return nil
		}
		r.end = pos + recordBytes(int(h.size))
		if r.spill != nil && len(r.records) >= r.spillAt {
			if err := r.spill(r); err != nil {
				return err
			}
		}
	}
}

// head returns at most the first n bytes of an entry's payload, or nil for other kinds of record.
func (c *change) head(payload []byte, n int) []byte {
	if c.kind != KindEntry && c.kind != kindMoved {
		return nil
	}
	return payload[:min(n, int(c.at.size))]
}

const (
	keepRecords = iota
	keepFrames
)

// change decodes and validates a record of any kind except kindFlush.
func (h *header) change(payload []byte, pos int64) (c change, ok bool) {
	c = change{kind: h.kind, index: h.index, term: h.term, at: entryPos{at: uint32(pos / alignBytes), size: h.size}}
	ok = h.stream != 0 && h.index <= indexMax
	switch h.kind {
	case KindEntry, kindMoved:
		ok = ok && h.index > 0
	case KindState:
		if ok = ok && len(payload) == voteBytes; ok {
			c.vote = voteOf(payload)
		}
	case KindTruncateBefore:
		ok = ok && h.index > 0 && h.size == 0
	case KindTruncateAfter, KindRemove:
		ok = ok && h.size == 0
	default:
		ok = false
	}
	return c, ok
}

// describeInvalid describes bytes that are not a valid header. It also reports whether the bytes are from a torn write
// to this segment, as opposed to zeros or stale bytes from an earlier use of the file.
func describeInvalid(b []byte, k segKey) (why string, torn bool) {
	if len(b) < headerBytes {
		return "the segment ends", false
	}
	if seqOf(b) == k.seq {
		return "a record whose header does not match its checksum", true
	}
	for _, c := range b {
		if c != 0 {
			return "stale bytes from an earlier use of the file", false
		}
	}
	return "zeros", false
}

// furthestDurable searches s for valid flush headers, starting at pos, and returns their highest durable watermark.
func furthestDurable(s *segment, win *window, pos int64) (best point, found bool, err error) {
	pos = align(pos)
	win.reset(s.file, s.size)
	win.off = pos
	for {
		b, err := win.at(pos, scanChunkBytes/2)
		if err != nil {
			return best, found, fmt.Errorf("cannot read %s at byte %d: %w", s.name, pos, badSector(s.name, pos, err))
		}
		if len(b) < flushBytes {
			return best, found, nil
		}
		for ; len(b) >= flushBytes; b, pos = b[alignBytes:], pos+alignBytes {
			var f flushHeader
			if Kind(b[12]) == kindFlush && f.get(b, s.segKey, pos) {
				found = true
				if f.durable.after(best) {
					best = f.durable
				}
			}
		}
	}
}
