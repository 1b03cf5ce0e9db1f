package coordinator

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

// commitRequest commits offset 7 for the first partitions of topic t.
func commitRequest(group string, partitions int) *kmsg.OffsetCommitRequest {
	r := kmsg.NewPtrOffsetCommitRequest()
	r.Version, r.Group, r.Topics = 9, group, []kmsg.OffsetCommitRequestTopic{{Topic: "t"}}
	for p := range int32(partitions) {
		r.Topics[0].Partitions = append(r.Topics[0].Partitions,
			kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: 7})
	}
	return r
}

// commitTo sends a commitRequest, and returns the code of its last partition.
func (b *bench) commitTo(group string, partitions int) int16 {
	return b.Commit(b.t.Context(), commitRequest(group, partitions)).Topics[0].Partitions[partitions-1].ErrorCode
}

func (b *bench) want(what string, got, want int16) {
	b.t.Helper()
	if got != want {
		b.t.Errorf("%s: got code %d, want %d", what, got, want)
	}
}

// fill repeats a request until it gets the wanted error, and returns the number of successes.
func (b *bench) fill(want int16, request func(i int) int16) (n int) {
	b.t.Helper()
	for ; n < 1000; n++ {
		if code := request(n); code != codeNone {
			b.want("the request beyond the limit", code, want)
			return n
		}
	}
	b.t.Fatal("no request was refused")
	return n
}

// wantAllFreed lets all state expire, and checks that no charge is left.
func (b *bench) wantAllFreed() {
	b.t.Helper()
	pass(b.set.Retention + 3*housekeepInterval)
	if o, m := b.offsetMemory.Used(), b.memberMemory.Used(); o != 0 || m != 0 || b.Stats().Groups != 0 {
		b.t.Errorf("after the expiry, offsets take %d bytes and members %d bytes: %+v", o, m, b.Stats())
	}
}

func TestOffsetBudget(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.offsetMemory.Bytes, b.topics["t"] = 100_000, TopicInfo{topics["t"].ID, 1000}
		b.open()
		b.client().commit("t", 0, 1)
		groups := 1 + b.fill(codeInvalidCommitSize, func(i int) int16 { return b.commitTo(fmt.Sprint(i), 1) })
		b.want("a new offset of an existing group", b.commitTo("0", 100), codeNone)
		b.want("too many new offsets", b.commitTo("g", 1000), codeInvalidCommitSize)
		if got := b.read("t", 0); got != 7 {
			t.Errorf("the existing offset of a partly refused commit is %d", got)
		}
		used := b.offsetMemory.Used()
		b.offsetMemory.Bytes = 10_000
		b.open()
		if s := b.Stats(); s.Groups != groups || s.Offsets != groups+99 || b.offsetMemory.Used() != used {
			t.Errorf("beyond the limit, %d groups with %d bytes load as %+v with %d bytes", groups, used, s,
				b.offsetMemory.Used())
		}
		member := b.client("t")
		member.join()
		b.want("a join beyond the limit", member.code, codeNone)
		b.want("a commit beyond the limit", member.commit("t", 0, 8), codeNone)
		b.want("a transaction beyond the limit", b.commitIn(1, member, 9), codeNone)
		b.want("its marker", CodeOf(b.EndTransaction(partition.Marker{Producer: 1, Commit: true})(b.t.Context())), 0)
		b.want("a new group", b.commitTo("new", 1), codeInvalidCommitSize)
		b.wantAllFreed()
		b.want("a new group after the expiry", b.commitTo("new", 1), codeNone)
	})
}

// joinGroup lets a member of the consumer protocol join the group with the given suffix.
func (b *bench) joinGroup(suffix, id string, topics ...string) *reader {
	r := &reader{b: b, suffix: suffix, id: id, topics: topics}
	r.beat()
	return r
}

func TestMemberBudget(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.memberMemory.Bytes = 200_000
		b.open()
		old := b.client("t")
		old.join()
		b.fill(codeGroupFull, func(i int) int16 { return b.joinGroup(fmt.Sprint(i), "first", "t").code })
		n := b.fill(codeGroupFull, func(i int) int16 { return b.joinGroup("0", fmt.Sprint(i), "t").code })
		if n <= smallGroupMax || b.memberMemory.Used() > b.memberMemory.Limit(Extend) {
			t.Errorf("an existing group got %d members, and members take %d bytes", n, b.memberMemory.Used())
		}
		b.open()
		other := b.client("t").request()
		other.Group = "other"
		b.want("a new classic group", b.Join(nil, other, Client{}).ErrorCode, codeGroupFull)
		old.topics = []string{"t", "u"}
		old.join()
		b.stable(2, old)
		huge := old.request()
		huge.Protocols[0].Metadata = make([]byte, 100_000)
		b.want("a huge subscription", b.Join(nil, huge, Client{}).ErrorCode, codeGroupFull)
		b.want("a huge topic name", b.joinGroup("1", "first", strings.Repeat("t", 100_000)).code, codeGroupFull)
		b.want("a huge assignment", b.Sync(nil, &kmsg.SyncGroupRequest{Group: "g", MemberID: old.id,
			Generation: b.Join(nil, old.request(), Client{}).Generation,
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
				{MemberID: old.id, MemberAssignment: make([]byte, 100_000)},
			}}).ErrorCode, codeGroupFull)
		b.wantAllFreed()
	})
}

// A node may fill only the shares of the partitions that it leads, so that it can take over the other partitions.
func TestBudgetLeavesRoomForFailover(t *testing.T) {
	b := &Budget{Bytes: 3000}
	one, two := b.Share(3), b.Share(3)
	one.Activate()
	two.Activate()
	if !one.Admits(2000, Create) || one.Admits(2001, Create) {
		t.Errorf("two of three shares allow %d bytes", b.Limit(Create))
	}
	two.Charge(500)
	two.Reset()
	if b.Used() != 0 || b.Limit(Create) != 1000 || b.Refused() != 1 {
		t.Errorf("%d of %d bytes are used, after %d refusals", b.Used(), b.Limit(Create), b.Refused())
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestBudgetsMatchTheHeap(t *testing.T) {
	for name, load := range loads {
		inBubble(t, func(b *bench) {
			load(b, 1000)
			pass(reviewInterval)
			charged, before := b.offsetMemory.Used()+b.memberMemory.Used(), liveHeap()
			b.Close()
			heap := before - liveHeap()
			t.Logf("%s: %d bytes are charged for a heap of %d bytes", name, charged, heap)
			if heap > charged*5/4 || heap < charged/3 {
				t.Fail()
			}
		})
	}
}

// smallLog refuses large batches, as the WAL does. It reports the refusal through the callback.
type smallLog struct{ Log }

func (l smallLog) Append(b []byte, done func(ids.Offset, error)) error {
	if len(b) > 2*compactBatch {
		done(0, errors.New("the batch is too large"))
		return nil
	}
	return l.Log.Append(b, done)
}

func TestGroupLargerThanABatchExpires(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.through, b.topics["t"] = smallLog{b.log}, TopicInfo{topics["t"].ID, 20}
		b.open()
		for p := range int32(20) {
			r := commitRequest(strings.Repeat("g", 30_000), 1)
			r.Topics[0].Partitions[0].Partition = p
			b.want("commit", b.Commit(b.t.Context(), r).Topics[0].Partitions[0].ErrorCode, codeNone)
		}
		b.wantAllFreed()
	})
}

// The refusal of a commit can arrive before the result of an earlier commit.
func TestRefusalOvertakesFirstCommit(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.through, b.set.MetadataBytesMax = smallLog{b.log}, math.MaxInt32
		const partitions = 3 * compactBatch / stringBytesMax
		b.topics["t"] = TopicInfo{topics["t"].ID, partitions}
		b.open()
		b.log.Hold(true)
		first := make(chan int16)
		go func() { first <- b.client().commit("t", 0, 5) }()
		pass(0)
		r := commitRequest("g", partitions)
		for i := range r.Topics[0].Partitions {
			r.Topics[0].Partitions[i].Metadata = new(strings.Repeat("m", stringBytesMax))
		}
		b.want("the second commit", b.Commit(b.t.Context(), r).Topics[0].Partitions[0].ErrorCode, codeNotAvailable)
		b.log.Release()
		if code, got := <-first, b.read("t", 0); code != codeNone || got != 5 {
			t.Errorf("the first commit got code %d, and the offset is %d", code, got)
		}
	})
}

func TestRetentionFieldAtItsBounds(t *testing.T) {
	for keepMS, want := range map[int64]int64{math.MinInt64: -1, 0: -1, math.MaxInt64: 7} {
		inBubble(t, func(b *bench) {
			r := commitRequest("g", 1)
			r.Version, r.RetentionTimeMillis, b.set.Retention = 4, keepMS, time.Hour
			if want >= 0 { // The setting alone would have the opposite effect.
				b.set.Retention = time.Minute
			}
			b.want("commit", b.Commit(b.t.Context(), r).Topics[0].Partitions[0].ErrorCode, codeNone)
			b.open()
			pass(2 * housekeepInterval)
			if got := b.read("t", 0); got != want {
				t.Errorf("with a retention of %d ms, the offset is %d", keepMS, got)
			}
		})
	}
}

// A member that does not release a partition is evicted after its rebalance timeout.
func TestRebalanceTimeoutAtItsBounds(t *testing.T) {
	for ms, want := range map[int32]int16{math.MinInt32: codeUnknownMember, 0: codeUnknownMember, math.MaxInt32: 0} {
		inBubble(t, func(b *bench) {
			joined := b.ConsumerHeartbeat(b.t.Context(), &kmsg.ConsumerGroupHeartbeatRequest{
				Group: "g", MemberID: "slow", RebalanceTimeoutMillis: ms, SubscribedTopicNames: []string{"t"},
				Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
			}, Client{})
			b.want("join", joined.ErrorCode, codeNone)
			b.joinGroup("", "other", "t")
			slow := &reader{b: b, id: "slow", epoch: joined.MemberEpoch}
			slow.beat()
			pass(40 * time.Second)
			slow.beat()
			b.want(fmt.Sprint("a heartbeat with a timeout of ", ms), slow.code, want)
		})
	}
}
