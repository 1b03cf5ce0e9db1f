package partition

import (
	"hash/maphash"
	"math"
	"math/bits"

	"dyno/engine/ids"
)

// keyMap maps each key of the uncleaned records to the offset of its last record. It is a hash table of fixed size with
// linear probing. It stores 95 bits of a key's hash instead of the key. The seeds are random, so a client cannot choose
// keys that collide. With 10 million uncleaned keys and a billion records, one round mistakes a key for another key
// with a probability of about 3e-13.
type keyMap struct {
	slots []keySlot
	used  int
	base  ids.Offset
	seeds [2]maphash.Seed
}

type keySlot struct {
	hash  uint64
	check uint32 // the lowest bit is set if any record of the key is a tombstone
	after uint32 // the offset minus keyMap.base, plus 1; 0 if the slot is empty
}

const keySlotBytes = 16

// slotsFor returns the size of a table that holds the given number of keys, and is then 80 % full.
func slotsFor(keys int64) int64 { return keys + keys/4 + 1 }

// newKeyMap returns a table for up to the given number of records, starting at the base offset.
func newKeyMap(base ids.Offset, records, bytesMax int64) *keyMap {
	return &keyMap{
		slots: make([]keySlot, min(slotsFor(records), bytesMax/keySlotBytes)), base: base,
		seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
	}
}

// reserve reports whether the table has room for a batch. An empty table grows if necessary, because a round must
// clean at least one batch.
func (m *keyMap) reserve(b []byte) bool {
	need, end := slotsFor(int64(m.used)+int64(readInfo(b).Records)), endOffset(b)
	if m.used == 0 { // A long run of offsets without keys must not use up the map's range of offsets.
		m.base = baseOffset(b)
	}
	if m.used == 0 && need > int64(len(m.slots)) {
		m.slots = make([]keySlot, need)
	}
	return need <= int64(len(m.slots)) && end-m.base < math.MaxUint32
}

// find returns the slot of a key, or the empty slot in which the key belongs, and the key's hash.
func (m *keyMap) find(key []byte) (*keySlot, keySlot) {
	want := keySlot{hash: maphash.Bytes(m.seeds[0], key), check: uint32(maphash.Bytes(m.seeds[1], key)) &^ 1}
	i, _ := bits.Mul64(want.hash, uint64(len(m.slots)))
	for {
		if s := &m.slots[i]; s.after == 0 || s.hash == want.hash && s.check&^1 == want.check {
			return s, want
		}
		i++
		if i == uint64(len(m.slots)) {
			i = 0
		}
	}
}

// putAll adds the keys of a batch for which reserve has returned true. It passes each record to the sketches, which may
// be nil.
func (m *keyMap) putAll(b []byte, inflatedBytesMax int64, s *sketches) error {
	if readInfo(b).Attributes&attrControl != 0 {
		return nil
	}
	return eachRecord(b, inflatedBytesMax, func(r *Record) {
		previous := ids.Offset(-1)
		if r.Key != nil {
			previous = m.put(r.Key, r.Offset, r.Value == nil)
		}
		if s != nil {
			s.note(r, previous)
		}
	})
}

// put returns the offset of the key's previous record, or -1.
func (m *keyMap) put(key []byte, offset ids.Offset, tombstone bool) (previous ids.Offset) {
	s, want := m.find(key)
	want.check |= s.check & 1
	if tombstone {
		want.check |= 1
	}
	previous = m.base + ids.Offset(s.after) - 1
	if s.after == 0 {
		m.used++
		previous = -1
	}
	want.after = uint32(offset-m.base) + 1
	*s = want
	return previous
}

// supersedes reports whether the table knows a record with this key after the given offset, and whether it
// also knows a tombstone of the key.
func (m *keyMap) supersedes(key []byte, offset ids.Offset) (superseded, deleted bool) {
	if m.used == 0 || key == nil {
		return false, false
	}
	s, _ := m.find(key)
	superseded = s.after > 0 && m.base+ids.Offset(s.after-1) > offset
	return superseded, superseded && s.check&1 != 0
}
