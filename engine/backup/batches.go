package backup

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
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

// appendPlaceholders appends the placeholders for a batch that consumers do not see, leaving out the offsets below
// from. A search by time can find only a record that is newer than all records before it, so each such record gets a
// placeholder. The last offset always gets one, so that consumers reach the end of the batch.
func (s *storedBatch) appendPlaceholders(data []byte, from int64) []byte {
	newest, last := int64(-1), ids.Offset(s.end-1)
	// The error is ignored because a search by time skips unreadable records too.
	_ = partition.EachRecord(s.raw, func(r *partition.Record) {
		if int64(r.Offset) < from || r.TimestampMS <= newest {
			return
		}
		from, newest = int64(r.Offset)+1, r.TimestampMS
		if r.Offset < last {
			data = append(data, partition.Placeholder(r.Offset, newest)...)
		}
	})
	return append(data, partition.Placeholder(last, newest)...)
}

// attrControl is the attribute bit of a transaction's marker.
const attrControl = 0x20

// abortFilter recognizes the markers and the aborted batches in one fetch response, as Kafka's consumer does.
type abortFilter struct {
	ahead    []kmsg.FetchResponseTopicPartitionAbortedTransaction // not reached yet, ordered by first offset
	aborting map[int64]bool                                       // the producers that are in an aborted transaction
}

func newAbortFilter(list []kmsg.FetchResponseTopicPartitionAbortedTransaction) *abortFilter {
	slices.SortFunc(list, func(x, y kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(x.FirstOffset, y.FirstOffset)
	})
	return &abortFilter{list, map[int64]bool{}}
}

// hides reports whether a batch is a marker or is aborted. It must be called for each batch of the response, in order.
func (f *abortFilter) hides(s *storedBatch) bool {
	for ; len(f.ahead) > 0 && f.ahead[0].FirstOffset < s.end; f.ahead = f.ahead[1:] {
		f.aborting[f.ahead[0].ProducerID] = true
	}
	if s.Attributes&attrControl != 0 {
		delete(f.aborting, int64(s.ProducerID))
		return true
	}
	return s.Transactional() && f.aborting[int64(s.ProducerID)]
}
