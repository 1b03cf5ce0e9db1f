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

// reader is a member by the consumer protocol, as a library plays it: it gives back what it is no
// longer told, says so with the next heartbeat, and only then gets something else.
type reader struct {
	b        *bench
	id       string
	instance *string
	topics   []string
	regex    *string
	epoch    int32
	has      shares
	say      bool // what it has, with the next heartbeat
	code     int16
}

func (r *reader) beat() {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID, req.MemberEpoch = 1, "g", r.id, r.instance, r.epoch
	if r.epoch == epochJoin {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.SubscribedTopicRegex = 20_000, r.topics, r.regex
		r.has = shares{}
	}
	if r.say || r.epoch == epochJoin {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for topic, list := range r.has.byTopic() {
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: topic, Partitions: list})
		}
	}
	resp := r.b.ConsumerHeartbeat(r.b.t.Context(), req, Client{"c", "/127.0.0.1"})
	if r.code = resp.ErrorCode; r.code != codeNone {
		if r.code == codeFencedMemberEpoch || r.code == codeUnknownMember {
			r.epoch, r.has = epochJoin, shares{}
		}
		r.say = true
		return
	}
	r.epoch, r.say = resp.MemberEpoch, false
	if resp.Assignment != nil {
		told := shares{}
		for _, t := range resp.Assignment.Topics {
			for _, p := range t.Partitions {
				told[share{t.TopicID, p}] = true
			}
		}
		r.say = !maps.Equal(told, r.has)
		r.has = told
	}
}

// rounds has all members send heartbeats, in turn, and checks that no partition is with two of them.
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
	owner := map[share]string{}
	for _, r := range list {
		for p := range r.has {
			if owner[p] != "" {
				t.Fatalf("%v is with %s and %s", p, owner[p], r.id)
			}
			owner[p] = r.id
		}
	}
}

// even says that all partitions of the topics are with somebody, and nobody has two more than another.
func even(t *testing.T, partitions int, list ...*reader) {
	t.Helper()
	least, most, all := partitions, 0, 0
	for _, r := range list {
		least, most, all = min(least, len(r.has)), max(most, len(r.has)), all+len(r.has)
	}
	if all != partitions || most-least > 1 {
		t.Errorf("%d of %d partitions are read, %d to %d by a member", all, partitions, least, most)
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
		if !one.has.within(had) {
			t.Error("a member got others for those it had")
		}
		b.open() // the next coordinator moves nothing
		before := one.has
		rounds(t, 3, one, two)
		if !maps.Equal(before, one.has) || one.code != codeNone {
			t.Errorf("%v became %v, code %d", before, one.has, one.code)
		}
		rounds(t, 3, one, two, three)
		even(t, 4, one, two, three)
		rounds(t, 46, one, three) // two is silent for longer than its session
		two.has = shares{}
		rounds(t, 2, one, three)
		even(t, 4, one, three)
		one.epoch = epochLeave
		one.beat()
		one.has = shares{}
		rounds(t, 2, three)
		even(t, 4, three)
		if got := b.DescribeConsumers("g"); got.State != "Stable" || len(got.Members) != 1 || len(got.Members[0].Assignment.TopicPartitions[0].Partitions) != 4 {
			t.Errorf("described as %+v", got)
		}
	})
}

// TestConsumersReadWhatMatches: topics that come later, too.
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
		if two.beat(); two.code != codeInvalidRegex {
			t.Errorf("a broken expression: %d", two.code)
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
		if again.beat(); again.code != codeUnreleasedInstance {
			t.Errorf("an instance that is in use: %d", again.code)
		}
		one.epoch = epochAway
		one.beat()
		rounds(t, 3, two)
		if len(two.has) != 2 {
			t.Error("what a static member has went to others while it is away")
		}
		rounds(t, 1, two, again)
		if !maps.Equal(again.has, had) {
			t.Errorf("it gets %v back, had %v", again.has, had)
		}
	})
}

// TestStaticConsumerLeavesWhatItOwes: one that closes instead of giving back keeps nothing from its next owner.
func TestStaticConsumerLeavesWhatItOwes(t *testing.T) {
	inBubble(t, func(b *bench) {
		name := "i"
		one, two := b.reader("one", "t"), b.reader("two", "t")
		one.instance = &name
		rounds(t, 2, one)
		two.beat()
		one.beat() // hears that it has to give two back
		one.epoch, one.has = epochAway, shares{}
		one.beat()
		rounds(t, 2, two)
		if len(two.has) != 2 {
			t.Errorf("the other one has %d of 2 partitions", len(two.has))
		}
	})
}

// TestGroupChangesItsProtocol: offsets of topics that are read stay, whoever coordinates; and a group that has gone back to the classic protocol
// is one.
func TestGroupChangesItsProtocol(t *testing.T) {
	inBubble(t, func(b *bench) {
		one := b.reader("one", "t")
		rounds(t, 2, one)
		b.open()
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = "g"
		req.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}}}}
		if got := b.DeleteOffsets(b.t.Context(), req); got.Topics[0].Partitions[0].ErrorCode != codeSubscribed {
			t.Errorf("the offset of a topic that is read is deleted: %+v", got)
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

// TestConsumersAtRandom: members come, go, fall silent, read other topics, and the coordinator moves.
// At no time is a partition with two of them, and in the end all are shared.
func TestConsumersAtRandom(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(b *bench) {
				random := rand.New(rand.NewPCG(seed, 1))
				var list []*reader
				for i := range 300 {
					switch k := random.IntN(20); {
					case k == 0 && len(list) < 8:
						list = append(list, b.reader(fmt.Sprint("m", i), [][]string{{"t"}, {"t", "u"}, {"u"}}[random.IntN(3)]...))
					case k == 1 && len(list) > 0:
						at := random.IntN(len(list))
						list[at].epoch = epochLeave
						list[at].beat()
						list = slices.Delete(list, at, at+1)
					case k == 2:
						b.open()
					case k == 3 && len(list) > 0: // it hangs: its library gives all up by the end of the session
						at := random.IntN(len(list))
						r := list[at]
						list = slices.Delete(list, at, at+1)
						r.has = shares{}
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
					t.Errorf("%d of 5 partitions are read", all)
				}
			})
		})
	}
}

// TestConsumersOutliveAFullLog: what the log did not take is written with the next heartbeat, and
// nobody else notices.
func TestConsumersOutliveAFullLog(t *testing.T) {
	inBubble(t, func(b *bench) {
		one, two := b.reader("one", "t"), b.reader("two", "t")
		rounds(t, 3, one, two)
		three := b.reader("three", "t")
		b.log.Refuse(errors.New("no room"))
		if three.beat(); three.code != codeNotAvailable {
			t.Errorf("a member that cannot be written down: %d", three.code)
		}
		two.epoch = epochLeave
		two.beat()
		if b.State() != nil || one.epoch == 0 {
			t.Fatal("all groups were given up")
		}
		b.log.Refuse(nil)
		two.has = shares{}
		rounds(t, 3, one, three)
		even(t, 4, one, three)
		b.open()
		rounds(t, 3, one, three)
		even(t, 4, one, three)
		if got := b.DescribeConsumers("g"); len(got.Members) != 2 {
			t.Errorf("%d members", len(got.Members))
		}
	})
}

// TestRevocationsHaveTheirOwnTime: a member that gives back some partitions in time, and hears of
// others with the same heartbeat, has as long for those.
func TestRevocationsHaveTheirOwnTime(t *testing.T) {
	inBubble(t, func(b *bench) {
		one, two := b.reader("one", "t"), b.reader("two", "t")
		rounds(t, 2, one)
		two.beat()
		one.beat() // is told to give back two
		pass(18 * time.Second)
		b.reader("three", "t").beat()
		b.reader("four", "t").beat()
		one.beat() // has, and is told to give back one more
		pass(5 * time.Second)
		if one.beat(); one.code != codeNone {
			t.Errorf("it was taken out: %d", one.code)
		}
	})
}
