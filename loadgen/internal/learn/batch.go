package learn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	batchHeaderBytes = 61
	lengthEnd        = 12 // a batch begins with its offset and its length, which counts the remaining bytes
	magicAt          = 16
	// decompressedMax limits the size of a batch after decompression.
	decompressedMax = 64 << 20

	codecBits, appendTimeBit, transactionalBit, controlBit = 0x07, 0x08, 0x10, 0x20
)

// codecNames holds the name of each codec by its number.
var codecNames = [...]string{"none", "gzip", "snappy", "lz4", "zstd"}

var errDamaged = errors.New("a batch is damaged")

// batch describes a record batch without its contents.
type batch struct {
	next                   int64 // the offset after the batch
	count                  int   // of all records
	wire, raw              int   // the size as stored, and the size of the records without compression
	codec                  int
	producer               int64
	transactional, control bool
	aborts                 bool     // the batch is the marker of an aborted transaction
	records                []record // only the records in the requested range
}

// record describes a record without its contents.
type record struct {
	offset, millis int64
	keyHash        uint64
	key, value     int32 // sizes; -1 means null
	headers, raw   int32 // the encoded size of the record headers, and of the whole record
}

// decode describes the first batch in data, with the records whose offsets are in [from, to). It returns io.EOF if data
// holds no whole batch. After any other error, rest and b.next allow the caller to skip the batch.
func (s *source) decode(data []byte, from, to int64) (b batch, rest []byte, err error) {
	if len(data) <= magicAt {
		return b, nil, io.EOF
	}
	size := lengthEnd + int64(binary.BigEndian.Uint32(data[lengthEnd-4:]))
	if size > int64(len(data)) {
		return b, nil, io.EOF
	}
	b.next = int64(binary.BigEndian.Uint64(data)) + 1
	b.wire = int(size)
	rest = data[size:]
	var h kmsg.RecordBatch
	if data[magicAt] != 2 {
		return b, rest, errors.New("a batch has the message format of Kafka 0.10 or older")
	} else if h.ReadFrom(data[:size]) != nil || int(h.Attributes&codecBits) >= len(codecNames) {
		return b, rest, errDamaged
	}
	b.next += int64(h.LastOffsetDelta)
	b.count = int(h.NumRecords)
	b.codec = int(h.Attributes & codecBits)
	b.producer = h.ProducerID
	b.transactional, b.control = h.Attributes&transactionalBit != 0, h.Attributes&controlBit != 0
	if b.count <= 0 { // compaction can leave an empty batch
		return b, rest, nil
	}
	raw, err := s.cl.OptValue(kgo.WithDecompressor).(kgo.Decompressor).Decompress(h.Records,
		kgo.CompressionCodecType(b.codec))
	if errors.Is(err, kgo.ErrMaxDecompress) {
		b.raw = decompressedMax
		return b, rest, fmt.Errorf("a batch has more than %d MiB after decompression", decompressedMax>>20)
	} else if err != nil {
		return b, rest, errDamaged
	}
	b.raw = len(raw)
	return b, rest, b.readRecords(&h, raw, from, to)
}

// readRecords describes the records in [from, to). It allocates nothing for a count that a record claims.
func (b *batch) readRecords(h *kmsg.RecordBatch, raw []byte, from, to int64) error {
	all, hash := kbin.Reader{Src: raw}, fnv.New64a()
	for range b.count {
		before := len(all.Src)
		in := kbin.Reader{Src: all.VarintBytes()}
		in.Int8() // attributes
		r := record{raw: int32(before - len(all.Src)), millis: h.FirstTimestamp + in.Varlong()}
		r.offset = h.FirstOffset + int64(in.Varint())
		key, value := in.VarintBytes(), in.VarintBytes()
		in.Varint() // skip the number of headers
		if !in.Ok() || len(b.records) >= probeOffsetsMax {
			return errDamaged
		}
		if r.offset < from {
			continue
		} else if r.offset >= to {
			break
		}
		if h.Attributes&appendTimeBit != 0 {
			r.millis = h.MaxTimestamp
		}
		hash.Reset()
		hash.Write(key)
		r.keyHash = hash.Sum64()
		r.key = nullableLen(key)
		r.value = nullableLen(value)
		r.headers = int32(len(in.Src))
		b.aborts = b.control && len(key) == 4 && binary.BigEndian.Uint16(key[2:]) == 0
		b.records = append(b.records, r)
	}
	return nil
}

func nullableLen(b []byte) int32 {
	if b == nil {
		return -1
	}
	return int32(len(b))
}
