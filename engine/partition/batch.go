package partition

import (
	"encoding/binary"
	"fmt"
	"math"

	"dyno/engine/ids"
	"dyno/internal/crc32c"
)

// Byte positions of the fields of a v2 record batch. The CRC covers the bytes from posAttrs to the end, so the base
// offset and the leader epoch can be changed without recomputing the CRC. Source: Kafka's DefaultRecordBatch.
const (
	posBase      = 0
	posLength    = 8
	posEpoch     = 12
	posMagic     = 16
	posCRC       = 17
	posAttrs     = 21
	posLastDelta = 23
	posBaseTime  = 27
	posMaxTime   = 35
	posProducer  = 43
	posProdEpoch = 51
	posSequence  = 53
	posRecords   = 57
	headerBytes  = 61

	lengthOverhead = 12 // bytes that the length field does not count
)

// Attribute bits of a v2 record batch.
const (
	attrCodec         = 0x07
	attrAppendTime    = 1 << 3
	attrTransactional = 1 << 4
	attrControl       = 1 << 5
)

// ParseBatch checks that b is exactly one v2 record batch that a producer may send, verifies its CRC32C, and returns
// its header. It validates every record, so that consumers can read every batch in the log. If the largest timestamp in
// the header differs from that of the records (some clients send -1), ParseBatch corrects the header and the checksum
// in b. Compressed records are checked by Recompress instead. ParseBatch does not block or retain b, and never panics.
//
// It returns ErrOldMagic for a format before v2, and ErrCorruptBatch if bytes are missing or the checksum does not
// match. It returns ErrInvalidBatch if b holds more than one batch, or if the batch has a base offset other than 0,
// inconsistent counts, an unknown codec, a producer id without an epoch and a sequence, or the control or
// log-append-time flag. Source: Kafka 4.0 LogValidator.validateBatch, UnifiedLog.analyzeAndValidateRecords.
func ParseBatch(b []byte) (BatchInfo, error) {
	if err := checkFrame(b); err != nil {
		return BatchInfo{}, err
	}
	in := readInfo(b)
	if err := checkInfo(b, in); err != nil {
		return BatchInfo{}, err
	}
	if in.Attributes&attrCodec == 0 {
		w, err := walkRecords(b[headerBytes:], in.Records)
		if err != nil {
			return BatchInfo{}, err
		}
		in.setLatest(b, w.latest)
	}
	return in, nil
}

// latest returns the largest timestamp of a batch, given the largest timestamp delta of its records.
func (in *BatchInfo) latest(delta int64) int64 { return max(in.BaseTimestampMS+delta, noTime) }

// setLatest stores the largest timestamp in the header and updates the checksum. Source: Kafka's
// DefaultRecordBatch.setMaxTimestamp.
func (in *BatchInfo) setLatest(b []byte, delta int64) {
	if ms := in.latest(delta); ms != in.MaxTimestampMS {
		in.MaxTimestampMS = ms
		binary.BigEndian.PutUint64(b[posMaxTime:], uint64(ms))
		binary.BigEndian.PutUint32(b[posCRC:], crc32c.Checksum(b[posAttrs:]))
	}
}

// checkFrame checks the length field, the magic byte and the checksum of the record batch b.
func checkFrame(b []byte) error {
	if len(b) == 0 {
		return fmt.Errorf("%w: the record data is empty", ErrInvalidBatch)
	}
	if len(b) <= posMagic {
		return fmt.Errorf("%w: data of %d bytes is shorter than a batch header", ErrCorruptBatch, len(b))
	}
	switch magic := b[posMagic]; magic {
	case 0, 1:
		return fmt.Errorf("%w: the batch has magic byte %d", ErrOldMagic, magic)
	case 2:
	default:
		return fmt.Errorf("%w: unknown magic byte %d", ErrCorruptBatch, magic)
	}
	n := int64(int32(binary.BigEndian.Uint32(b[posLength:]))) + lengthOverhead
	switch {
	case n < headerBytes || n > int64(len(b)):
		return fmt.Errorf("%w: invalid batch length %d, received %d bytes", ErrCorruptBatch, n, len(b))
	case n < int64(len(b)):
		return fmt.Errorf("%w: %d unexpected bytes follow the first batch", ErrInvalidBatch, int64(len(b))-n)
	}
	want := binary.BigEndian.Uint32(b[posCRC:])
	if got := crc32c.Checksum(b[posAttrs:]); got != want {
		return fmt.Errorf("%w: computed checksum %08x, header has %08x", ErrCorruptBatch, got, want)
	}
	return nil
}

// checkInfo checks that the header fields are valid for a batch from a producer.
func checkInfo(b []byte, in BatchInfo) error {
	var what string
	switch {
	case binary.BigEndian.Uint64(b[posBase:]) != 0:
		what = "base offset is not 0"
	case in.Records <= 0 || int64(in.Records) != int64(in.LastOffsetDelta)+1:
		what = "record count does not match the last offset delta"
	case in.Attributes&attrControl != 0:
		what = "producers must not send control batches"
	case in.Transactional() && in.ProducerID < 0:
		what = "transactional batch has no producer id"
	case in.Attributes&attrAppendTime != 0:
		what = "producers must not set the LogAppendTime flag"
	case Codec(in.Attributes&attrCodec) > CodecZstd:
		what = "unknown compression codec"
	case in.ProducerID < ids.NoProducer:
		what = "negative producer id"
	case in.ProducerID >= 0 && (in.ProducerEpoch < 0 || in.BaseSequence < 0):
		what = "batch has a producer id but lacks the epoch or the sequence"
	default:
		return nil
	}
	return fmt.Errorf("%w: %s", ErrInvalidBatch, what)
}

// varint decodes a zigzag varint and returns its value v and its width w. If w <= 0, b has no valid varint. There is a
// fast path for varints of one and two bytes, which cover nearly all record lengths and deltas.
func varint(b []byte) (v int64, w int) {
	if len(b) > 1 {
		if b[0] < 0x80 {
			return int64(b[0]>>1) ^ -int64(b[0]&1), 1
		}
		if b[1] < 0x80 {
			u := uint64(b[0]&0x7f) | uint64(b[1])<<7
			return int64(u>>1) ^ -int64(u&1), 2
		}
	}
	return binary.Varint(b)
}

// readInfo decodes the header of a batch that has passed checkFrame.
func readInfo(b []byte) BatchInfo {
	_ = b[headerBytes-1]
	return BatchInfo{
		Bytes:           lengthOverhead + int(int32(binary.BigEndian.Uint32(b[posLength:]))),
		Attributes:      int16(binary.BigEndian.Uint16(b[posAttrs:])),
		LastOffsetDelta: int32(binary.BigEndian.Uint32(b[posLastDelta:])),
		BaseTimestampMS: int64(binary.BigEndian.Uint64(b[posBaseTime:])),
		MaxTimestampMS:  int64(binary.BigEndian.Uint64(b[posMaxTime:])),
		ProducerID:      ids.ProducerID(binary.BigEndian.Uint64(b[posProducer:])),
		ProducerEpoch:   int16(binary.BigEndian.Uint16(b[posProdEpoch:])),
		BaseSequence:    int32(binary.BigEndian.Uint32(b[posSequence:])),
		Records:         int32(binary.BigEndian.Uint32(b[posRecords:])),
	}
}

// Header decodes the header of a batch, without validating it. b must have at least HeadBytes.
func Header(b []byte) BatchInfo { return readInfo(b) }

// BatchRange returns the offsets [base, end) of a complete stored batch.
func BatchRange(b []byte) (base, end ids.Offset) { return baseOffset(b), endOffset(b) }

func baseOffset(b []byte) ids.Offset { return ids.Offset(binary.BigEndian.Uint64(b[posBase:])) }

func leaderEpoch(b []byte) ids.LeaderEpoch {
	return ids.LeaderEpoch(binary.BigEndian.Uint32(b[posEpoch:]))
}

// stamp writes the base offset and leader epoch into b. The checksum does not cover them.
func stamp(b []byte, base ids.Offset, epoch ids.LeaderEpoch) {
	binary.BigEndian.PutUint64(b[posBase:], uint64(base))
	binary.BigEndian.PutUint32(b[posEpoch:], uint32(epoch))
}

// SetAppendTime marks b as using log append time, so that all its records have the timestamp nowMS. It modifies b in
// place, recomputes the CRC (a second pass over the batch), and returns the updated header. b must have passed
// ParseBatch. Source: Kafka's DefaultRecordBatch.setMaxTimestamp.
func SetAppendTime(b []byte, nowMS int64) BatchInfo {
	attrs := binary.BigEndian.Uint16(b[posAttrs:]) | attrAppendTime
	binary.BigEndian.PutUint16(b[posAttrs:], attrs)
	binary.BigEndian.PutUint64(b[posMaxTime:], uint64(nowMS))
	binary.BigEndian.PutUint32(b[posCRC:], crc32c.Checksum(b[posAttrs:]))
	return readInfo(b)
}

// lastSequence returns the sequence number of a batch's last record. Sequence numbers wrap from 2^31-1 to 0. Source:
// Kafka's DefaultRecordBatch.incrementSequence.
func lastSequence(first, lastOffsetDelta int32) int32 {
	if first > math.MaxInt32-lastOffsetDelta {
		return lastOffsetDelta - (math.MaxInt32 - first) - 1
	}
	return first + lastOffsetDelta
}
