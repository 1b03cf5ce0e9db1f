package store

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dyno/engine/ids"
)

// run is a range of entries with the same term. It stores the index of the first entry and the offset of the first
// record at or after that entry.
type run struct {
	index  ids.LogIndex
	term   ids.Term
	offset ids.Offset
}

// fileID identifies a file by its first index, the term of the previous entry, and the offset of its first record. The
// head frame stores all three; the file name omits the term.
type fileID struct {
	first    ids.LogIndex
	prevTerm ids.Term
	base     ids.Offset
}

func (id fileID) name() string { return fmt.Sprintf("%020d-%020d", id.first, id.base) }

const (
	logSuffix = ".log"
	idxSuffix = ".idx"
	headMagic = "dynoL1\x00" // followed by the number of the format
)

// indexFormat says where the frames of an index may place their batches in the data file.
type indexFormat uint8

const (
	// formatDense has the number 1. Each frame continues in the data file where the previous frame has ended.
	formatDense indexFormat = iota
	// formatPlaced has the number 2, and needs cluster level 13. A frame may also use an earlier part of the data file,
	// and the file may begin after the entry in its name.
	formatPlaced
)

// placedHeadBytes is the size of a head frame in formatPlaced. An index in formatDense has no frame at that position.
const placedHeadBytes = frameHeaderBytes + 40

// head is the body of an index's first frame.
type head struct {
	id       fileID
	format   indexFormat
	logBytes int64 // the size of the data file when the index was written; 0 in formatDense
}

// parseName parses a file name without its suffix.
func parseName(name string) (fileID, bool) {
	a, b, ok := strings.Cut(name, "-")
	first, err1 := strconv.ParseUint(a, 10, 64)
	base, err2 := strconv.ParseInt(b, 10, 64)
	id := fileID{first: ids.LogIndex(first), base: ids.Offset(base)}
	parsed := ok && err1 == nil && err2 == nil
	inRange := first > 0 && base >= 0
	return id, parsed && inRange && id.name() == name
}

func (h head) body() []byte {
	b := append(make([]byte, 0, 40), headMagic...)
	b = append(b, byte(h.format)+1)
	b = binary.BigEndian.AppendUint64(b, uint64(h.id.first))
	b = binary.BigEndian.AppendUint64(b, uint64(h.id.prevTerm))
	b = binary.BigEndian.AppendUint64(b, uint64(h.id.base))
	if h.format == formatPlaced {
		b = binary.BigEndian.AppendUint64(b, uint64(h.logBytes))
	}
	return b
}

// parseHead decodes the first frame of an index file and checks that it matches the file's name.
func parseHead(body []byte, name fileID) (h head, ok bool) {
	d := fieldReader{b: body}
	magic := string(d.take(uint64(len(headMagic))))
	h.format = indexFormat(d.byte() - 1)
	h.id = fileID{first: ids.LogIndex(d.u64()), prevTerm: ids.Term(d.u64()), base: ids.Offset(d.u64())}
	switch h.format {
	case formatDense:
		ok = h.id.first == name.first && h.id.base == name.base
	case formatPlaced:
		h.logBytes = int64(d.u64())
		ok = h.id.first >= name.first && h.id.base >= name.base && h.logBytes >= 0
	}
	fullyRead := !d.bad && len(d.b) == 0
	return h, ok && magic == headMagic && fullyRead
}

// summary describes the entries of a file from its start up to a given index frame.
type summary struct {
	last     ids.LogIndex // index of the last entry; fileID.first-1 if there are no entries
	lastTerm ids.Term
	end      ids.Offset
	logBytes int64
	maxMS    int64 // largest timestamp, or noTime if there are no batches
	runs     []run

	// A checkpoint does not store these fields; they are derived from the preceding frames.
	localBytes  int64 // the part of logBytes that holds batches; the rest has been freed
	sharedBytes int64
	segments    segmentRange // includes all shared segments that the file refers to
	firstMS     int64        // the largest timestamp of the first frame that has one, or 0; last file only
}

// batchBytes returns the total size of the batches, both in the data file and in shared segments.
func (s *summary) batchBytes() int64 { return s.localBytes + s.sharedBytes }

func (s *summary) holeBytes() int64 { return s.logBytes - s.localBytes }

// same reports whether two summaries agree in the fields that a checkpoint stores, apart from the runs.
func (s *summary) same(o *summary) bool {
	sameEnd := s.last == o.last && s.lastTerm == o.lastTerm && s.end == o.end
	return sameEnd && s.logBytes == o.logBytes && s.maxMS == o.maxMS
}

func (s *summary) append(b []byte) []byte {
	for _, v := range [...]uint64{uint64(s.last), uint64(s.lastTerm), uint64(s.end), uint64(s.logBytes),
		uint64(s.maxMS), uint64(len(s.runs))} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	for _, r := range s.runs {
		b = binary.BigEndian.AppendUint64(b, uint64(r.index))
		b = binary.BigEndian.AppendUint64(b, uint64(r.term))
		b = binary.BigEndian.AppendUint64(b, uint64(r.offset))
	}
	return b
}

func (d *fieldReader) summary() (s summary) {
	s = summary{last: ids.LogIndex(d.u64()), lastTerm: ids.Term(d.u64()), end: ids.Offset(d.u64()),
		logBytes: int64(d.u64()), maxMS: int64(d.u64())}
	n := d.u64()
	if n > uint64(len(d.b))/24 {
		d.bad = true
		return s
	}
	s.runs = slices.Grow(s.runs, int(n))
	for ; n > 0; n-- {
		s.runs = append(s.runs, run{ids.LogIndex(d.u64()), ids.Term(d.u64()), ids.Offset(d.u64())})
	}
	return s
}

// grow extends the summary by the entries of one index frame. The argument last is the term of the frame's last entry.
func (s *summary) grow(sp *span, last ids.Term) {
	s.last = sp.last()
	s.lastTerm = last
	s.end = sp.end
	s.maxMS = max(s.maxMS, sp.maxMS)
	if s.firstMS == 0 {
		s.firstMS = max(sp.maxMS, 0)
	}
	if sp.segment != 0 {
		s.refer(segmentUse{sp.segment, sp.bytes})
		return
	}
	s.logBytes = max(s.logBytes, sp.logPos+sp.bytes)
	if !sp.hollow {
		s.localBytes += sp.bytes
	}
}

func (s *summary) refer(u segmentUse) {
	s.sharedBytes += u.bytes
	s.segments.add(u.segment)
}

// checkpoint is the body of a checkpoint frame: the first index of the whole log, the summary of the current file, and
// the caller's state.
type checkpoint struct {
	first ids.LogIndex // the index in the name of the log's first file; earlier files are obsolete
	sum   summary
	state []byte
}

func (c *checkpoint) body() []byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(c.first))
	b = c.sum.append(b)
	return append(b, c.state...)
}

func parseCheckpoint(body []byte) (checkpoint, bool) {
	d := fieldReader{b: body}
	c := checkpoint{first: ids.LogIndex(d.u64()), sum: d.summary()}
	c.state = d.b
	return c, !d.bad
}

// seal is the body of the last frame of a full file.
type seal struct {
	sum  summary
	uses segmentUses
}

// body encodes the summary and one row for each use. A row for segment 0 has the size of the data file's holes. The
// body ends with the frame's length, so that the frame can be found from the end of the file.
func (s seal) body() []byte {
	b := s.sum.append(nil)
	row := func(segment uint64, bytes int64) {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, segment), uint64(bytes))
	}
	if holes := s.sum.holeBytes(); holes > 0 {
		row(0, holes)
	}
	for _, u := range s.uses {
		row(u.segment, u.bytes)
	}
	return binary.BigEndian.AppendUint64(b, uint64(frameHeaderBytes+len(b)+8))
}

func parseSeal(body []byte) (seal, bool) {
	d := fieldReader{b: body}
	s := seal{sum: d.summary()}
	s.sum.localBytes = s.sum.logBytes
	s.uses = make(segmentUses, 0, len(d.b)/16)
	for len(d.b) > 8 && !d.bad {
		row := segmentUse{segment: d.u64(), bytes: int64(d.u64())}
		if row.segment == 0 {
			s.sum.localBytes -= row.bytes
			continue
		}
		s.sum.refer(row)
		s.uses.add(row.segment, row.bytes)
	}
	length := d.u64()
	return s, !d.bad && len(d.b) == 0 && length == uint64(frameHeaderBytes+len(body))
}
