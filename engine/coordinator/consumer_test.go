package coordinator

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// reader simulates a client of the consumer protocol. It releases the partitions that are no longer assigned to it,
// reports that in its next heartbeat, and only then receives new partitions.
type reader struct {
	b        *bench
	suffix   string // follows "g" in the name of the group
	id       string
	instance *string
	topics   []string
	regex    *string
	epoch    int32
	has      partitionSet
	say      bool // the next heartbeat must report the owned partitions
	code     int16
}

func (r *reader) beat() {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID, req.MemberEpoch = 1, "g", r.id, r.instance, r.epoch
	req.Group += r.suffix
	if r.epoch == epochJoin {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.SubscribedTopicRegex = 20_000, r.topics, r.regex
		r.has = partitionSet{}
	}
	if r.say || r.epoch == epochJoin {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for topic, list := range r.has.byTopic() {
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: topic, Partitions: list})
		}
	}
	resp := r.b.ConsumerHeartbeat(r.b.t.Context(), req, Client{ID: "c", Host: "/127.0.0.1"})
	if r.code = resp.ErrorCode; r.code != codeNone {
		if r.code == codeFencedMemberEpoch || r.code == codeUnknownMember {
			r.epoch, r.has = epochJoin, partitionSet{}
		}
		r.say = true
		return
	}
	r.epoch, r.say = resp.MemberEpoch, false
	if resp.Assignment != nil {
		told := partitionSet{}
		for _, t := range resp.Assignment.Topics {
			for _, p := range t.Partitions {
				told[partitionID{t.TopicID, p}] = true
			}
		}
		r.say = !maps.Equal(told, r.has)
		r.has = told
	}
}

// rounds makes all members send heartbeats in turn, and checks that no partition has two owners.
func rounds(t *testing.T, n int, list ...*reader) {
	t.Helper()
	for range n {
		pass(time.Second)
		for _, r := range list {
			r.beat()
			apart(t, list)
		}
	}
}

func apart(t *testing.T, list []*reader) {
	t.Helper()
	owner := map[partitionID]string{}
	for _, r := range list {
		for p := range r.has {
			if owner[p] != "" {
				t.Fatalf("%v is owned by both %s and %s", p, owner[p], r.id)
			}
			owner[p] = r.id
		}
	}
}

// even checks that every partition has an owner, and that the members' partition counts differ by at most one.
func even(t *testing.T, partitions int, list ...*reader) {
	t.Helper()
	least, most, all := partitions, 0, 0
	for _, r := range list {
		least, most, all = min(least, len(r.has)), max(most, len(r.has)), all+len(r.has)
	}
	if all != partitions || most-least > 1 {
		t.Errorf("%d of %d partitions are owned, %d to %d per member", all, partitions, least, most)
	}
}

func (b *bench) reader(id string, topics ...string) *reader {
	return &reader{b: b, id: id, topics: topics}
}

func TestConsumersComeToTheirParts(t *testing.T) {
	inBubble(t, func(b *bench) {
		one, two, three := b.reader("one", "t"), b.reader("two", "t"), b.reader("three", "t")
		rounds(t, 2, one)
		even(t, 4, one)
		had := one.has
		rounds(t, 3, one, two)
		even(t, 4, one, two)
		if !one.has.subsetOf(had) {
			t.Error("a member's partitions were exchanged for different ones")
		}
		b.open() // a coordinator change must not move any partition
		before := one.has
		rounds(t, 3, one, two)
		if !maps.Equal(before, one.has) || one.code != codeNone {
			t.Errorf("%v became %v, code %d", before, one.has, one.code)
		}
		rounds(t, 3, one, two, three)
		even(t, 4, one, two, three)
		rounds(t, 46, one, three) // two is silent for longer than its session
		two.has = partitionSet{}
		rounds(t, 2, one, three)
		even(t, 4, one, three)
		one.epoch = epochLeave
		one.beat()
		one.has = partitionSet{}
		rounds(t, 2, three)
		even(t, 4, three)
		if got := b.DescribeConsumers("g"); got.State != "Stable" || len(got.Members) != 1 ||
			len(got.Members[0].Assignment.TopicPartitions[0].Partitions) != 4 {
			t.Errorf("described as %+v", got)
		}
	})
}

// TestConsumersReadWhatMatches checks that a regex subscription also matches topics that are created later.
func TestConsumersReadWhatMatches(t *testing.T) {
	inBubble(t, func(b *bench) {
		name := "n.*"
		one := b.reader("one")
		one.regex = &name
		rounds(t, 2, one)
		even(t, 0, one)
		b.topics["new"] = TopicInfo{ids.TopicID{3}, 5}
		rounds(t, 2, one)
		even(t, 5, one)
		bad := "("
		two := b.reader("two")
		two.regex = &bad
		two.beat()
		if two.code != codeInvalidRegex {
			t.Errorf("invalid regex: got code %d", two.code)
		}
	})
}

func TestStaticConsumerComesBack(t *testing.T) {
	inBubble(t, func(b *bench) {
		name := "i"
		one, two := b.reader("one", "t"), b.reader("two", "t")
		one.instance = &name
		rounds(t, 4, one, two)
		had := one.has
		again := b.reader("again", "t")
		again.instance = &name
		again.beat()
		if again.code != codeUnreleasedInstance {
			t.Errorf("instance id in use: got code %d", again.code)
		}
		one.epoch = epochAway
		one.beat()
		rounds(t, 3, two)
		if len(two.has) != 2 {
			t.Error("a static member's partitions were reassigned while it was away")
		}
		rounds(t, 1, two, again)
		if !maps.Equal(again.has, had) {
			t.Errorf("the returning member got %v, want %v", again.has, had)
		}
	})
}

// TestStaticConsumerLeavesWhatItOwes checks that a static member that closes during a revocation does not withhold the
// revoked partitions from their next owner.
func TestStaticConsumerLeavesWhatItOwes(t *testing.T) {
	inBubble(t, func(b *bench) {
		name := "i"
		one, two := b.reader("one", "t"), b.reader("two", "t")
		one.instance = &name
		rounds(t, 2, one)
		two.beat()
		one.beat() // is told to release two partitions
		one.epoch, one.has = epochAway, partitionSet{}
		one.beat()
		rounds(t, 2, two)
		if len(two.has) != 2 {
			t.Errorf("the second member has %d of 2 partitions", len(two.has))
		}
	})
}

// TestGroupChangesItsProtocol checks that offsets of subscribed topics cannot be deleted, even after a coordinator
// change, and that a group that returns to the classic protocol is described as classic.
func TestGroupChangesItsProtocol(t *testing.T) {
	inBubble(t, func(b *bench) {
		one := b.reader("one", "t")
		rounds(t, 2, one)
		b.open()
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = "g"
		req.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: "t",
			Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}}}}
		if got := b.DeleteOffsets(b.t.Context(), req); got.Topics[0].Partitions[0].ErrorCode != codeSubscribed {
			t.Errorf("the offset of a subscribed topic was deleted: %+v", got)
		}
		one.epoch = epochLeave
		one.beat()
		classic := b.client("t")
		classic.join()
		classic.leave()
		for range 2 {
			if got := b.Describe("g", 6); got.State != "Empty" || got.ErrorCode != codeNone {
				t.Errorf("described as %+v", got)
			}
			b.open()
		}
	})
}

// TestConsumersAtRandom randomly makes members join, leave, hang and change subscriptions, and moves the coordinator.
// No partition may ever have two owners, and in the end every partition must have one.
func TestConsumersAtRandom(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(b *bench) {
				random := rand.New(rand.NewPCG(seed, 1))
				var list []*reader
				for i := range 300 {
					switch k := random.IntN(20); {
					case k == 0 && len(list) < 8:
						list = append(list,
							b.reader(fmt.Sprint("m", i), [][]string{{"t"}, {"t", "u"}, {"u"}}[random.IntN(3)]...))
					case k == 1 && len(list) > 0:
						at := random.IntN(len(list))
						list[at].epoch = epochLeave
						list[at].beat()
						list = slices.Delete(list, at, at+1)
					case k == 2:
						b.open()
					case k == 3 && len(list) > 0:
						// the member hangs; its client drops all partitions when the session expires
						at := random.IntN(len(list))
						r := list[at]
						list = slices.Delete(list, at, at+1)
						r.has = partitionSet{}
						rounds(t, 45, list...)
						list = append(list, r)
					}
					if len(list) > 0 {
						list[random.IntN(len(list))].beat()
					}
					apart(t, list)
					pass(time.Duration(random.IntN(1000)) * time.Millisecond)
				}
				last := b.reader("last", "t", "u")
				list = append(list, last)
				rounds(t, 30, list...)
				all := 0
				for _, r := range list {
					all += len(r.has)
				}
				if all != 5 {
					t.Errorf("%d of 5 partitions are owned", all)
				}
			})
		})
	}
}

// TestConsumersOutliveAFullLog checks that a change that the log rejected is written with the next heartbeat, and that
// other members are unaffected.
func TestConsumersOutliveAFullLog(t *testing.T) {
	inBubble(t, func(b *bench) {
		one, two := b.reader("one", "t"), b.reader("two", "t")
		rounds(t, 3, one, two)
		three := b.reader("three", "t")
		b.log.Refuse(errors.New("no room"))
		three.beat()
		if three.code != codeNotAvailable {
			t.Errorf("join with a full log: got code %d", three.code)
		}
		two.epoch = epochLeave
		two.beat()
		if b.State() != nil || one.epoch == 0 {
			t.Fatal("the shard stopped")
		}
		b.log.Refuse(nil)
		two.has = partitionSet{}
		rounds(t, 3, one, three)
		even(t, 4, one, three)
		b.open()
		rounds(t, 3, one, three)
		even(t, 4, one, three)
		if got := b.DescribeConsumers("g"); len(got.Members) != 2 {
			t.Errorf("the group has %d members", len(got.Members))
		}
	})
}

// TestRevocationsHaveTheirOwnTime checks that each revocation gets the full rebalance timeout, even if it is announced
// in the heartbeat that completes the previous one.
func TestRevocationsHaveTheirOwnTime(t *testing.T) {
	inBubble(t, func(b *bench) {
		one, two := b.reader("one", "t"), b.reader("two", "t")
		rounds(t, 2, one)
		two.beat()
		one.beat() // is told to release two partitions
		pass(18 * time.Second)
		b.reader("three", "t").beat()
		b.reader("four", "t").beat()
		one.beat() // has released them, and is told to release one more
		pass(5 * time.Second)
		one.beat()
		if one.code != codeNone {
			t.Errorf("the member was evicted: code %d", one.code)
		}
	})
}
