package coordinator

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// This file tests answers that clients expect because Kafka gives them.

// commit commits an offset of partition 0 of topic t in the reader's epoch.
func (r *reader) commit() int16 {
	return (&client{b: r.b, id: r.id, instance: r.instance, generation: r.epoch}).commit("t", 0, 1)
}

// TestNextCoordinatorKeepsEpochs checks that a commit succeeds if it races with the first heartbeat to a new
// coordinator. A group whose topic has grown in the meantime must still get the new partitions.
func TestNextCoordinatorKeepsEpochs(t *testing.T) {
	inBubble(t, func(b *bench) {
		one, two := b.reader("one", "t"), b.reader("two", "t")
		rounds(t, 4, one, two)
		before := *one
		b.open()
		rounds(t, 2, one, two)
		if code := before.commit(); code != codeNone || one.epoch != before.epoch {
			t.Errorf("epoch %d became %d, and a commit got code %d", before.epoch, one.epoch, code)
		}
		b.topics["t"] = TopicInfo{ID: b.topics["t"].ID, Partitions: 6}
		b.open()
		rounds(t, 4, one, two)
		even(t, 6, one, two)
		b.open()
		three := b.reader("three", "t")
		rounds(t, 4, three, one, two)
		even(t, 6, one, two, three)
	})
}

// TestAdministratorRemovesConsumers removes one member by its instance and one by its id.
func TestAdministratorRemovesConsumers(t *testing.T) {
	inBubble(t, func(b *bench) {
		static, dynamic, staying := b.reader("static", "t"), b.reader("dynamic", "t"), b.reader("staying", "t")
		static.instance = new("pod")
		rounds(t, 4, static, dynamic, staying)
		for _, c := range []struct {
			member client
			want   int16
		}{
			{client{id: "other", instance: static.instance}, codeFencedInstance},
			{client{instance: static.instance}, codeNone},
			{client{id: "dynamic"}, codeNone},
			{client{id: "dynamic"}, codeUnknownMember},
		} {
			c.member.b = b
			if c.member.leave() != c.want {
				t.Errorf("removing %q: want code %d", c.member.id, c.want)
			}
		}
		b.open()
		rounds(t, 2, staying)
		even(t, 4, staying)
	})
}

// TestDeletedTopicIsNotListed checks that a deleted topic's offsets disappear immediately, unless this node's metadata
// is stale and the topic may be new.
func TestDeletedTopicIsNotListed(t *testing.T) {
	inBubble(t, func(b *bench) {
		listed := func() int {
			return len(b.Offsets(b.t.Context(), &kmsg.OffsetFetchRequestGroup{Group: "g", MemberEpoch: -1}).Topics)
		}
		if b.client().commit("t", 3, 5) != codeNone || b.client().commit("u", 0, 7) != codeNone {
			t.Fatal("a commit failed")
		}
		delete(b.topics, "u")
		b.unsure = errors.New("no majority")
		if listed() != 2 {
			t.Error("a topic that may be new is not listed")
		}
		b.unsure = nil
		if listed() != 1 || b.read("u", 0) != -1 {
			t.Error("a deleted topic has offsets")
		}
		b.topics["t"] = TopicInfo{ID: ids.TopicID{9}, Partitions: 2}
		if listed() != 0 {
			t.Error("a topic that was created again is listed")
		}
	})
}

// TestStaleNodeDeletesNoOffsets: a node that still knows an older topic of the same name keeps the newer topic's
// offsets.
func TestStaleNodeDeletesNoOffsets(t *testing.T) {
	inBubble(t, func(b *bench) {
		if b.client().commit("t", 0, 5) != codeNone {
			t.Fatal("the commit failed")
		}
		b.topics["t"], b.unsure = TopicInfo{ID: ids.TopicID{9}, Partitions: 4}, errors.New("no majority")
		b.open()
		pass(2 * housekeepInterval)
		if r := b.Offsets(b.t.Context(), &kmsg.OffsetFetchRequestGroup{Group: "g"}); r.ErrorCode != codeLoading {
			t.Errorf("a client is not asked to retry: %+v", r)
		}
		b.topics["t"], b.unsure = topics["t"], nil
		if b.read("t", 0) != 5 {
			t.Error("the offset is gone")
		}
	})
}

func TestStaticConsumerThatLeftCannotCommit(t *testing.T) {
	inBubble(t, func(b *bench) {
		one := b.reader("one", "t")
		one.instance = new("pod")
		rounds(t, 2, one)
		before := *one
		one.epoch = epochAway
		one.beat()
		if code := before.commit(); code != codeStaleMemberEpoch {
			t.Errorf("got code %d", code)
		}
	})
}

// TestCommitNamesItsRetention checks the retention time that versions 2 to 4 can set per commit. The broker's default
// in this test is an hour.
func TestCommitNamesItsRetention(t *testing.T) {
	inBubble(t, func(b *bench) {
		for partition, keepMS := range []int64{600_000, -1, 7_200_000, math.MaxInt64} {
			r := kmsg.NewPtrOffsetCommitRequest()
			r.Version, r.Group, r.RetentionTimeMillis = 2, "g", keepMS
			offsets := []kmsg.OffsetCommitRequestTopicPartition{{Partition: int32(partition), Offset: 5}}
			r.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: offsets}}
			b.Commit(b.t.Context(), r)
		}
		b.open()
		for expired, wait := range []time.Duration{9 * time.Minute, 50 * time.Minute, time.Hour, 5 * time.Hour} {
			pass(wait)
			if kept := b.Stats().Offsets; kept != 4-expired || b.read("t", int32(expired)) != 5 {
				t.Errorf("%d offsets are kept, want the last %d", kept, 4-expired)
			}
		}
	})
}

// TestGroupRecordHasKafkasVersion: tools that read __consumer_offsets know no later version. See also TestLongNames.
func TestGroupRecordHasKafkasVersion(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.client("t").join()
		b.open()
		var v kmsg.GroupMetadataValue
		if err := v.ReadFrom(b.groups["g"].stored); err != nil || v.Version != 3 || len(v.Members) != 1 {
			t.Errorf("got %+v, %v", v, err)
		}
	})
}
