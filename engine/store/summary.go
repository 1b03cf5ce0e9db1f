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
	headMagic = "dynoL1\x00\x01"
)

// parseName parses a file name without its suffix.
func parseName(name string) (fileID, bool) {
	a, b, ok := strings.Cut(name, "-")
	first, err1 := strconv.ParseUint(a, 10, 64)
	base, err2 := strconv.ParseInt(b, 10, 64)
	id := fileID{first: ids.LogIndex(first), base: ids.Offset(base)}
	return id, ok && err1 == nil && err2 == nil && base >= 0 && first > 0 && id.name() == name
}

func (id fileID) body() []byte {
	b := append(make([]byte, 0, 32), headMagic...)
	b = binary.BigEndian.AppendUint64(b, uint64(id.first))
	b = binary.BigEndian.AppendUint64(b, uint64(id.prevTerm))
	return binary.BigEndian.AppendUint64(b, uint64(id.base))
}

// parseHead decodes the first frame of an index file and checks that it matches the file's name.
func parseHead(body []byte, name fileID) (fileID, bool) {
	d := fieldReader{b: body}
	magic := string(d.take(uint64(len(headMagic))))
	id := fileID{first: ids.LogIndex(d.u64()), prevTerm: ids.Term(d.u64()), base: ids.Offset(d.u64())}
	ok := magic == headMagic && !d.bad && len(d.b) == 0 && id.first == name.first && id.base == name.base
	return id, ok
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
	shared      []segmentUse
	sharedBytes int64
	holeBytes   int64 // the part of logBytes that Hollow has freed
}

// batchBytes returns the total size of the batches, both in the data file and in shared segments.
func (s *summary) batchBytes() int64 { return s.localBytes() + s.sharedBytes }

func (s *summary) localBytes() int64 { return s.logBytes - s.holeBytes }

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
	for ; n > 0; n-- {
		s.runs = append(s.runs, run{ids.LogIndex(d.u64()), ids.Term(d.u64()), ids.Offset(d.u64())})
	}
	return s
}

// grow extends the summary by the entries of one index frame. The argument last is the term of the frame's last entry.
func (s *summary) grow(sp *span, last ids.Term) {
	s.last, s.lastTerm, s.end = sp.last(), last, sp.end
	if sp.segment != 0 {
		s.refer(sp)
	} else {
		s.logBytes = sp.logPos + sp.bytes
	}
	if s.maxMS = max(s.maxMS, sp.maxMS); sp.hollow {
		s.holeBytes += sp.bytes
	}
}

// checkpoint is the body of a checkpoint frame: the first index of the whole log, the summary of the current file, and
// the caller's state.
type checkpoint struct {
	first ids.LogIndex // first index of the log; files with earlier entries are obsolete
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

// sealBody encodes the body of a seal frame. The body ends with the frame's length, so that the frame can be found from
// the end of the file.
func sealBody(s *summary) []byte {
	b := s.appendShared(s.append(nil))
	return binary.BigEndian.AppendUint64(b, uint64(frameHeaderBytes+len(b)+8))
}

func parseSeal(body []byte) (summary, bool) {
	d := fieldReader{b: body}
	s := d.summary()
	s.shared = slices.Grow(s.shared, len(d.b)/16)
	for len(d.b) > 8 && !d.bad {
		if row := (span{segment: d.u64(), bytes: int64(d.u64())}); row.segment != 0 {
			s.refer(&row)
		} else {
			s.holeBytes = row.bytes
		}
	}
	length := d.u64()
	return s, !d.bad && len(d.b) == 0 && length == uint64(frameHeaderBytes+len(body))
}
