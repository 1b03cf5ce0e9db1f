package proof

import "sync/atomic"

// LastValues checks the last value of every key of a compacted topic. It takes 8 bytes per key, regardless of the
// number of records. Keys are numbered from 0, and all records of a key must be in one partition.
//
// First the producers call Store and MayDelete, concurrently. After all of these calls, one reader calls See for each
// record in offset order, and then calls State for each key.
type LastValues []atomic.Uint64

// A key's word holds these fields, from the lowest bit: the KeyState according to the records read so far, the flag
// mayBeDeleted, and the Update with the highest offset.
const (
	stateMask    = 3
	mayBeDeleted = 1 << 2
	tombstoneBit = 1 << 3
	digestShift  = 4
	offsetShift  = 18
)

// Update describes a record by its offset, a digest of its producer and sequence number, and whether it is a tombstone.
// An Update with a higher offset is the greater number.
type Update uint64

// NewUpdate returns the Update of a record. The offset must be below 2^46 - 1.
func NewUpdate(h Header, offset int64, tombstone bool) Update {
	digest := (h.Seq ^ uint64(h.Producer)<<40) * 0x9e3779b97f4a7c15 >> (64 - (offsetShift - digestShift))
	u := Update(offset+1)<<offsetShift | Update(digest)<<digestShift
	if tombstone {
		u |= tombstoneBit
	}
	return u
}

func (u Update) offset() int64 { return int64(u>>offsetShift) - 1 }

func updateOf(word uint64) Update { return Update(word &^ (stateMask | mayBeDeleted)) }

// KeyState is the result of checking one key.
type KeyState uint8

const (
	KeyLost        KeyState = iota // the key has a value, but no record of the key was read
	KeyCorrect                     // the reader ended with the key's last value, or without a deleted key
	KeyStale                       // the reader ended with a record other than the key's last value
	KeyResurrected                 // the key was deleted, but the reader ended with an older value
	KeyUnused                      // no record of the key is known to be stored
)

// Store notes a record that is known to be stored.
func (t LastValues) Store(key int, u Update) {
	for {
		word := t[key].Load()
		if u <= updateOf(word) || t[key].CompareAndSwap(word, uint64(u)|word&mayBeDeleted) {
			return
		}
	}
}

// MayDelete notes a tombstone whose outcome is unknown. Compaction may then remove every record of the key.
func (t LastValues) MayDelete(key int) { t[key].Or(mayBeDeleted) }

// See notes a record that was read. The last argument is true if the record was passed to Store. Any other record, such
// as a record with an unknown outcome, may replace the key's last value.
func (t LastValues) See(key int, read Update, stored bool) {
	word := t[key].Load()
	last, state := updateOf(word), KeyStale
	switch {
	case read == last, !stored && read.offset() > last.offset(), last&read&tombstoneBit != 0:
		state = KeyCorrect
	case last&tombstoneBit != 0:
		state = KeyResurrected
	}
	t[key].Store(word&^stateMask | uint64(state))
}

// State returns the result for a key, and the offset at which the key's last record was acknowledged.
func (t LastValues) State(key int) (_ KeyState, offset int64) {
	word := t[key].Load()
	state, offset := KeyState(word&stateMask), updateOf(word).offset()
	switch {
	case offset < 0:
		return KeyUnused, offset
	case state == KeyLost && word&(tombstoneBit|mayBeDeleted) != 0:
		return KeyCorrect, offset
	}
	return state, offset
}
