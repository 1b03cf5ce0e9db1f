package partition

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"dyno/engine/ids"
	"dyno/internal/crc32c"
	"dyno/internal/mutant"
)

// A topic that is being restored (Settings.Restoring) accepts only batches that another cluster stored, at their
// original offsets. The Restore function prepares such batches:
//
//  - A special leader epoch marks the batch as coming from a backup. Producers leave that field at 0 or -1, so no
//    producer writes to the topic by accident.
//  - The base offset must equal the log end, so a batch that is sent twice is accepted only once.
//  - The producer ID and sequence are cleared, because the new cluster assigns the same IDs to other producers. The
//    transactional flag of records is cleared too, because a backup holds only committed records.
//  - Markers and aborted records are replaced with placeholders, which belong to no producer (see Placeholder).
//
// If the first records of a partition were deleted, the restored partition begins with empty batches that span the
// missing offsets (see Gap). They are ordinary batches in every other respect, so files, snapshots and replicas need no
// special handling. The empty batches are deleted once the log start passes them.
//
// Compaction and aborted records leave gaps between the batches of a backup. Some clients cannot get past an empty
// batch, so the next batch spans such a gap (see Widen). That batch is sparse: it has fewer records than offsets.
// Sparse batches require cluster level 8, and placeholders require level 9.

// restoredEpoch is the special leader epoch that marks a batch as coming from a backup.
const restoredEpoch = 0x72657374 // "rest"

// restoredMax is the largest base offset accepted for a restored batch. The limit keeps offsets from overflowing.
const restoredMax = math.MaxInt64 / 2

// First returns the first record batch in b, as a subslice of b, and that batch's header. It returns nil if the batch
// is incomplete. It is safe for concurrent use. Errors: ErrOldMagic and ErrCorruptBatch.
func First(b []byte) (one []byte, in BatchInfo, err error) {
	if len(b) < lengthOverhead {
		return nil, in, nil
	}
	size := int64(binary.BigEndian.Uint32(b[posLength:])) + lengthOverhead
	if size > int64(len(b)) {
		return nil, in, nil
	}
	one = b[:size:size]
	if err = checkFrame(one); err == nil {
		in = readInfo(one)
	}
	return one, in, err
}

// Restore prepares b, a complete record batch from a backup, so that ParseRestored accepts it. It modifies b in place.
// b must include a full header. Restore is safe for concurrent use.
func Restore(b []byte) {
	binary.BigEndian.PutUint32(b[posEpoch:], restoredEpoch)
	if b[posAttrs+1]&attrControl == 0 {
		b[posAttrs+1] &^= attrTransactional
	}
	for i := posProducer; i < posRecords; i++ {
		b[i] = 0xff // sets the producer id, producer epoch and base sequence to -1
	}
	binary.BigEndian.PutUint32(b[posCRC:], crc32c.Checksum(b[posAttrs:]))
}

// Gap returns a batch without records that fills a range of missing offsets. The batch spans [from, end), where end is
// the requested end offset, or lower if the range is too large for one batch. Gap is safe for concurrent use.
func Gap(from, to ids.Offset) (b []byte, end ids.Offset) {
	end = min(to, from+math.MaxInt32)
	b = make([]byte, headerBytes)
	b[posMagic] = 2
	binary.BigEndian.PutUint64(b, uint64(from))
	binary.BigEndian.PutUint32(b[posLength:], headerBytes-lengthOverhead)
	binary.BigEndian.PutUint32(b[posLastDelta:], uint32(end-from-1))
	for i := posBaseTime; i < posProducer; i++ {
		b[i] = 0xff // sets the timestamps to -1, which means none
	}
	Restore(b)
	return b, end
}

// Placeholder returns a commit marker without a producer, which ends no transaction. Consumers advance past its offset
// without delivering a record, and a search by time finds its timestamp. Placeholder is safe for concurrent use.
func Placeholder(at ids.Offset, timestampMS int64) []byte {
	b := Marker{Producer: ids.NoProducer, Epoch: -1, Commit: true, DecidedMS: timestampMS}.Batch()
	stamp(b, at, restoredEpoch)
	return b
}

// CheckPlaceholders returns ErrInvalidBatch if the cluster's level does not allow placeholders.
func (s *Settings) CheckPlaceholders() error {
	if s.ProducerExpiryMS == 0 {
		return fmt.Errorf("%w: a restored marker needs cluster level 9", ErrInvalidBatch)
	}
	return nil
}

// isPlaceholder reports whether b is a result of Placeholder, which may have been widened toward lower offsets.
func isPlaceholder(b []byte) bool {
	want, err := Widen(Placeholder(endOffset(b)-1, readInfo(b).MaxTimestampMS), baseOffset(b), endOffset(b))
	return err == nil && bytes.Equal(b, want)
}

// HasDeleteHorizon reports whether Kafka's cleaner has replaced the batch's first timestamp with the time at which its
// tombstones expire (KIP-534). The time index would mistake that time for a record's timestamp, so Widen removes it.
func (in *BatchInfo) HasDeleteHorizon() bool { return in.Attributes&attrDeleteHorizon != 0 }

const attrDeleteHorizon = 1 << 6

// Sparse reports whether the batch has records, but not one for each of its offsets.
func (in *BatchInfo) Sparse() bool { return in.Records > 0 && in.Records <= in.LastOffsetDelta }

// Widen returns a copy of the stored batch b that spans the offsets [from, to). The records keep their offsets. The
// range must include the range of b, and must have at most math.MaxInt32 offsets. Widen is safe for concurrent use.
// Errors: ErrInvalidBatch, ErrBatchTooLarge.
func Widen(b []byte, from, to ids.Offset) ([]byte, error) {
	if from > baseOffset(b) || to < endOffset(b) || to-from > math.MaxInt32 {
		return nil, fmt.Errorf("%w: cannot widen the offsets [%d, %d) to [%d, %d)", ErrInvalidBatch, baseOffset(b),
			endOffset(b), from, to)
	}
	in, shift := readInfo(b), int64(0)
	if in.HasDeleteHorizon() {
		shift, in.BaseTimestampMS = in.BaseTimestampMS-in.MaxTimestampMS, in.MaxTimestampMS
		in.Attributes &^= attrDeleteHorizon
	}
	var records []byte
	if err := EachRecord(b, func(r *Record) {
		r.timeDelta += shift
		in.MaxTimestampMS = max(in.MaxTimestampMS, r.TimestampMS) // searches by time trust a sparse batch's header
		records = r.appendTo(records, from)
	}); err != nil {
		return nil, err
	}
	header := append(make([]byte, 0, len(b)), b[:headerBytes]...)
	out, err := compress(header, Codec(in.Attributes&attrCodec), 0, records)
	if err != nil {
		return nil, err
	}
	stamp(out, from, leaderEpoch(b))
	in.LastOffsetDelta = int32(to - from - 1)
	return in.seal(out), nil
}

// ParseRestored is like ParseBatch, for a topic that is being restored. b must come from Restore or Gap, and is not
// modified. ParseRestored returns ErrRestoring for an ordinary producer's batch. It returns ErrCorruptBatch,
// ErrOldMagic and ErrInvalidBatch in the same cases as ParseBatch, except for sparse batches and placeholders.
func ParseRestored(b []byte) (BatchInfo, error) {
	if err := checkFrame(b); err != nil {
		return BatchInfo{}, err
	}
	if leaderEpoch(b) != restoredEpoch {
		return BatchInfo{}, ErrRestoring
	}
	in := readInfo(b)
	var what string
	switch {
	case uint64(baseOffset(b)) > restoredMax:
		what = "base offset is out of range"
	case in.LastOffsetDelta < 0 || in.Records < 0 || int64(in.Records) > int64(in.LastOffsetDelta)+1,
		in.Records == 0 && len(b) > headerBytes:
		what = "record count does not match the last offset delta"
	case in.Transactional() && isPlaceholder(b):
		return in, nil
	case in.Attributes&(attrControl|attrTransactional) != 0:
		what = "markers and the transactional flag must be removed"
	case Codec(in.Attributes&attrCodec) > CodecZstd:
		what = "unknown compression codec"
	case in.ProducerID != ids.NoProducer:
		what = "producer id must not be set"
	case in.Sparse():
		return in, checkSparse(b)
	case in.Attributes&attrCodec == 0:
		_, err := walkRecords(b[headerBytes:], in.Records)
		return in, err
	default:
		return in, nil
	}
	return in, fmt.Errorf("%w: restored batch: %s", ErrInvalidBatch, what)
}

// checkSparse checks that the offsets of a sparse batch's records ascend and stay within the batch's range.
func checkSparse(b []byte) error {
	next, ascending := baseOffset(b), true
	err := scanTimes(b, func(offset ids.Offset, _ int64) bool {
		ascending = offset >= next && offset < endOffset(b)
		next = offset + 1
		return ascending
	})
	if err == nil && !ascending {
		err = fmt.Errorf("%w: restored batch: offset %d is out of order or out of range", ErrInvalidBatch, next-1)
	}
	return err
}

// checkRestoredOffset checks that a restored batch gets the offsets that it had in the original cluster.
func (p *Partition) checkRestoredOffset(b []byte) error {
	if base := baseOffset(b); base != p.next && !mutant.RestoreAnywhere.On() {
		return fmt.Errorf("%w: restored batch begins at offset %d, but the log ends at %d",
			ErrOffsetOutOfRange, base, p.next)
	}
	return nil
}
