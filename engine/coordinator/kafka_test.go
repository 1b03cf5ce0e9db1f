package coordinator

import (
	"testing"
)

// This file tests answers that clients expect because Kafka gives them.

// commit commits an offset of partition 0 of topic t in the reader's epoch.
func (r *reader) commit() int16 {
	return (&client{b: r.b, id: r.id, instance: r.instance, generation: r.epoch}).commit("t", 0, 1)
}

// TestNextCoordinatorKeepsEpochs: a commit that crosses the first heartbeat to the next coordinator succeeds. A group
// whose topic has grown meanwhile still gets the new partitions.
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
			if c.member.b = b; c.member.leave() != c.want {
				t.Errorf("removing %q: want code %d", c.member.id, c.want)
			}
		}
		b.open()
		rounds(t, 2, staying)
		even(t, 4, staying)
	})
}
