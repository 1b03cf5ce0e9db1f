package tcp

import (
	"encoding/binary"
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/transport"
	"dyno/internal/crc32c"
)

// encoder encodes queued messages into frames, and returns them as pieces for one or more writev calls. One round of
// encoding calls these methods:
//
//	pack   encodes messages into head (the bytes that the encoder produces) and
//	       cuts (references to the caller's data, to be spliced into head)
//	seal   computes the checksums and returns the pieces
//	reset  prepares for the next round
//
// Data longer than inlineMax is never copied. A cut stores an offset into the head buffer instead of a slice of it,
// because that buffer is reallocated as it grows.
type encoder struct {
	inlineMax int
	frameMax  int // size of the largest frame that the peer accepts

	head     []byte
	cuts     []cut
	frames   []frame
	cutBytes int // total size of the uncopied slices

	refused []int    // indexes of this round's messages that are too large for any frame
	pieces  [][]byte // the buffers that the seal method returns
}

// cut is a slice of the caller's data that is sent without copying, right after encoder.head[:at].
type cut struct {
	at   int
	data []byte
}

// frame records where a frame starts. It holds the encoder's len(head), len(cuts) and cutBytes at that point.
type frame struct{ head, cuts, cutBytes int }

const (
	// inlineBytesMax is the size up to which copying data costs no more than an additional iovec.
	inlineBytesMax = 2 << 10
	inlineAll      = math.MaxInt
	// writeBytesMax bounds the bytes that are encoded at a time, and the size of each buffer that is passed to a write.
	writeBytesMax = 1 << 20
	// cutsMax bounds the number of uncopied slices in one round of encoding. Together with the encoded bytes between
	// them, that many slices need about IOV_MAX iovecs.
	cutsMax = 500
	// headKeepMax is the largest capacity of encoder.head that is kept for the next round of encoding.
	headKeepMax = 2 << 20
)

func (e *encoder) bytes() int { return len(e.head) + e.cutBytes }

func (e *encoder) reset() {
	clear(e.cuts)
	clear(e.pieces)
	if cap(e.head) > headKeepMax {
		e.head = nil
	}
	e.head = e.head[:0]
	e.cuts = e.cuts[:0]
	e.frames = e.frames[:0]
	e.pieces = e.pieces[:0]
	e.refused = e.refused[:0]
	e.cutBytes = 0
}

// pack encodes the queued messages from index i until a size limit is reached. It returns the index of the first
// message that it did not process. Messages that are too large for any frame are listed in e.refused.
func (e *encoder) pack(items []item, i int) int {
	for i < len(items) && e.bytes()+frameBytesTarget <= writeBytesMax && len(e.cuts) < cutsMax {
		i = e.frame(items, i)
	}
	return i
}

// frame encodes one frame of at least one message, starting at item i. It returns the index of the next item.
func (e *encoder) frame(items []item, i int) int {
	f := frame{len(e.head), len(e.cuts), e.cutBytes}
	e.head = append(e.head, make([]byte, headerBytes)...)
	messages, entries := 0, 0
	for ; i < len(items) && messages < frameMessagesMax; i++ {
		m := &items[i].envelope.Message
		size := e.bytes() - (f.head + f.cutBytes)
		if messages > 0 && size+int(items[i].bytes) > frameBytesTarget {
			break
		}
		if payload(m) <= int64(e.frameMax) {
			e.message(&items[i].envelope)
			size = e.bytes() - (f.head + f.cutBytes)
		} else {
			size = math.MaxInt // skip the message, because its lengths might overflow their fields
		}
		if size > e.frameMax { // a message this large is alone in its frame, so the rollback drops nothing else
			e.refused = append(e.refused, i)
			e.rollback(f)
			return i + 1
		}
		messages++
		entries += len(m.Entries)
	}
	h := e.head[f.head:]
	binary.LittleEndian.PutUint32(h[4:], uint32(e.bytes()-(f.head+f.cutBytes)-headerBytes))
	binary.LittleEndian.PutUint32(h[8:], uint32(messages))
	binary.LittleEndian.PutUint32(h[12:], uint32(entries))
	e.frames = append(e.frames, f)
	return i
}

func (e *encoder) rollback(f frame) {
	clear(e.cuts[f.cuts:])
	e.head = e.head[:f.head]
	e.cuts = e.cuts[:f.cuts]
	e.cutBytes = f.cutBytes
}

// payload returns the size of a message's context, snapshot data and entry data.
func payload(m *raftpb.Message) int64 {
	n := int64(len(m.Context))
	if m.Snapshot != nil {
		n += int64(len(m.Snapshot.Data))
	}
	for i := range m.Entries {
		n += int64(len(m.Entries[i].Data))
	}
	return n
}

// message encodes one Raft message into the current frame.
func (e *encoder) message(env *transport.Envelope) {
	m := &env.Message
	if len(m.Responses) > 0 || uint32(m.Type) > math.MaxUint8 {
		panic(fmt.Sprintf("BUG: %v of group %d with %d responses must not be sent to another node", m.Type, env.Group,
			len(m.Responses)))
	}
	flags := flagsOf(m)
	b := append(e.head, byte(m.Type), flags)
	for _, v := range [...]uint64{uint64(env.Group), m.To, m.From, m.Term, m.LogTerm, m.Index, m.Commit} {
		b = binary.AppendUvarint(b, v)
	}
	if flags&flagRare != 0 {
		b = binary.AppendUvarint(b, m.Vote)
		b = binary.AppendUvarint(b, m.RejectHint)
	}
	if flags&flagContext != 0 {
		b = binary.AppendUvarint(b, uint64(len(m.Context)))
	}
	var metadata []byte
	if flags&flagSnapshot != 0 {
		metadata = marshal(&m.Snapshot.Metadata)
		b = binary.AppendUvarint(b, uint64(len(metadata)))
		b = binary.AppendUvarint(b, uint64(len(m.Snapshot.Data)))
	}
	if flags&flagEntries != 0 {
		b = appendEntries(b, m)
	}
	e.head = b

	e.data(m.Context)
	if flags&flagSnapshot != 0 {
		e.data(metadata)
		e.data(m.Snapshot.Data)
	}
	for i := range m.Entries {
		e.data(m.Entries[i].Data)
	}
}

func flagsOf(m *raftpb.Message) (flags byte) {
	if m.Reject {
		flags |= flagReject
	}
	if m.Vote != 0 || m.RejectHint != 0 {
		flags |= flagRare
	}
	if len(m.Context) > 0 {
		flags |= flagContext
	}
	if m.Snapshot != nil {
		flags |= flagSnapshot
	}
	if len(m.Entries) > 0 {
		flags |= flagEntries
	}
	return flags
}

// appendEntries appends the headers of the entries, but not their data.
func appendEntries(b []byte, m *raftpb.Message) []byte {
	b = binary.AppendUvarint(b, uint64(len(m.Entries)))
	term, index := m.Term, m.Index
	for i := range m.Entries {
		x := &m.Entries[i]
		if uint32(x.Type) > entryTypeMask {
			panic(fmt.Sprintf("BUG: entry %d has invalid type %d", x.Index, x.Type))
		}
		word := uint32(len(x.Data))<<entryLengthShift | uint32(x.Type)
		index++
		if x.Term == term && x.Index == index {
			b = binary.LittleEndian.AppendUint32(b, word)
			continue
		}
		term, index = x.Term, x.Index
		b = binary.LittleEndian.AppendUint32(b, word|entryExplicit)
		b = binary.AppendUvarint(b, term)
		b = binary.AppendUvarint(b, index)
	}
	return b
}

// marshal encodes snapshot metadata as protobuf. Snapshots are rare, so the generated code is fast enough.
func marshal(m *raftpb.SnapshotMetadata) []byte {
	b, err := m.Marshal()
	if err != nil {
		panic(fmt.Sprintf("BUG: marshal snapshot metadata %+v: %v", m, err))
	}
	return b
}

func (e *encoder) data(b []byte) {
	if len(b) <= e.inlineMax {
		e.head = append(e.head, b...)
		return
	}
	e.cuts = append(e.cuts, cut{len(e.head), b})
	e.cutBytes += len(b)
}

// seal writes the checksums into the frames and returns the encoded bytes as slices of at most writeBytesMax each. The
// slices are valid until the reset method is called. The caller may modify the outer slice.
func (e *encoder) seal() [][]byte {
	for i, f := range e.frames {
		end := frame{len(e.head), len(e.cuts), 0}
		if i+1 < len(e.frames) {
			end = e.frames[i+1]
		}
		crc, at := uint32(0), f.head+4
		for _, c := range e.cuts[f.cuts:end.cuts] {
			crc = crc32c.Update(crc, e.head[at:c.at])
			crc = crc32c.Update(crc, c.data)
			at = c.at
		}
		crc = crc32c.Update(crc, e.head[at:end.head])
		binary.LittleEndian.PutUint32(e.head[f.head:], crc)
	}
	at := 0
	for _, c := range e.cuts {
		e.piece(e.head[at:c.at])
		e.piece(c.data)
		at = c.at
	}
	e.piece(e.head[at:])
	return e.pieces
}

func (e *encoder) piece(b []byte) {
	for len(b) > writeBytesMax {
		e.pieces = append(e.pieces, b[:writeBytesMax])
		b = b[writeBytesMax:]
	}
	if len(b) > 0 {
		e.pieces = append(e.pieces, b)
	}
}
