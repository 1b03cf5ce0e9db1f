package wal

import (
	"encoding/binary"

	"dyno/internal/crc32c"
	"dyno/internal/mutant"
)

// These constants define the on-disk layout of records and frame headers. See "Records" and "Frames" in doc.go.
const (
	headerBytes = 48
	alignBytes  = 8
	flushBytes  = headerBytes + flushBody
	flushBody   = 32
	// tailBytes is reserved at the end of a segment for the two empty frames that may follow its last frame: one frame
	// confirms that the last frame is durable, and the other marks a clean shutdown.
	tailBytes = 2 * flushBytes

	// Record kinds that the log writes internally and that callers cannot submit.
	kindMoved Kind = 16 // an entry copied to the end of the log; changes only its location
	kindFlush Kind = 32 // starts a frame; Index and Term hold the durable watermark (see flushHeader)

	flagClean     uint32 = 1 // the log was closed after this frame
	flagAllocated uint32 = 2 // part of the segment is unwritten space; set only in a segment's first frame
)

func sum(p []byte) uint32 {
	if len(p) == 0 {
		return 0
	}
	return crc32c.Checksum(p)
}

// header is the decoded form of the fixed-size header that precedes each record's payload on disk.
type header struct {
	size    uint32 // bytes of payload
	dataSum uint32 // crc32c of the payload
	kind    Kind
	typ     uint8
	stream  uint64
	index   uint64
	term    uint64

	summed bool // dataSum has been computed; not stored on disk
}

func align(n int64) int64 { return (n + alignBytes - 1) &^ (alignBytes - 1) }

// recordBytes returns the encoded size of a record with the given payload size.
func recordBytes(payload int) int64 { return align(headerBytes + int64(payload)) }

// put encodes the header into b[:headerBytes], for a record at position pos of segment k. While the checksum is
// computed, the checksum field holds the position, so that one CRC call covers both the header and its position.
func (h *header) put(b []byte, k segKey, pos int64) {
	_ = b[headerBytes-1]
	binary.LittleEndian.PutUint32(b[0:], uint32(pos/alignBytes))
	binary.LittleEndian.PutUint32(b[4:], h.size)
	binary.LittleEndian.PutUint32(b[8:], h.dataSum)
	b[12] = byte(h.kind)
	b[13] = h.typ
	b[14], b[15] = 0, 0
	binary.LittleEndian.PutUint64(b[16:], h.stream)
	binary.LittleEndian.PutUint64(b[24:], h.index)
	binary.LittleEndian.PutUint64(b[32:], h.term)
	binary.LittleEndian.PutUint64(b[40:], k.seq)
	binary.LittleEndian.PutUint32(b[0:], crc32c.Update(k.seed, b[:headerBytes]))
}

// get decodes the header in b. It reports whether the header is valid for position pos of segment k. Stale bytes in a
// recycled file fail this check. It does not verify the payload.
func (h *header) get(b []byte, k segKey, pos int64) bool {
	return seqMatches(b, k) && h.getWith(new([headerBytes]byte), b, k, pos)
}

func seqMatches(b []byte, k segKey) bool { return seqOf(b) == k.seq || mutant.NoSeq.On() }

// getWith is like get, but uses the buffer c for the checksum instead of allocating a buffer.
func (h *header) getWith(c *[headerBytes]byte, b []byte, k segKey, pos int64) bool {
	_ = b[headerBytes-1]
	if !seqMatches(b, k) {
		return false
	}
	want := binary.LittleEndian.Uint32(b)
	copy(c[:], b)
	binary.LittleEndian.PutUint32(c[0:], uint32(pos/alignBytes))
	if crc32c.Update(k.seed, c[:]) != want {
		return false
	}
	*h = header{
		size:    binary.LittleEndian.Uint32(b[4:]),
		dataSum: binary.LittleEndian.Uint32(b[8:]),
		kind:    Kind(b[12]),
		typ:     b[13],
		stream:  binary.LittleEndian.Uint64(b[16:]),
		index:   binary.LittleEndian.Uint64(b[24:]),
		term:    binary.LittleEndian.Uint64(b[32:]),
	}
	return true
}

// segKey identifies a segment of a log. It seeds the header checksums, so that a record is valid only in its own
// segment.
type segKey struct {
	seq  uint64
	seed uint32 // crc32c of the log id and seq
}

func newSegKey(id logID, seq uint64) segKey {
	b := binary.LittleEndian.AppendUint64(id[:], seq)
	if mutant.NoSeq.On() {
		b = b[:len(id)]
	}
	return segKey{seq: seq, seed: sum(b)}
}

// point is a position in the log, given by a segment's sequence number and a byte offset in that segment.
type point struct {
	seq uint64
	off int64
}

func (p point) after(q point) bool {
	return p.seq > q.seq || p.seq == q.seq && p.off > q.off
}

// flushHeader is the first record of each frame. It stores the frame's size and how much of the log was already synced.
type flushHeader struct {
	durable point  // durable watermark: everything before it was synced before this frame was written
	oldest  uint64 // the oldest segment that is not released
	prev    point  // the end of the previous segment; set only in a segment's first frame
	bytes   uint32 // size of the records that follow in this frame
	flags   uint32
}

func (f *flushHeader) put(b []byte, k segKey, pos int64) {
	p := b[headerBytes:flushBytes]
	binary.LittleEndian.PutUint64(p[0:], f.oldest)
	binary.LittleEndian.PutUint64(p[8:], f.prev.seq)
	binary.LittleEndian.PutUint64(p[16:], uint64(f.prev.off))
	binary.LittleEndian.PutUint32(p[24:], f.bytes)
	binary.LittleEndian.PutUint32(p[28:], f.flags)
	h := header{size: flushBody, dataSum: sum(p), kind: kindFlush, index: uint64(f.durable.off), term: f.durable.seq}
	h.put(b, k, pos)
}

// decode fills f from a header of kindFlush and its payload p.
func (f *flushHeader) decode(h *header, p []byte) {
	*f = flushHeader{
		durable: point{seq: h.term, off: int64(h.index)},
		oldest:  binary.LittleEndian.Uint64(p[0:]),
		prev:    point{seq: binary.LittleEndian.Uint64(p[8:]), off: int64(binary.LittleEndian.Uint64(p[16:]))},
		bytes:   binary.LittleEndian.Uint32(p[24:]),
		flags:   binary.LittleEndian.Uint32(p[28:]),
	}
}

// get decodes the flush record at pos and reports whether its header and payload are valid.
func (f *flushHeader) get(b []byte, k segKey, pos int64) bool {
	var h header
	if len(b) < flushBytes || !h.get(b, k, pos) {
		return false
	}
	if h.kind != kindFlush || h.size != flushBody {
		return false
	}
	p := b[headerBytes:flushBytes]
	if sum(p) != h.dataSum {
		return false
	}
	f.decode(&h, p)
	return true
}

func seqOf(b []byte) uint64  { return binary.LittleEndian.Uint64(b[40:]) }
func voteOf(p []byte) uint64 { return binary.LittleEndian.Uint64(p) }
