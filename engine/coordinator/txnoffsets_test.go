package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator/coordinatortest"
	"dyno/engine/ids"
	"dyno/engine/partition"
)

// transactionalLog accepts every transactional batch and every marker.
type transactionalLog struct{ *coordinatortest.Log }

func (l transactionalLog) AppendVerified(b []byte, _ int64, done func(ids.Offset, error)) error {
	return l.Append(b, done)
}

func (b *bench) commitIn(producer ids.ProducerID, c *client, at int64) int16 {
	r := kmsg.NewPtrOffsetCommitRequest()
	if r.Version, r.Group = 9, "g"; c != nil {
		r.MemberID, r.Generation = c.id, c.generation
	}
	r.Topics = []kmsg.OffsetCommitRequestTopic{
		{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: at}}},
	}
	return b.CommitInTransaction(b.t.Context(), r, producer, 0, 1).Topics[0].Partitions[0].ErrorCode
}

// stableOffset returns the offset of partition 0 of t, or -2 if it is unstable.
func (b *bench) stableOffset() int64 {
	got := b.StableOffsets(b.t.Context(), &kmsg.OffsetFetchRequestGroup{Group: "g", MemberEpoch: -1,
		Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}}}).Topics[0].Partitions[0]
	if got.ErrorCode == codeUnstableOffset {
		return -2
	}
	return got.Offset
}

// runStaged runs scripts and returns the first wrong result. In a script, "a5" commits offset 5 in the transaction of
// producer a, "=5" commits it without a transaction, and "a+" and "a-" are markers. A new coordinator must have the
// same offsets at every step.
func runStaged(t *testing.T) (err error) {
	for script, want := range map[string][]int64{ // the stable offset after each step
		"a5 a+":          {-2, 5},
		"=1 a5 a-":       {1, -2, 1},
		"a5 a6 a+ a7 a-": {-2, -2, 6, -2, 6},
		"a5 =6 a+":       {-2, 6, 6},
		"a5 b6 b+ a+":    {-2, -2, 6, 6},
		"a5 b6 a+ b-":    {-2, -2, -2, 5},
	} {
		for _, reopen := range []bool{false, true} {
			inBubble(t, func(b *bench) {
				var got []int64
				for step := range strings.FieldsSeq(script) {
					switch producer, at := ids.ProducerID(step[0]), int64(step[1]-'0'); {
					case step[0] == '=':
						b.client().commit("t", 0, at)
					case step[1] < '0':
						m := partition.Marker{Producer: producer, Commit: step[1] == '+'}
						_ = b.EndTransaction(m)(b.t.Context())
					default:
						b.commitIn(producer, nil, at)
					}
					if reopen {
						b.open()
					}
					got = append(got, b.stableOffset())
				}
				if !slices.Equal(got, want) {
					err = fmt.Errorf("%s gives %v, want %v; reopened: %t", script, got, want, reopen)
				}
			})
		}
	}
	return err
}

func TestStagedOffsets(t *testing.T) {
	if err := runStaged(t); err != nil {
		t.Fatal(err)
	}
}

// A member of an old generation cannot commit in a transaction, and the shard never rewrites a log with transactions.
func TestTransactionOfMember(t *testing.T) {
	inBubble(t, func(b *bench) {
		c := b.client("t")
		c.join()
		zombie := *c
		zombie.generation--
		if old, own := b.commitIn(1, &zombie, 4), b.commitIn(1, c, 5); old != codeIllegalGeneration || own != codeNone {
			t.Errorf("the old generation gets code %d, and the current generation gets %d", old, own)
		}
		b.mu.Lock()
		b.written = compactBytesMin
		b.mu.Unlock()
		err := b.compact()
		if b.open(); err != nil || b.stableOffset() != -2 || b.read("t", 0) != -1 {
			t.Errorf("stable offset %d, offset %d: %v", b.stableOffset(), b.read("t", 0), err)
		}
	})
}
