package consume

import (
	"math"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
)

// abandoned is the special consumer position that marks a partition as unreadable from there on.
const abandoned = math.MaxInt64

// positions holds the next offset to consume in each partition.
type positions []atomic.Int64

// newPositions returns the given number of rows, each of which starts at the given offsets.
func newPositions(rows int, from []int64) positions {
	next := make(positions, rows*len(from))
	for i := range next {
		next[i].Store(from[i%len(from)])
	}
	return next
}

func (p positions) snapshot() (list []int64) {
	for i := range p {
		list = append(list, p[i].Load())
	}
	return list
}

// noteExpired counts the offsets between a consumer's position and the first fetched record that retention has deleted.
// The meter may be nil.
func noteExpired(meter Meter, position int64, p *kgo.FetchTopicPartition) {
	if n := min(p.Records[0].Offset, p.LogStartOffset) - position; n > 0 && meter != nil {
		meter.Expired(n)
	}
}
