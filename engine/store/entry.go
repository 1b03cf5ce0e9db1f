package store

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"dyno/engine/ids"
	"dyno/internal/crc32c"
)

// Entry is one entry of the replicated log. It holds a record batch if Type is 0 and the first byte of Data is below
// 0x80. Every batch meets the second condition, because it starts with a base offset that is not negative. Other data
// is stored verbatim.
type Entry struct {
	Index ids.LogIndex
	Term  ids.Term
	Type  uint8 // entry type of the replicated log; stored verbatim
	Data  []byte
}

func (e *Entry) isBatch() bool { return e.Type == 0 && len(e.Data) > 0 && e.Data[0] < 0x80 }

// Check returns ErrBadBatch if the entry holds a batch that does not match its checksum or the entry's term.
func (e *Entry) Check() error {
	if !e.isBatch() {
		return nil
	}
	var base ids.Offset
	if len(e.Data) >= batchHeaderBytes {
		base = ids.Offset(binary.BigEndian.Uint64(e.Data))
	}
	if what := checkBatch(e.Data, base, e.Term); what != "" {
		return fmt.Errorf("%w: entry %d: %s", ErrBadBatch, e.Index, what)
	}
	return nil
}

// HasConsistentHeader reports whether the entry holds a batch whose header agrees with itself and with the entry. Even
// if the batch fails its checksum, such a header gives the number of offsets that the batch covers. The result is
// false for a control batch, whose effect depends on more than its header.
func (e *Entry) HasConsistentHeader() bool {
	if !e.isBatch() || len(e.Data) < batchHeaderBytes {
		return false
	}
	field := func(pos int) int64 { return int64(binary.BigEndian.Uint32(e.Data[pos:])) }
	matchesEntry := field(posLength)+posEpoch == int64(len(e.Data)) && field(posEpoch) == int64(e.Term)
	wellFormed := e.Data[posMagic] == 2 && field(posLastDelta)+1 == field(posCount)
	isControl := e.Data[posCovered+1]&attrControl != 0
	return matchesEntry && wellFormed && !isControl
}

// The fields of a v2 record batch that the store uses. Source: Kafka's DefaultRecordBatch.
const (
	batchHeaderBytes = 61
	posLength        = 8
	posEpoch         = 12
	posMagic         = 16
	posCRC           = 17
	posCovered       = 21 // first byte that the checksum covers
	posLastDelta     = 23
	posBaseTime      = 27
	posMaxTime       = 35
	posCount         = 57

	attrControl = 1 << 5
)

// checkBatch validates a batch against its expected base offset and the term in which it was appended. It returns a
// description of the problem, or "" if the batch is valid. Together, the checks of the base offset, length, epoch,
// magic and checksum cover every byte.
func checkBatch(b []byte, base ids.Offset, term ids.Term) string {
	switch {
	case len(b) < batchHeaderBytes:
		return fmt.Sprintf("batch of %d bytes is shorter than its header", len(b))
	case ids.Offset(binary.BigEndian.Uint64(b)) != base:
		return fmt.Sprintf("batch has base offset %d, expected %d", int64(binary.BigEndian.Uint64(b)), base)
	case int64(binary.BigEndian.Uint32(b[posLength:]))+posEpoch != int64(len(b)):
		return "batch length field does not match the size of the batch"
	case uint64(binary.BigEndian.Uint32(b[posEpoch:])) != uint64(term):
		return "leader epoch of the batch does not match the entry's term"
	case b[posMagic] != 2:
		return "batch magic is not 2"
	case lastDelta(b) < -1:
		return "batch has a negative last offset delta"
	case crc32c.Checksum(b[posCovered:]) != binary.BigEndian.Uint32(b[posCRC:]):
		return "batch checksum mismatch"
	}
	return ""
}

// lastDelta returns the last offset delta of a batch. It is -1 for a batch that covers no offsets. Such a batch holds
// data of the partition itself, and is found only by its log index.
func lastDelta(b []byte) int64 { return int64(int32(binary.BigEndian.Uint32(b[posLastDelta:]))) }

// meta is the metadata that the index file stores for one entry.
type meta struct {
	kind    byte
	typ     uint8
	term    ids.Term
	bytes   int64 // size of the batch in bytes
	delta   int64 // last offset delta of the batch
	maxMS   int64 // largest timestamp of the batch
	payload []byte
	segment uint64 // shared WAL segment that holds the batch, or 0 for the data file
	pos     int64  // position of the batch in the shared segment or the data file
}

// meta returns the index metadata of a validated entry.
func (e *Entry) meta() meta {
	m := meta{kind: entryEmpty, typ: e.Type, term: e.Term}
	switch {
	case e.isBatch():
		m.kind = entryBatch
		m.bytes = int64(len(e.Data))
		m.maxMS = batchMS(e.Data)
		m.delta = lastDelta(e.Data)
	case len(e.Data) > 0:
		m.kind, m.payload = entryPayload, e.Data
	}
	return m
}

// The kinds of entry in a frame, stored in the low bits of the entry's first byte.
const (
	entryEmpty   = 0
	entryBatch   = 1
	entryPayload = 2
	entryHollow  = 3
	entryKinds   = 3 // the mask

	flagTerm = 4 // the term has increased; the increase is encoded after the flags
	flagType = 8 // the entry's type is not 0 and is encoded after the flags
)

// span summarizes one index frame that lists entries: the frame's location, its log indexes [first, first+count) and
// its offsets [base, end). The batches are either in the data file starting at logPos, or in a shared WAL segment.
type span struct {
	pos, length   int64 // location of the frame in the index file
	first         ids.LogIndex
	count         int64
	term          ids.Term // term of the entry that precedes the span
	base, end     ids.Offset
	logPos, bytes int64  // position in the log file, and total size of the batches
	segment       uint64 // shared WAL segment, or 0 if the batches are in the data file
	maxMS         int64  // largest timestamp, or noTime if there are no batches
	hollow        bool   // the frame has no batches, and bytes is the size of a hole in the data file
}

const noTime = math.MinInt64

const spanBytes = 72 // size of the fixed fields in an index frame that lists entries

func (s *span) last() ids.LogIndex { return s.first + ids.LogIndex(s.count) - 1 }

// builder collects entries into the body of one index frame.
type builder struct {
	span
	entries []byte
	lastT   ids.Term
	lastMS  int64
	lastEnd int64 // end position of the previous batch in the shared segment
}

// These limits keep index frames small, because reading one entry requires decoding its whole frame.
const (
	frameEntriesMax  = 512
	frameLogBytesMax = 64 << 10
	frameRefsMax     = 64
)

func (w *builder) reset(first ids.LogIndex, term ids.Term, base ids.Offset, logPos int64) {
	w.span = span{first: first, term: term, base: base, end: base, logPos: logPos, maxMS: noTime}
	w.entries = w.entries[:0]
	w.lastT = term
	w.lastMS = 0
	w.lastEnd = 0
}

func (w *builder) full() bool {
	if w.segment != 0 {
		return w.count >= frameRefsMax
	} else if w.hollow {
		return w.count >= frameEntriesMax
	}
	return w.count >= frameEntriesMax || w.bytes >= frameLogBytesMax
}

// add appends a validated entry. All batches of a frame must be in the same shared segment, or all in the data file.
func (w *builder) add(m *meta) {
	flags := m.kind
	if m.term != w.lastT {
		flags |= flagTerm
	}
	if m.typ != 0 {
		flags |= flagType
	}
	w.entries = append(w.entries, flags)
	if m.term != w.lastT {
		w.entries = binary.AppendUvarint(w.entries, uint64(m.term-w.lastT))
		w.lastT = m.term
	}
	if m.typ != 0 {
		w.entries = append(w.entries, m.typ)
	}
	switch m.kind {
	case entryBatch:
		w.addBatch(m)
	case entryHollow:
		w.entries = binary.AppendUvarint(w.entries, uint64(m.delta+1))
		w.end += ids.Offset(m.delta) + 1
		fallthrough
	case entryPayload:
		w.entries = binary.AppendUvarint(w.entries, uint64(len(m.payload)))
		w.entries = append(w.entries, m.payload...)
	}
	w.count++
}

// batchMS returns the largest timestamp of a batch, in milliseconds.
func batchMS(b []byte) int64 { return int64(binary.BigEndian.Uint64(b[posMaxTime:])) }

func (w *builder) addBatch(m *meta) {
	w.entries = binary.AppendUvarint(w.entries, uint64(m.bytes))
	w.entries = binary.AppendUvarint(w.entries, uint64(m.delta))
	w.entries = binary.AppendVarint(w.entries, m.maxMS-w.lastMS)
	w.segment = m.segment
	if m.segment != 0 {
		w.entries = binary.AppendVarint(w.entries, m.pos-w.lastEnd)
		w.lastEnd = m.pos + m.bytes
	}
	w.lastMS = m.maxMS
	w.maxMS = max(w.maxMS, m.maxMS)
	w.end += ids.Offset(m.delta) + 1
	w.bytes += m.bytes
}

// kind returns the kind of frame that holds the span.
func (s *span) kind() byte {
	if s.segment != 0 {
		return kindRefs
	} else if s.hollow {
		return kindHollow
	}
	return kindEntries
}

// fixedBytes returns the size of the fixed part of the frame's body.
func (s *span) fixedBytes() int {
	if s.segment != 0 {
		return spanBytes + 8
	}
	return spanBytes
}

// body appends the encoded body of the frame to b.
func (w *builder) body(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(w.first))
	b = binary.BigEndian.AppendUint64(b, uint64(w.count))
	b = binary.BigEndian.AppendUint64(b, uint64(w.term))
	b = binary.BigEndian.AppendUint64(b, uint64(w.base))
	b = binary.BigEndian.AppendUint64(b, uint64(w.end))
	b = binary.BigEndian.AppendUint64(b, uint64(w.logPos))
	b = binary.BigEndian.AppendUint64(b, uint64(w.bytes))
	b = binary.BigEndian.AppendUint64(b, uint64(w.maxMS))
	b = binary.BigEndian.AppendUint64(b, uint64(w.lastT))
	if w.segment != 0 {
		b = binary.BigEndian.AppendUint64(b, w.segment)
	}
	return append(b, w.entries...)
}

// parseSpan decodes the fixed fields of an index frame that lists entries. It also returns the term of the frame's last
// entry. The caller must check that these entries directly follow those of the previous frame.
func parseSpan(f *frame) (s span, last ids.Term, ok bool) {
	b := f.body
	if len(b) < spanBytes {
		return span{}, 0, false
	}
	u := func(i int) uint64 { return binary.BigEndian.Uint64(b[8*i:]) }
	s = span{pos: f.pos, length: f.end() - f.pos, first: ids.LogIndex(u(0)), count: int64(u(1)), term: ids.Term(u(2)),
		base: ids.Offset(u(3)), end: ids.Offset(u(4)), logPos: int64(u(5)), bytes: int64(u(6)), maxMS: int64(u(7))}
	s.hollow = f.kind == kindHollow
	if f.kind == kindRefs && len(b) >= spanBytes+8 {
		s.segment = u(9)
	}
	countFits := s.count > 0 && s.count <= int64(len(b)-s.fixedBytes())
	rangesValid := s.bytes >= 0 && s.end >= s.base && s.logPos >= 0
	return s, ids.Term(u(8)), countFits && rangesValid && s.kind() == f.kind
}

// decodeItems decodes the entries of an index frame. ok is false if they are malformed or do not add up to the totals
// in the frame's fixed fields. It never panics.
func decodeItems(s *span, body []byte, out []item) (_ []item, ok bool) {
	d := fieldReader{b: body[s.fixedBytes():]}
	out = slices.Grow(out, int(s.count))
	term, ms := s.term, int64(0)
	end := s.base
	var bytes, lastEnd int64
	for i := int64(0); i < s.count; i++ {
		flags := d.byte()
		m := item{meta: meta{kind: flags & entryKinds}, index: s.first + ids.LogIndex(i), base: end}
		if flags&flagTerm != 0 {
			term += ids.Term(d.uvarint())
		}
		if flags&flagType != 0 {
			m.typ = d.byte()
		}
		m.term = term
		switch m.kind {
		case entryBatch:
			m.bytes, m.delta = int64(d.uvarint()), int64(d.uvarint())
			ms += d.varint()
			m.maxMS = ms
			m.segment = s.segment
			m.pos = s.logPos + bytes
			if s.segment != 0 {
				m.pos = lastEnd + d.varint()
				lastEnd = m.pos + m.bytes
			}
			d.bad = d.bad || m.pos < 0 || lastEnd < 0
			sizeFits := m.bytes >= batchHeaderBytes && m.bytes <= s.bytes
			d.bad = d.bad || !sizeFits || !validDelta(m.delta)
			end += ids.Offset(m.delta) + 1
			bytes += m.bytes
		case entryPayload:
			m.payload = d.take(d.uvarint())
		case entryHollow:
			m.delta = int64(d.uvarint()) - 1
			m.payload, end = d.take(d.uvarint()), end+ids.Offset(m.delta)+1
			d.bad = d.bad || !s.hollow || !validDelta(m.delta)
		}
		if d.bad || !s.mayList(m.kind) {
			return nil, false
		}
		out = append(out, m)
	}
	addsUp := end == s.end && (bytes == s.bytes || s.hollow)
	if !addsUp || len(d.b) != 0 {
		return nil, false
	}
	return out, true
}

// mayList reports whether the index frame may list an entry of the given kind. A hollow frame lists no batches, and a
// frame that refers to a shared segment lists only batches.
func (s *span) mayList(kind uint8) bool {
	if kind == entryBatch {
		return !s.hollow
	}
	return s.segment == 0
}

// validDelta reports whether delta can be the last offset delta of an entry. An entry without offsets has -1.
func validDelta(delta int64) bool { return delta >= -1 && delta <= math.MaxInt32 }

// fieldReader reads the variable-length fields of a frame. After an error it sets the bad flag and returns zeros.
type fieldReader struct {
	b   []byte
	bad bool
}

func (d *fieldReader) take(n uint64) []byte {
	if d.bad || n > uint64(len(d.b)) {
		d.bad = true
		return nil
	}
	v := d.b[:n:n]
	d.b = d.b[n:]
	return v
}

func (d *fieldReader) byte() byte {
	if v := d.take(1); v != nil {
		return v[0]
	}
	return 0
}

func (d *fieldReader) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.bad = true
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *fieldReader) varint() int64 {
	u := d.uvarint()
	return int64(u>>1) ^ -int64(u&1)
}

func (d *fieldReader) u64() uint64 {
	if v := d.take(8); v != nil {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}
