package partition

import (
	"encoding/binary"
	"fmt"
	"io"

	"dyno/engine/ids"
)

// Record is one record of a batch, as log compaction sees it. Its slices alias the batch's decompressed records.
type Record struct {
	Offset      ids.Offset
	TimestampMS int64
	Key, Value  []byte // nil if the field is null

	timeDelta int64
	rest      []byte // the encoded key, value and headers
}

// EachRecord calls the callback for each record of a stored batch. It holds the decompressed records in memory, and is
// safe for concurrent use. Errors: ErrInvalidBatch, ErrBatchTooLarge.
func EachRecord(b []byte, each func(r *Record)) error { return eachRecord(b, inflatedBytesMax, each) }

func eachRecord(b []byte, bytesMax int64, each func(r *Record)) error {
	in, data := readInfo(b), b[headerBytes:]
	if codec := Codec(in.Attributes & attrCodec); codec != CodecNone {
		err := inflate(codec, b[headerBytes:], bytesMax, func(r io.Reader) (err error) {
			data, err = io.ReadAll(r)
			return err
		})
		if err != nil {
			return err
		}
	}
	// As in Kafka, the position of a record decides its offset if the batch is dense.
	dense := in.Records-1 == in.LastOffsetDelta
	all, r := decoder{b: data}, new(Record)
	for i := range in.Records {
		d := decoder{b: all.nullable()}
		d.u8()
		r.timeDelta = d.varint()
		r.Offset, r.rest = baseOffset(b)+ids.Offset(d.varint()), d.b
		r.Key, r.Value = d.nullable(), d.nullable()
		if d.short {
			return fmt.Errorf("%w: record %d of %d: %w", ErrInvalidBatch, i, in.Records, errTruncated)
		}
		if dense {
			r.Offset = baseOffset(b) + ids.Offset(i)
		}
		r.TimestampMS = in.BaseTimestampMS + r.timeDelta
		if in.Attributes&attrAppendTime != 0 {
			r.TimestampMS = in.MaxTimestampMS
		}
		each(r)
	}
	return nil
}

// appendTo encodes the record for a batch with the given base offset.
func (r *Record) appendTo(b []byte, base ids.Offset) []byte {
	var buf [1 + 2*binary.MaxVarintLen64]byte
	head := appendVarints(buf[:1], r.timeDelta, int64(r.Offset-base))
	return append(append(binary.AppendVarint(b, int64(len(head)+len(r.rest))), head...), r.rest...)
}

// MissingKeys returns the positions of up to limit records of a batch that have no key. A compacted topic refuses such
// records. MissingKeys is safe for concurrent use. Errors: ErrInvalidBatch, ErrBatchTooLarge.
func MissingKeys(b []byte, limit int) (out []int32, err error) {
	err = eachRecord(b, recompressBytesMax, func(r *Record) {
		if r.Key == nil && len(out) < limit {
			out = append(out, int32(r.Offset-baseOffset(b)))
		}
	})
	return out, err
}

// filter removes records from batches. It reuses its memory.
type filter struct{ records []byte }

// apply returns a cleaned batch with the records of b that the callback accepts, or nil if there are none. If last is
// true, the result ends where b ends, and a marker is kept too.
func (f *filter) apply(b []byte, last bool, inflatedBytesMax int64, keep func(*Record) bool) ([]byte, error) {
	old, base := readInfo(b), baseOffset(b)
	if old.Attributes&attrControl != 0 {
		if last {
			return b, nil
		}
		return nil, nil
	}
	in := old
	in.Attributes &^= attrTransactional
	in.ProducerID = ids.NoProducer
	in.ProducerEpoch = -1
	in.BaseSequence = -1
	in.Records = 0
	in.MaxTimestampMS = noTime
	f.records = f.records[:0]
	err := eachRecord(b, inflatedBytesMax, func(r *Record) {
		if keep(r) {
			f.records = r.appendTo(f.records, base)
			in.Records, in.LastOffsetDelta = in.Records+1, int32(r.Offset-base)
			in.MaxTimestampMS = max(in.MaxTimestampMS, r.TimestampMS)
		}
	})
	if err != nil || in.Records == 0 {
		return nil, err
	}
	if last {
		in.LastOffsetDelta = old.LastOffsetDelta
	}
	out := append(make([]byte, 0, min(len(b), headerBytes+len(f.records))), b[:headerBytes]...)
	if in.Records == old.Records {
		out = append(out, b[headerBytes:]...)
	} else if out, err = compress(out, Codec(in.Attributes&attrCodec), 0, f.records); err != nil {
		return nil, err
	}
	return in.seal(out), nil
}
