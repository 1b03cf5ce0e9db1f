package grpctransport

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/mem"

	"dyno/engine/transport"
)

// The packed format, version 1. A gRPC message is
//
//	header length, 4 bytes little-endian | header | blobs
//
// The header holds the envelopes without their byte slice fields. The blobs are those fields, concatenated in the order
// in which the header lists them. So the sender can pass the blobs to gRPC without copying, and the receiver knows all
// lengths before it copies the first byte. Numbers are unsigned varints unless a width is given.
//
//	envelope  group | type, 1 byte | flags, 1 byte | mask, 1 byte
//	          | one number for each bit of mask, from the lowest: To, From,
//	            Term, LogTerm, Index, Commit, Vote, RejectHint; absent means 0
//	          | length of Context, if hasContext
//	          | number of entries, then the entries, if hasEntries
//	          | length of the metadata, metadata in its own Protocol Buffers
//	            format, length of Data plus one or 0 for nil, if hasSnapshot
//	entry     kind, 1 byte: EntryType in the low two bits
//	          | Term, if kind has ownTerm; the default is the previous entry's term
//	          | Index, if kind has ownIndex; the default is the previous entry's index plus one
//	          | length of Data, if kind has hasData; otherwise Data is nil
//
// For the first entry, the message's Term and Index take the place of the previous entry's. Message.Responses is only
// for local storage and is not encoded.
const (
	isReject = 1 << iota
	hasContext
	hasEntries
	hasSnapshot
	flagsMask = 1<<iota - 1
)

const (
	entryTypeMask = 3
	ownTerm       = 1 << 2
	ownIndex      = 1 << 3
	hasData       = 1 << 4
	kindMask      = 1<<5 - 1
)

const (
	// envelopesMax and entriesMax limit the envelopes and entries in one gRPC message, at both ends, because a few
	// encoded bytes can expand to a few hundred bytes in memory.
	envelopesMax = 4096
	entriesMax   = 1 << 20
	headBytes    = 4
	// gatherBytes is the smallest size of a blob (a byte slice field) that is passed to gRPC by reference. Shorter
	// blobs are copied into one buffer, because an additional buffer costs gRPC more than the copy. Packing 16 blobs of
	// 512 B and reading them as gRPC does takes 1.3 us with copying and 4.8 us by reference. For blobs of 4 KiB, the
	// times are 3.7 us and 4.5 us.
	gatherBytes = 4 << 10
)

// fields returns the numeric fields of a message in the order of the mask bits.
func fields(m *raftpb.Message) [8]uint64 {
	return [8]uint64{m.To, m.From, m.Term, m.LogTerm, m.Index, m.Commit, m.Vote, m.RejectHint}
}

// packer encodes envelopes into the buffers of one gRPC message. It is not safe for concurrent use. The buffers that
// the pack method returns belong to gRPC and stay valid across calls.
type packer struct {
	pool  *scratch
	head  []byte // headBytes bytes for the header length, then the header
	small []byte // the short byte slices (blobs), concatenated
	parts []part
}

// part is a long byte slice (blob) that is sent without copying, right after the bytes packer.small[:end].
type part struct {
	end  int
	blob []byte // refers to the caller's data
}

// pack encodes a batch. The returned buffers refer to the batch's byte slices, which are immutable, and to scratch
// memory. The scratch memory returns to the pool when gRPC frees the buffers.
func (p *packer) pack(batch []transport.Envelope) mem.BufferSlice {
	head, small := p.pool.Get(headBytes), p.pool.Get(0)
	p.head, p.small = *head, *small
	p.parts = p.parts[:0]
	for i := range batch {
		p.envelope(&batch[i])
	}
	binary.LittleEndian.PutUint32(p.head, uint32(len(p.head)-headBytes))
	*head, *small = p.head, p.small

	out := make(mem.BufferSlice, 1, 2+2*len(p.parts))
	out[0] = mem.NewBuffer(head, p.pool)
	if len(p.small) == 0 {
		p.pool.Put(small)
		for _, part := range p.parts {
			out = append(out, mem.SliceBuffer(part.blob))
		}
	} else {
		out = p.interleave(out, mem.NewBuffer(small, p.pool))
	}
	p.head, p.small = nil, nil
	clear(p.parts)
	return out
}

// interleave appends the copied (short) and the referenced (long) blobs to the output slice in wire order. It takes
// ownership of the buffer that holds the short blobs. Each appended slice of that buffer holds its own reference.
func (p *packer) interleave(out mem.BufferSlice, small mem.Buffer) mem.BufferSlice {
	at := 0
	for _, part := range p.parts {
		if part.end > at {
			out = append(out, small.Slice(at, part.end))
			at = part.end
		}
		out = append(out, mem.SliceBuffer(part.blob))
	}
	if at < len(p.small) {
		out = append(out, small.Slice(at, len(p.small)))
	}
	small.Free()
	return out
}

func (p *packer) envelope(e *transport.Envelope) {
	m := &e.Message
	numbers := fields(m)
	var flags, mask byte
	for i, v := range numbers {
		if v != 0 {
			mask |= 1 << i
		}
	}
	if m.Reject {
		flags |= isReject
	}
	if m.Context != nil {
		flags |= hasContext
	}
	if len(m.Entries) > 0 {
		flags |= hasEntries
	}
	if m.Snapshot != nil {
		flags |= hasSnapshot
	}
	h := binary.AppendUvarint(p.head, uint64(e.Group))
	h = append(h, byte(m.Type), flags, mask)
	for _, v := range numbers {
		if v != 0 {
			h = binary.AppendUvarint(h, v)
		}
	}
	if m.Context != nil {
		h = binary.AppendUvarint(h, uint64(len(m.Context)))
		p.blob(m.Context)
	}
	p.head = h
	if len(m.Entries) > 0 {
		p.entries(m)
	}
	if m.Snapshot != nil {
		p.snapshot(m.Snapshot)
	}
}

func (p *packer) entries(m *raftpb.Message) {
	h := binary.AppendUvarint(p.head, uint64(len(m.Entries)))
	term, index := m.Term, m.Index
	for i := range m.Entries {
		e := &m.Entries[i]
		kind := byte(e.Type) & entryTypeMask
		if e.Term != term {
			kind |= ownTerm
		}
		if e.Index != index+1 {
			kind |= ownIndex
		}
		if e.Data != nil {
			kind |= hasData
		}
		h = append(h, kind)
		term, index = e.Term, e.Index
		if kind&ownTerm != 0 {
			h = binary.AppendUvarint(h, term)
		}
		if kind&ownIndex != 0 {
			h = binary.AppendUvarint(h, index)
		}
		if kind&hasData != 0 {
			h = binary.AppendUvarint(h, uint64(len(e.Data)))
			p.blob(e.Data)
		}
	}
	p.head = h
}

// snapshot encodes a snapshot. Snapshots are rare and their metadata is small, so it uses the generated protobuf code.
func (p *packer) snapshot(s *raftpb.Snapshot) {
	meta, err := s.Metadata.Marshal()
	if err != nil {
		panic(fmt.Sprintf("BUG: marshal snapshot metadata %v: %v", s.Metadata, err))
	}
	h := binary.AppendUvarint(p.head, uint64(len(meta)))
	h = append(h, meta...)
	if s.Data == nil {
		p.head = append(h, 0)
		return
	}
	p.head = binary.AppendUvarint(h, uint64(len(s.Data))+1)
	p.blob(s.Data)
}

func (p *packer) blob(b []byte) {
	if len(b) < gatherBytes {
		p.small = append(p.small, b...)
		return
	}
	p.parts = append(p.parts, part{end: len(p.small), blob: b})
}

// wireBound returns an upper bound on the encoded size of an envelope, in either format.
func wireBound(m *raftpb.Message) int {
	const envelope, entry = 160, 40
	n := envelope + len(m.Context) + entry*len(m.Entries)
	for i := range m.Entries {
		n += len(m.Entries[i].Data)
	}
	if m.Snapshot != nil {
		n += m.Snapshot.Metadata.Size() + len(m.Snapshot.Data)
	}
	return n
}

// check returns an error if m must not be sent to another node.
func check(m *raftpb.Message) error {
	if len(m.Responses) > 0 || m.Type < 0 || m.Type > messageTypeMax {
		return fmt.Errorf("message of type %v with %d responses must not be sent to another node", m.Type,
			len(m.Responses))
	}
	for i := range m.Entries {
		if t := m.Entries[i].Type; t < 0 || t > entryTypeMax {
			return fmt.Errorf("entry %d has invalid type %d", m.Entries[i].Index, t)
		}
	}
	return nil
}

const (
	messageTypeMax = raftpb.MsgForgetLeader
	entryTypeMax   = raftpb.EntryConfChangeV2
)
