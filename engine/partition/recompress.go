package partition

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

	"dyno/internal/crc32c"
)

// Recompress converts the batch b to the codec that a topic's compression.type requires. It returns b itself if b
// already uses that codec. In both cases it validates compressed records in the way that ParseBatch validates
// uncompressed records. level is Kafka's compression.*.level, or 0 for the default. Offsets, timestamps and producer
// fields are preserved, and the length and checksum are recomputed. A newly allocated result has no spare capacity.
//
// b must have passed ParseBatch. Recompress does not retain b, but may correct its largest timestamp in place.
// Recompress is safe for concurrent use, but is too slow to run on a Raft worker goroutine.
//
// It returns ErrInvalidBatch if the records cannot be decompressed or do not match the header. It returns
// ErrBatchTooLarge if the decompressed records exceed 64 MiB, or 256 MiB if the codec does not change. Source: Kafka's
// LogValidator.validateMessagesAndAssignOffsetsCompressed.
func Recompress(b []byte, codec Codec, level int) ([]byte, BatchInfo, error) {
	in := readInfo(b)
	from := Codec(in.Attributes & attrCodec)
	if from == codec {
		err := checkCompressed(b, &in)
		return b, in, err
	}
	records, err := inflateAll(from, b[headerBytes:])
	if err != nil {
		return nil, BatchInfo{}, err
	}
	w, err := walkRecords(records, in.Records)
	if err == nil && from != CodecNone && !w.dense {
		err = errOffsets
	}
	if err != nil {
		return nil, BatchInfo{}, err
	}
	out := make([]byte, headerBytes, headerBytes+len(records)/2)
	copy(out, b)
	if out, err = compress(out, codec, level, records); err != nil {
		return nil, BatchInfo{}, err
	}
	attrs := uint16(in.Attributes)&^attrCodec | uint16(codec)
	binary.BigEndian.PutUint32(out[posLength:], uint32(len(out)-lengthOverhead))
	binary.BigEndian.PutUint16(out[posAttrs:], attrs)
	binary.BigEndian.PutUint64(out[posMaxTime:], uint64(in.latest(w.latest)))
	binary.BigEndian.PutUint32(out[posCRC:], crc32c.Checksum(out[posAttrs:]))
	out = append(make([]byte, 0, len(out)), out...)
	return out, readInfo(out), nil
}

var errOffsets = fmt.Errorf("%w: record offset deltas are not consecutive from 0", ErrInvalidBatch)

// checkCompressed validates the records of a batch that is not recompressed, streaming them instead of holding them in
// memory.
func checkCompressed(b []byte, in *BatchInfo) error {
	if in.Attributes&attrCodec == 0 {
		return nil
	}
	return readRecords(b, func(r *bufio.Reader) error {
		w, err := walkStream(r, in.Records)
		if err == nil && !w.dense {
			err = errOffsets
		}
		if err == nil {
			in.setLatest(b, w.latest)
		}
		return err
	})
}

// inflateAll decompresses src into memory. With CodecNone it returns src.
func inflateAll(codec Codec, src []byte) (out []byte, err error) {
	if codec == CodecNone {
		return src, nil
	}
	err = inflate(codec, src, recompressBytesMax, func(r io.Reader) (err error) {
		out, err = io.ReadAll(r)
		return err
	})
	return out, err
}
