package coordinator

import (
	"cmp"
	"slices"
	"strings"
	"unique"

	"dyno/engine/ids"
)

// topicPartition identifies a partition by topic name.
type topicPartition struct {
	topic     string
	partition int32
}

// namedTopic is the topic of an offset. The id distinguishes the topic from a recreated topic with the same name.
type namedTopic struct {
	name string
	id   ids.TopicID
}

// offset is a group's committed position in a partition. A node can hold millions of offsets, so each takes only 48
// bytes. The zero value is a tombstone.
type offset struct {
	topic       unique.Handle[namedTopic]
	partition   int32
	epoch       int32 // leader epoch of the last consumed record, or -1 if unknown
	at          int64
	committedMS int64
	changedMS   int64 // when the position last changed, or committedMS if the offset was loaded
	*offsetExtras
}

// offsetExtras holds the fields that most clients leave empty. It is never modified, so offsets can share noExtras.
type offsetExtras struct {
	metadata string
	expireMS int64 // expiry time if the client set a retention time, or 0
}

var noExtras offsetExtras

func newExtras(metadata string, expireMS int64) *offsetExtras {
	if metadata == "" && expireMS == 0 {
		return &noExtras
	}
	return &offsetExtras{metadata, expireMS}
}

func (o *offset) isTombstone() bool   { return *o == offset{} }
func (o *offset) key() topicPartition { return topicPartition{o.topic.Value().name, o.partition} }

// offsetTable holds the committed offsets of a group, sorted by topic and partition. A map would take more memory than
// the offsets themselves.
type offsetTable []*offset

func (t offsetTable) search(p topicPartition) (index int, found bool) {
	return slices.BinarySearchFunc(t, p, func(o *offset, p topicPartition) int {
		return cmp.Or(strings.Compare(o.topic.Value().name, p.topic), cmp.Compare(o.partition, p.partition))
	})
}

// get returns nil if the partition has no offset.
func (t offsetTable) get(p topicPartition) *offset {
	if i, ok := t.search(p); ok {
		return t[i]
	}
	return nil
}

// all is an iterator over the offsets.
func (t offsetTable) all(yield func(topicPartition, *offset) bool) {
	for _, o := range t {
		if !yield(o.key(), o) {
			return
		}
	}
}

// keep makes o the committed offset of its partition. mu must be held.
func (s *Shard) keep(g *group, o *offset) {
	i, found := g.offsets.search(o.key())
	if !found {
		g.offsets = slices.Insert(g.offsets, i, nil)
	}
	old := g.offsets[i]
	g.offsets[i], o.changedMS = o, o.committedMS
	if found && old.at == o.at {
		o.changedMS = old.changedMS
	}
	s.cfg.OffsetMemory.Charge(o.size() - old.size())
}

// forget deletes the committed offset of a partition. mu must be held.
func (s *Shard) forget(g *group, p topicPartition) {
	if i, ok := g.offsets.search(p); ok {
		s.cfg.OffsetMemory.Charge(-g.offsets[i].size())
		g.offsets = slices.Delete(g.offsets, i, i+1)
	}
	if len(g.offsets) < cap(g.offsets)/4 {
		g.offsets = slices.Clone(g.offsets)
	}
}
