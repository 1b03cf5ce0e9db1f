package partition

import (
	"hash/maphash"
	"math"
	"math/bits"

	"dyno/engine/ids"
)

// keyMap maps each key of the uncleaned records to the offset of its last record. It is a hash table of fixed size with
// linear probing. It stores 96 bits of a key's hash instead of the key. The seeds are random, so a client cannot choose
// keys that collide. With 10 million uncleaned keys and a billion records, one pass mistakes a key for another key with
// a probability of about 1e-13.
type keyMap struct {
	slots []keySlot
	used  int
	base  ids.Offset
	seeds [2]maphash.Seed
}

type keySlot struct {
	hash  uint64
	check uint32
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

// reserve reports whether the table has room for a batch with the given number of records and end offset. An empty
// table grows if necessary, because a pass must clean at least one batch.
func (m *keyMap) reserve(records int32, end ids.Offset) bool {
	need := slotsFor(int64(m.used) + int64(records))
	if m.used == 0 && need > int64(len(m.slots)) {
		m.slots = make([]keySlot, need)
	}
	return need <= int64(len(m.slots)) && end-m.base < math.MaxUint32
}

// find returns the slot of a key, or the empty slot in which the key belongs, and the key's hash.
func (m *keyMap) find(key []byte) (*keySlot, keySlot) {
	want := keySlot{hash: maphash.Bytes(m.seeds[0], key), check: uint32(maphash.Bytes(m.seeds[1], key))}
	i, _ := bits.Mul64(want.hash, uint64(len(m.slots)))
	for {
		if s := &m.slots[i]; s.after == 0 || s.hash == want.hash && s.check == want.check {
			return s, want
		}
		if i++; i == uint64(len(m.slots)) {
			i = 0
		}
	}
}

func (m *keyMap) put(key []byte, offset ids.Offset) {
	s, want := m.find(key)
	if s.after == 0 {
		m.used++
	}
	want.after = uint32(offset-m.base) + 1
	*s = want
}

// supersedes reports whether the table knows a record with this key after the given offset.
func (m *keyMap) supersedes(key []byte, offset ids.Offset) bool {
	if m.used == 0 {
		return false
	}
	s, _ := m.find(key)
	return s.after > 0 && m.base+ids.Offset(s.after-1) > offset
}
