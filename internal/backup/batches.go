package backup

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"dyno/engine/partition"
)

// storedBatch is a record batch in the encoding that a broker's log and a backup use.
type storedBatch struct {
	partition.BatchInfo
	raw       []byte
	base, end int64
}

var errTruncated = errors.New("truncated record batch")

// nextBatch splits the first batch off b. It returns errTruncated if the batch is incomplete.
func nextBatch(b []byte) (s storedBatch, rest []byte, err error) {
	if s.raw, s.BatchInfo, err = partition.First(b); err != nil {
		return s, b, err
	}
	if s.raw == nil {
		return s, b, errTruncated
	}
	base, end := partition.BatchRange(s.raw)
	s.base, s.end = int64(base), int64(end)
	if s.base < 0 || s.base > math.MaxInt64/2 || s.LastOffsetDelta < 0 {
		err = fmt.Errorf("record batch has the invalid offset range [%d, %d)", s.base, s.end)
	}
	return s, b[len(s.raw):], err
}

// id returns a hash that identifies the batch. The hash covers the records, their offset and the leader epoch. Two logs
// that contain a batch with the same id are therefore identical up to that batch.
func (s *storedBatch) id() uint64 {
	sum := sha256.Sum256(s.raw)
	return binary.BigEndian.Uint64(sum[:])
}

// attrTransactions masks the attribute bits of transactional batches and control batches.
const attrTransactions = 0x30

// unsupportedFeature returns the name of a feature that the batch uses but dyno lacks, or "" if there is none.
func (s *storedBatch) unsupportedFeature() string {
	switch {
	case s.Attributes&attrTransactions != 0:
		return "transactions"
	case int64(s.Records) != s.end-s.base:
		return "compaction"
	}
	return ""
}
