package partition

import (
	"encoding/binary"
	"fmt"

	"dyno/engine/ids"
	"dyno/internal/crc32c"
)

// Each checkpoint of the cold tier stores the partition's state as a blob in this big-endian format (sizes in bytes):
//
//	version 1 (1), seen index (8), log start (8), clock ms (8)
//	epochs (4), each: epoch (4), start offset (8)
//	producers (4), least recently active first, each:
//	    id (8), seen ms (8), epoch (2), memos (1), each, oldest first:
//	        base (8), max ms (8), first sequence (4), last offset delta (4)
//	crc32c of the preceding bytes (4)
//
// checkpoint_extension.go describes versions 2 and 4, which add transactions and log compaction. Version 3 is written
// after a command of kindKeep, which requires cluster level 9. It puts two fields before a state of another version,
// and the checksum covers them too:
//
//	version 3 (1), expiry of producers in ms (8)
//
// The blob holds the state that cannot be recovered from the batches. The "seen index" is the last entry that had been
// applied when State was called. The cold tier ends at or before that entry. After a restart, the entries between the
// end of the cold tier and the seen index are therefore applied to a state that already includes them.
//
// Applying these entries a second time leads to the correct state. The producer table, the clock and the log start
// ignore every entry that the checkpointed state already includes (those up to the seen index). The offsets, the index
// and the epochs are rebuilt from the end of the cold tier, and existing epochs are kept. All entries up to the seen
// index are committed, so the replayed entries are the same as before the restart. The replica cannot lead until it has
// replayed them, because a leader must first apply an entry of its own term, and that entry follows them in the log.
const (
	stateVersion  = 1
	stateKeeps    = 3
	keepsBytes    = 9
	stateHeader   = 25
	epochBytes    = 12
	producerBytes = 19
	memoBytes     = 24
)

// State encodes the producer table, the leader epochs and the log start as of the last applied entry, for a checkpoint
// of the cold tier. Call it after writing the entries to the cold tier and before Checkpoint. It is safe for concurrent
// use and waits for a running Apply.
func (p *Partition) State() []byte {
	p.applying.Lock()
	defer p.applying.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	t := &p.producers
	b := make([]byte, 0, keepsBytes+stateHeader+8+len(p.epochs)*epochBytes+t.encodedBytes()+4)
	if t.keeps {
		b = binary.BigEndian.AppendUint64(append(b, stateKeeps), uint64(t.expiryMS))
	}
	b = append(b, stateVersion)
	if p.stepped {
		b[len(b)-1] = stateStepped
	} else if p.extended {
		b[len(b)-1] = stateExtended
	}
	b = binary.BigEndian.AppendUint64(b, uint64(max(p.applied, p.seen)))
	b = binary.BigEndian.AppendUint64(b, uint64(p.start))
	b = binary.BigEndian.AppendUint64(b, uint64(t.clockMS))
	b = binary.BigEndian.AppendUint32(b, uint32(len(p.epochs)))
	for _, e := range p.epochs {
		b = binary.BigEndian.AppendUint32(b, uint32(e.epoch))
		b = binary.BigEndian.AppendUint64(b, uint64(e.start))
	}
	b = t.encode(b, p.extended)
	if p.extended {
		b = p.appendExtension(b)
	}
	return binary.BigEndian.AppendUint32(b, crc32c.Checksum(b))
}

// encodedBytes returns the size of the producers in version 1.
func (t *producers) encodedBytes() (n int) {
	for s := t.oldest; s != none; s = t.all[s].newer {
		n += producerBytes + int(t.all[s].n)*memoBytes
	}
	return n
}

func (t *producers) encode(b []byte, extended bool) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(t.slots)))
	for s := t.oldest; s != none; s = t.all[s].newer {
		p := &t.all[s]
		b = binary.BigEndian.AppendUint64(b, uint64(p.id))
		b = binary.BigEndian.AppendUint64(b, uint64(p.seenMS))
		b = binary.BigEndian.AppendUint16(b, uint16(p.epoch))
		b = append(b, p.n)
		for i := uint8(0); i < p.n; i++ {
			m := &p.memos[(p.head+i)%rememberedBatches]
			b = binary.BigEndian.AppendUint64(b, uint64(m.base))
			b = binary.BigEndian.AppendUint64(b, uint64(m.maxMS))
			b = binary.BigEndian.AppendUint32(b, uint32(m.firstSeq))
			b = binary.BigEndian.AppendUint32(b, uint32(m.delta))
		}
		if extended {
			b = append(appendVarints(b, p.markerMS, int64(p.coordinatorEpoch)), 0)
			if p.open {
				b[len(b)-1] = 1
			}
		}
	}
	return b
}

// restore loads the partition's state from the output of State. Empty input means an empty log. restore never panics.
func (p *Partition) restore(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	d, err := openState(b)
	if err != nil {
		return err
	}
	version := b[0]
	if version == stateKeeps {
		p.producers.keeps = true
		p.producers.expiryMS = int64(d.u64())
		version = d.u8()
		knownVersion := version == stateVersion || version == stateExtended || version == stateStepped
		d.bad = p.producers.expiryMS < 0 || !knownVersion
	}
	p.stepped = version == stateStepped
	p.extended = version == stateExtended || p.stepped
	p.transactional = p.extended
	p.seen = ids.LogIndex(d.u64())
	p.start = ids.Offset(d.u64())
	p.producers.clockMS = int64(d.u64())
	last := ids.LeaderEpoch(-1)
	for n := d.count(epochBytes); n > 0; n-- {
		e := epochStart{ids.LeaderEpoch(d.u32()), ids.Offset(d.u64())}
		if e.epoch <= last || e.start < 0 {
			return fmt.Errorf("%w: invalid leader epoch %d with start offset %d (the previous epoch is %d)",
				ErrCheckpoint, e.epoch, e.start, last)
		}
		last = e.epoch
		p.epochs = append(p.epochs, e)
	}
	n := d.count(producerBytes)
	p.producers.resize(n)
	for ; n > 0 && !d.short; n-- {
		p.producers.decode(d, p.extended)
	}
	if p.extended {
		p.restoreExtension(d)
	}
	wrongLength := d.short || len(d.b) > 0
	if wrongLength || p.start < 0 || d.bad {
		return fmt.Errorf("%w: the state has an out-of-range field or a wrong length", ErrCheckpoint)
	}
	return nil
}

func openState(b []byte) (*decoder, error) {
	if len(b) < stateHeader+12 || b[0] < stateVersion || b[0] > stateStepped {
		return nil, fmt.Errorf("%w: the state is too short (%d bytes) or has an unknown version (%d)",
			ErrCheckpoint, len(b), b[0])
	}
	body := b[:len(b)-4]
	if crc32c.Checksum(body) != binary.BigEndian.Uint32(b[len(body):]) {
		return nil, fmt.Errorf("%w: checksum mismatch", ErrCheckpoint)
	}
	return &decoder{b: body[1:]}, nil
}

// decode reads one producer from a checkpoint and adds it to the table as the most recently active producer.
func (t *producers) decode(d *decoder, extended bool) {
	id := ids.ProducerID(d.u64())
	seen := int64(d.u64())
	epoch := int16(d.u16())
	n := d.u8()
	_, duplicate := t.slots[id]
	negative := id < 0 || epoch < 0
	wrongMemoCount := n == 0 && !extended || n > rememberedBatches
	if duplicate || negative || wrongMemoCount {
		d.bad, d.b = true, nil
		d.short = true
		return
	}
	p := t.touch(id)
	p.seenMS, p.epoch = seen, epoch
	for ; n > 0; n-- {
		m := batchMemo{base: ids.Offset(d.u64()), maxMS: int64(d.u64()), firstSeq: int32(d.u32()),
			delta: int32(d.u32())}
		if m.base < 0 || m.firstSeq < 0 || m.delta < 0 {
			d.bad = true
		}
		p.add(m)
	}
	if extended {
		p.markerMS, p.coordinatorEpoch = d.varint(), int32(d.varint())
		t.setOpen(p, d.u8() == 1)
	}
}

// decoder reads fixed-size fields. A read past the end of the data sets the short flag and returns zeros.
type decoder struct {
	b          []byte
	short, bad bool
}

func (d *decoder) take(n int) []byte {
	if len(d.b) < n {
		d.short, d.b = true, nil
		return make([]byte, n)
	}
	v := d.b[:n]
	d.b = d.b[n:]
	return v
}

func (d *decoder) u8() uint8   { return d.take(1)[0] }
func (d *decoder) u16() uint16 { return binary.BigEndian.Uint16(d.take(2)) }
func (d *decoder) u32() uint32 { return binary.BigEndian.Uint32(d.take(4)) }
func (d *decoder) u64() uint64 { return binary.BigEndian.Uint64(d.take(8)) }

// count reads the number of items in a list. It checks that the remaining data can hold that many items, if each item
// takes at least size bytes.
func (d *decoder) count(size int) int {
	n := int(d.u32())
	if n > len(d.b)/size {
		d.short, d.b = true, nil
		return 0
	}
	return n
}

// Moved records that all entries up to and including upTo are checkpointed in the cold tier. From then on, their
// batches are read from the cold tier. Call Moved before the entries are truncated from the log. It is safe for
// concurrent use.
func (p *Partition) Moved(upTo ids.LogIndex) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.index.drop(upTo)
	p.moved = max(p.moved, upTo)
}
