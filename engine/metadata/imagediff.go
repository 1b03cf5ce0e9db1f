package metadata

import (
	"iter"
	"maps"
	"reflect"
)

// ChangedTopics yields the old and the new state of each topic that differs between the images old and m, in no
// particular order. The old state of a created topic is nil, and so is the new state of a deleted topic. The cost
// depends on the number of changed topics, unless a snapshot was restored between the two images.
func (m *Image) ChangedTopics(old *Image) iter.Seq2[*Topic, *Topic] {
	return func(yield func(before, after *Topic) bool) { m.topics.root.diff(old.topics.root, 0, yield) }
}

// SameNodes reports whether the images old and m have the same cluster state, brokers and broker configs.
func (m *Image) SameNodes(old *Image) bool {
	return reflect.DeepEqual(m.Cluster, old.Cluster) && maps.Equal(m.brokers, old.brokers) &&
		maps.EqualFunc(m.configs, old.configs, maps.Equal)
}
