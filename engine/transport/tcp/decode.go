package tcp

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/transport"
	"dyno/internal/crc32c"
)

// decoder decodes frames into messages. The messages' data points into the frame, and all entries of a frame share one
// allocation.
//
// Allocations are proportional to the bytes received. An entry takes at least 4 bytes in the frame, and in memory it
// needs 48 bytes plus a slot in d.lengths. A group member in a snapshot needs 8 bytes. All other allocations are
// bounded by frameMessagesMax. FuzzDecode checks a bound of 20 allocated bytes per input byte.
type decoder struct {
	batch        []transport.Envelope // the messages of the last frame; reused
	aliasesFrame bool                 // true if the decoded messages point into the frame
	lengths      []uint32             // data lengths of the current message's entries
}

// lengthsKeepMax is the largest capacity of decoder.lengths that is kept between frames.
const lengthsKeepMax = 64 << 10

// decode verifies and decodes a whole frame into d.batch. It fails with ErrCorrupt or ErrMalformed.
func (d *decoder) decode(f []byte) error {
	if binary.LittleEndian.Uint32(f) != crc32c.Checksum(f[4:]) {
		return ErrCorrupt
	}
	messages, entries := binary.LittleEndian.Uint32(f[8:]), binary.LittleEndian.Uint32(f[12:])
	r := fields{b: f[headerBytes:]}
	if messages == 0 || messages > frameMessagesMax ||
		int64(messages)*messageBytesMin+int64(entries)*entryBytesMin > int64(len(r.b)) {
		return fmt.Errorf("%w: the header claims %d messages and %d entries, impossible in %d bytes", ErrMalformed,
			messages, entries, len(r.b))
	}
	d.release()
	var free []raftpb.Entry
	if entries > 0 {
		free = make([]raftpb.Entry, entries)
	}
	for range messages {
		d.batch = append(d.batch, transport.Envelope{})
		free = d.message(&r, &d.batch[len(d.batch)-1], free)
		if r.bad {
			return fmt.Errorf("%w: message %d of %d cannot be decoded", ErrMalformed, len(d.batch), messages)
		}
	}
	if len(r.b) > 0 || len(free) > 0 {
		return fmt.Errorf("%w: %d bytes and %d entries left over after the last message", ErrMalformed, len(r.b),
			len(free))
	}
	return nil
}

// release drops all references to the last frame, so that an idle connection does not keep the frame in memory.
func (d *decoder) release() {
	if cap(d.batch) > itemsKeepMax && len(d.batch) < cap(d.batch)/4 {
		d.batch = nil
	}
	clear(d.batch)
	d.batch, d.aliasesFrame = d.batch[:0], false
	if cap(d.lengths) > lengthsKeepMax {
		d.lengths = nil
	}
}

// message decodes one message. It stores the message's entries at the front of the given preallocated slice, and
// returns the unused rest of that slice.
func (d *decoder) message(r *fields, env *transport.Envelope, free []raftpb.Entry) []raftpb.Entry {
	head := r.bytes(2)
	if r.bad || head[1]&^flagsAll != 0 {
		r.fail()
		return free
	}
	flags := head[1]
	m := &env.Message
	m.Type = raftpb.MessageType(head[0])
	m.Reject = flags&flagReject != 0
	env.Group = ids.GroupID(r.uvarint())
	m.To = r.uvarint()
	m.From = r.uvarint()
	m.Term = r.uvarint()
	m.LogTerm = r.uvarint()
	m.Index = r.uvarint()
	m.Commit = r.uvarint()
	if flags&flagRare != 0 {
		m.Vote, m.RejectHint = r.uvarint(), r.uvarint()
	}
	var context, metadata, snapshot uint64
	if flags&flagContext != 0 {
		context = r.uvarint()
	}
	if flags&flagSnapshot != 0 {
		metadata, snapshot = r.uvarint(), r.uvarint()
	}
	d.lengths = d.lengths[:0]
	if flags&flagEntries != 0 {
		n := r.uvarint()
		if n == 0 || n > uint64(len(free)) {
			r.fail()
			return free
		}
		m.Entries, free = free[:n:n], free[n:]
		d.entries(r, m)
	}

	m.Context = r.bytes(context)
	if flags&flagSnapshot != 0 {
		m.Snapshot = &raftpb.Snapshot{}
		if m.Snapshot.Metadata.Unmarshal(r.bytes(metadata)) != nil {
			r.fail()
		}
		m.Snapshot.Data = r.bytes(snapshot)
	}
	for i, n := range d.lengths {
		m.Entries[i].Data = r.bytes(uint64(n))
	}
	hasPayload := len(m.Entries) > 0 || len(m.Context) > 0 || m.Snapshot != nil
	d.aliasesFrame = d.aliasesFrame || hasPayload
	return free
}

// entries decodes the headers of the entries, but not their data.
func (d *decoder) entries(r *fields, m *raftpb.Message) {
	term, index := m.Term, m.Index
	for i := range m.Entries {
		word := r.bytes(entryBytesMin)
		if r.bad {
			return
		}
		w := binary.LittleEndian.Uint32(word)
		index++
		if w&entryExplicit != 0 {
			term, index = r.uvarint(), r.uvarint()
		}
		x := &m.Entries[i]
		x.Type = raftpb.EntryType(w & entryTypeMask)
		x.Term = term
		x.Index = index
		d.lengths = append(d.lengths, w>>entryLengthShift)
	}
}

// The fields type decodes values from the front of a byte slice. After the first truncated value, the bad flag is set
// and all reads return zero.
type fields struct {
	b   []byte
	bad bool
}

func (r *fields) fail() { r.b, r.bad = nil, true }

func (r *fields) uvarint() uint64 {
	if len(r.b) > 0 && r.b[0] < 0x80 {
		v := r.b[0]
		r.b = r.b[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// bytes returns the next n bytes, or nil if n is 0 or too large. The capacity is limited to n, so that an append cannot
// overwrite the following data.
func (r *fields) bytes(n uint64) []byte {
	if n > uint64(len(r.b)) {
		r.fail()
	}
	if n == 0 || r.bad {
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}
