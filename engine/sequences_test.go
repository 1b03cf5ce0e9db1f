package engine

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestFirstBatchTooLarge has a new producer pipeline batches, the first of which is too large. The later batches must
// be rejected until the first is resent in a smaller size. The test covers an empty partition, a partition with records
// of another producer, and a partition whose records are all deleted.
func TestFirstBatchTooLarge(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("new", 3, "max.message.bytes", "1000")
		cl := b.client(byName())
		put := func(part int32, batch []byte) error {
			return kerr.ErrorForCode(b.rawProduce(cl, "new", part, batch).ErrorCode)
		}
		for part := int32(1); part < 3; part++ {
			if err := put(part, sequenced(1, 1, 0, 0)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := b.partition("new", 2).DeleteRecords(testCtx(t), -1); err != nil {
			t.Fatal(err)
		}
		for part := range int32(3) {
			for i, x := range []struct {
				seq  int32
				size int
				want error
			}{
				{0, 2000, kerr.MessageTooLarge},
				{1, 50, kerr.OutOfOrderSequenceNumber},
				{2, 50, kerr.OutOfOrderSequenceNumber},
				{0, 50, nil},
				{1, 50, nil},
				{2, 50, nil},
			} {
				if err := put(part, sequencedOf(1, x.size, 77, 0, x.seq)); err != x.want {
					t.Errorf("partition %d, step %d: %v, want %v", part, i, err, x.want)
				}
			}
			if err := put(part, sequenced(1, 78, 0, 500)); err != nil {
				t.Errorf("partition %d refuses sequence 500 of a producer whose state may have expired: %v", part, err)
			}
		}
	})
}

// TestFirstBatchOfSeveral is like TestFirstBatchTooLarge, but each request has batches for several partitions.
func TestFirstBatchOfSeveral(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("new", 4, "max.message.bytes", "1000")
		cl := b.client(byName())
		put := func(size int, seq int32) (codes []int16) {
			req := produceRequest("new", 0, sequencedOf(1, size, 77, 0, seq))
			for part := int32(1); part < 4; part++ {
				more := req.Topics[0].Partitions[0]
				more.Partition, more.Records = part, sequencedOf(1, 50, 77, 0, seq)
				req.Topics[0].Partitions = append(req.Topics[0].Partitions, more)
			}
			resp, err := cl.Broker(1).Request(testCtx(t), req)
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range resp.(*kmsg.ProduceResponse).Topics[0].Partitions {
				codes = append(codes, p.ErrorCode)
			}
			return codes
		}
		large, gap := kerr.MessageTooLarge.Code, kerr.OutOfOrderSequenceNumber.Code
		for i, x := range []struct {
			size int
			seq  int32
			want []int16
		}{{2000, 0, []int16{large, 0, 0, 0}}, {50, 1, []int16{gap, 0, 0, 0}}, {50, 0, make([]int16, 4)},
			{50, 1, make([]int16, 4)}} {
			if got := put(x.size, x.seq); !slices.Equal(got, x.want) {
				t.Errorf("request %d: codes %v, want %v", i, got, x.want)
			}
		}
	})
}
