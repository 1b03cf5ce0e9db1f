// Package proof detects whether a cluster lost, duplicated, reordered or changed records. It defines the header that
// every record carries, the producer's ledger of outcomes, and the reader's set of seen records.
package proof

import (
	"encoding/binary"
	"hash/crc32"
)

// A record's value starts with this little-endian header, which is HeaderBytes long:
//
//	 0  u32 magic "dyL1"
//	 4  u32 crc32c: the body after the header, then header bytes 8..40, then the key
//	 8  u64 run id
//	16  u32 producer
//	20  u32 partition the producer chose
//	24  u64 sequence within (producer, partition), from 0 without gaps
//	32  i64 intended start, ns on the run's clock
//
// The checksum covers the body first. The body's checksum can therefore be computed once, and each reuse of the buffer
// hashes only 32 header bytes and the key.
const (
	HeaderBytes = 40
	headerMagic = 0x314c7964 // "dyL1"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header is the start of every generated record's value, and identifies the record.
type Header struct {
	Run       uint64
	Producer  uint32
	Partition uint32
	Seq       uint64
	Intended  int64
}

// BodyCRC returns the checksum of the part of a value after the header. That part stays the same when the header is
// rewritten.
func BodyCRC(value []byte) uint32 {
	return crc32.Update(0, castagnoli, value[HeaderBytes:])
}

// Stamp writes the header over value[:HeaderBytes]. The last argument must be BodyCRC(value). Stamp does not retain
// its arguments.
func (h *Header) Stamp(value, key []byte, body uint32) {
	b := value[:HeaderBytes]
	binary.LittleEndian.PutUint32(b, headerMagic)
	binary.LittleEndian.PutUint64(b[8:], h.Run)
	binary.LittleEndian.PutUint32(b[16:], h.Producer)
	binary.LittleEndian.PutUint32(b[20:], h.Partition)
	binary.LittleEndian.PutUint64(b[24:], h.Seq)
	binary.LittleEndian.PutUint64(b[32:], uint64(h.Intended))
	crc := crc32.Update(body, castagnoli, b[8:])
	if len(key) > 0 {
		crc = crc32.Update(crc, castagnoli, key)
	}
	binary.LittleEndian.PutUint32(b[4:], crc)
}

// Verdict is the result of checking a record's magic number and checksum.
type Verdict uint8

const (
	Foreign Verdict = iota // not written by a load generator
	Corrupt                // has the magic number, but the checksum is wrong
	Intact
)

// Decode parses the header of a value and verifies the whole record. It accepts any input. If the verdict is Corrupt,
// the header's fields are arbitrary and must not be used as indexes.
func Decode(value, key []byte) (h Header, v Verdict) {
	if len(value) < HeaderBytes || binary.LittleEndian.Uint32(value) != headerMagic {
		return Header{}, Foreign
	}
	h = Peek(value)
	crc := crc32.Update(BodyCRC(value), castagnoli, value[8:HeaderBytes])
	if len(key) > 0 {
		crc = crc32.Update(crc, castagnoli, key)
	}
	if crc != binary.LittleEndian.Uint32(value[4:]) {
		return h, Corrupt
	}
	return h, Intact
}

// Peek reads the header's fields without checking them. The value must contain a whole header.
func Peek(value []byte) Header {
	return Header{
		Run:       binary.LittleEndian.Uint64(value[8:]),
		Producer:  binary.LittleEndian.Uint32(value[16:]),
		Partition: binary.LittleEndian.Uint32(value[20:]),
		Seq:       binary.LittleEndian.Uint64(value[24:]),
		Intended:  int64(binary.LittleEndian.Uint64(value[32:])),
	}
}
