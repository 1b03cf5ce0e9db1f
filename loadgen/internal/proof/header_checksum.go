// Package proof detects whether a cluster lost, duplicated, reordered or changed records. It defines the header that
// every record carries, the producer's ledger of outcomes, and the reader's set of seen records.
package proof

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A record's value starts with this little-endian header, which is HeaderBytes long:
//
//	 0  u32 magic "dyL1", or "dyH" and the number of record headers that the checksum covers
//	 4  u32 crc32c: the body after the header, then the covered record headers, then header bytes 8..40, then the key
//	 8  u64 run id
//	16  u32 producer
//	20  u32 partition the producer chose
//	24  u64 sequence within (producer, partition), from 0 without gaps
//	32  i64 intended start, ns on the run's clock; the lowest 12 bits depend on the record's timestamp instead
//
// The checksum covers the body first. The body's checksum can therefore be computed once, and each reuse of the buffer
// hashes only 32 header bytes and the key. A record header that a proxy appends is not covered.
//
// If the value must stay unchanged, the header is detached: it is the value of a record header named Detached, and the
// whole value is the body. If the value begins with the same bytes, the record header is only a copy.
const (
	Detached    = "dyno"
	CoveredMax  = 255
	coversMagic = 0x487964 // "dyH"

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
	Covered   uint8 // how many of the record's first record headers the checksum covers
}

// The tag of a timestamp is its remainder modulo a prime, so that no round shift of the timestamp keeps the tag. The
// checksum cannot cover the timestamp, because a broker may replace it with the time of the append.
const tagBits, tagModulus = 12, 4093

// Tag makes the header depend on the record's timestamp. That raises Intended by about 4 us at most.
func (h *Header) Tag(ms int64) {
	h.Intended += (int64(uint64(ms)%tagModulus) - h.Intended) & (1<<tagBits - 1)
}

// Retimed reports whether a record's timestamp has changed since its header was tagged, although the record does not
// say that a broker has set it.
func (h *Header) Retimed(r *kgo.Record) bool {
	ms := r.Timestamp.UnixMilli()
	return r.Attrs.TimestampType() == 0 && (ms <= 0 || h.Intended&(1<<tagBits-1) != ms%tagModulus)
}

// BodyCRC returns the checksum of the part of a value after the header. That part stays the same when the header is
// rewritten.
func BodyCRC(value []byte) uint32 { return Checksum(0, value[HeaderBytes:]) }

// Checksum extends a checksum, which starts at 0, by the given bytes.
func Checksum(crc uint32, b []byte) uint32 { return crc32.Update(crc, castagnoli, b) }

// Flatten returns the bytes by which a checksum covers the given record headers.
func Flatten(headers []kgo.RecordHeader) []byte { return AppendFlattened(nil, headers) }

// AppendFlattened is like Flatten, but appends to b.
func AppendFlattened(b []byte, headers []kgo.RecordHeader) []byte {
	for _, h := range headers {
		b = append(binary.AppendUvarint(b, uint64(len(h.Key))), h.Key...)
		b = append(binary.AppendUvarint(b, uint64(len(h.Value))), h.Value...)
	}
	return b
}

// Stamp writes the header over value[:HeaderBytes]. The last argument must be the checksum of the body and the covered
// record headers. Stamp does not retain its arguments.
func (h *Header) Stamp(value, key []byte, body uint32) {
	b := value[:HeaderBytes]
	binary.LittleEndian.PutUint32(b, headerMagic)
	if h.Covered > 0 {
		binary.LittleEndian.PutUint32(b, coversMagic|uint32(h.Covered)<<24)
	}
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

// Decode parses the header of a record and verifies the whole record. It accepts any input. If the verdict is Corrupt,
// the header's fields are arbitrary and must not be used as indexes.
func Decode(r *kgo.Record) (h Header, v Verdict) {
	header, body := split(r)
	if header == nil {
		return Header{}, Foreign
	}
	h = parse(header)
	if int(h.Covered) > len(r.Headers) {
		return h, Corrupt
	}
	crc := Checksum(0, body)
	if h.Covered > 0 {
		crc = Checksum(crc, Flatten(r.Headers[:h.Covered]))
	}
	if Checksum(Checksum(crc, header[8:]), r.Key) != binary.LittleEndian.Uint32(header[4:]) {
		return h, Corrupt
	}
	return h, Intact
}

// Peek reads the header's fields without checking them. It returns the zero value if the record has no header.
func Peek(r *kgo.Record) Header {
	if header, _ := split(r); header != nil {
		return parse(header)
	}
	return Header{}
}

// split returns the header and the body of a record, or nil if no load generator wrote the record.
func split(r *kgo.Record) (header, body []byte) {
	for i := len(r.Headers) - 1; i >= 0; i-- { // the user's own record headers come first, and may have the same name
		if h := &r.Headers[i]; h.Key == Detached && len(h.Value) == HeaderBytes && hasMagic(h.Value) {
			if bytes.HasPrefix(r.Value, h.Value) {
				break
			}
			return h.Value, r.Value
		}
	}
	if len(r.Value) >= HeaderBytes && hasMagic(r.Value) {
		return r.Value[:HeaderBytes], r.Value[HeaderBytes:]
	}
	return nil, nil
}

func hasMagic(header []byte) bool {
	magic := binary.LittleEndian.Uint32(header)
	return magic == headerMagic || magic&0xffffff == coversMagic && header[3] > 0
}

func parse(header []byte) Header {
	h := Header{
		Run:       binary.LittleEndian.Uint64(header[8:]),
		Producer:  binary.LittleEndian.Uint32(header[16:]),
		Partition: binary.LittleEndian.Uint32(header[20:]),
		Seq:       binary.LittleEndian.Uint64(header[24:]),
		Intended:  int64(binary.LittleEndian.Uint64(header[32:])),
	}
	if binary.LittleEndian.Uint32(header) != headerMagic {
		h.Covered = header[3]
	}
	return h
}
