package grpctransport

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/mem"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// unpacker decodes the message format that pack.go describes. It is not safe for concurrent use. It reuses its memory
// for the next message, except for the data that the envelopes point to.
type unpacker struct {
	batch   []transport.Envelope
	entries int    // number of entries in the current gRPC message
	head    []byte // copy of a header that spanned several buffers
	lengths []int  // lengths of the current envelope's byte slices; -1 for nil
}

// unpack decodes a gRPC message into u.batch, which is valid until the next call. The byte slice fields are copied into
// one allocation per envelope, so the caller may free the buffers in data afterwards.
//
// unpack fails with ErrMalformed. It rejects a length that exceeds the size of the message before it allocates.
func (u *unpacker) unpack(data mem.BufferSlice) error {
	u.batch, u.entries = u.batch[:0], 0
	src := source{bufs: data, left: data.Len()}
	var length [headBytes]byte
	if src.left < headBytes {
		return fmt.Errorf("%w: message of %d bytes is too short", ErrMalformed, src.left)
	}
	src.read(length[:])
	n := int(binary.LittleEndian.Uint32(length[:]))
	if n < 0 || n > src.left {
		return fmt.Errorf("%w: the header needs %d bytes, but only %d remain", ErrMalformed, n, src.left)
	}
	r := reader{b: u.header(&src, n)}
	for len(r.b) > 0 {
		if len(u.batch) == envelopesMax {
			return fmt.Errorf("%w: more than %d envelopes", ErrMalformed, envelopesMax)
		}
		u.batch = append(u.batch, transport.Envelope{})
		if err := u.envelope(&u.batch[len(u.batch)-1], &r, &src); err != nil {
			return fmt.Errorf("envelope %d: %w", len(u.batch)-1, err)
		}
	}
	if src.left > 0 {
		return fmt.Errorf("%w: %d unexpected bytes after the last blob", ErrMalformed, src.left)
	}
	return nil
}

// header returns the next n bytes as one slice. It copies them only if they span several buffers.
func (u *unpacker) header(src *source, n int) []byte {
	if b := src.peek(); len(b) >= n {
		src.skip(n)
		return b[:n]
	}
	if cap(u.head) < n || cap(u.head) > scratchKeepMax {
		u.head = make([]byte, n)
	}
	u.head = u.head[:n]
	src.read(u.head)
	return u.head
}

func (u *unpacker) envelope(e *transport.Envelope, r *reader, src *source) error {
	e.Group = ids.GroupID(r.uvarint())
	m := &e.Message
	m.Type = raftpb.MessageType(r.byte())
	flags, mask := r.byte(), r.byte()
	var numbers [8]uint64
	for i := range numbers {
		if mask&(1<<i) != 0 {
			numbers[i] = r.uvarint()
		}
	}
	m.To = numbers[0]
	m.From = numbers[1]
	m.Term = numbers[2]
	m.LogTerm = numbers[3]
	m.Index = numbers[4]
	m.Commit = numbers[5]
	m.Vote = numbers[6]
	m.RejectHint = numbers[7]
	m.Reject = flags&isReject != 0
	if m.Type > messageTypeMax || flags&^flagsMask != 0 {
		r.bad = true
	}
	u.lengths = u.lengths[:0]
	if flags&hasContext != 0 {
		u.lengths = append(u.lengths, r.length(src.left))
	}
	if flags&hasEntries != 0 {
		u.readEntries(m, r, src.left)
	}
	if flags&hasSnapshot != 0 {
		m.Snapshot = &raftpb.Snapshot{}
		if meta := r.bytes(r.length(len(r.b))); !r.bad && m.Snapshot.Metadata.Unmarshal(meta) != nil {
			r.bad = true
		}
		u.lengths = append(u.lengths, r.length(src.left+1)-1)
	}
	if r.bad {
		return fmt.Errorf("%w: invalid envelope header", ErrMalformed)
	}
	return u.blobs(m, flags, src)
}

func (u *unpacker) readEntries(m *raftpb.Message, r *reader, left int) {
	n := r.length(len(r.b)) // each entry takes at least one byte
	u.entries += n
	if r.bad || n == 0 || u.entries > entriesMax {
		r.bad = true
		return
	}
	m.Entries = make([]raftpb.Entry, n)
	term, index := m.Term, m.Index
	for i := range m.Entries {
		kind := r.byte()
		if kind&^kindMask != 0 || kind&entryTypeMask > byte(entryTypeMax) {
			r.bad = true
			return
		}
		index++
		if kind&ownTerm != 0 {
			term = r.uvarint()
		}
		if kind&ownIndex != 0 {
			index = r.uvarint()
		}
		length := -1
		if kind&hasData != 0 {
			length = r.length(left)
		}
		m.Entries[i] = raftpb.Entry{Type: raftpb.EntryType(kind & entryTypeMask), Term: term, Index: index}
		u.lengths = append(u.lengths, length)
	}
}

// blobs copies the byte slice fields of one envelope. Their lengths are in u.lengths. The fields share one allocation,
// because they have the same lifetime.
func (u *unpacker) blobs(m *raftpb.Message, flags byte, src *source) error {
	total := 0
	for _, n := range u.lengths {
		// The total cannot overflow: each length is at most src.left, and the loop ends once the sum exceeds src.left.
		total += max(n, 0)
		if total > src.left {
			return fmt.Errorf("%w: the blobs need %d bytes, but only %d remain", ErrMalformed, total, src.left)
		}
	}
	all := make([]byte, total)
	src.read(all)
	lengths := u.lengths
	next := func() (b []byte) {
		if n := lengths[0]; n >= 0 {
			b, all = all[:n:n], all[n:]
		}
		lengths = lengths[1:]
		return b
	}
	if flags&hasContext != 0 {
		m.Context = next()
	}
	for i := range m.Entries {
		m.Entries[i].Data = next()
	}
	if flags&hasSnapshot != 0 {
		m.Snapshot.Data = next()
	}
	return nil
}

// reader consumes values from a header. A truncated or invalid value sets the bad flag and reads as zero.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) byte() byte {
	if len(r.b) == 0 {
		r.bad = true
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.b, r.bad = nil, true
		return 0
	}
	r.b = r.b[n:]
	return v
}

// length reads a number, and sets the bad flag if the number exceeds limit.
func (r *reader) length(limit int) int {
	v := r.uvarint()
	if v > uint64(limit) {
		r.bad = true
		return 0
	}
	return int(v)
}

func (r *reader) bytes(n int) []byte {
	if r.bad || n > len(r.b) {
		r.bad = true
		return nil
	}
	b := r.b[:n]
	r.b = r.b[n:]
	return b
}

// source reads the buffers of a gRPC message in sequence, without freeing them.
type source struct {
	bufs mem.BufferSlice // the unread buffers, starting with the current one
	at   int             // read position in bufs[0]
	left int
}

// peek returns the unread part of the current buffer, or nil at the end of the message.
func (s *source) peek() []byte {
	for len(s.bufs) > 0 {
		if b := s.bufs[0].ReadOnlyData(); s.at < len(b) {
			return b[s.at:]
		}
		s.bufs, s.at = s.bufs[1:], 0
	}
	return nil
}

// skip consumes n bytes of the slice that the peek method returned.
func (s *source) skip(n int) { s.at, s.left = s.at+n, s.left-n }

// read fills dst, which must not be longer than s.left.
func (s *source) read(dst []byte) {
	for len(dst) > 0 {
		n := copy(dst, s.peek())
		s.skip(n)
		dst = dst[n:]
	}
}
