package metadata

import (
	"iter"
	"maps"
	"reflect"

	"dyno/engine/ids"
)

// topicShards is the number of shards of a topicMap. It is near the square root of ClusterPartitionsMax, so the array
// of shards and a single shard cost about the same to copy.
const topicShards = 256

// topicKey is a topic's id or name.
type topicKey interface{ ids.TopicID | string }

// topicMap is a map of topics that successive images share. Assignment copies it. A change copies only one shard, so
// creating a topic does not copy all other topics. The zero value is an empty map.
type topicMap[K topicKey] [topicShards]*map[K]*Topic

// shardOf uses FNV-1a. A hash with a random seed would make a simulation differ from run to run.
func shardOf[K topicKey](key K) int {
	h := uint32(2166136261)
	for i := range len(key) {
		h = (h ^ uint32(key[i])) * 16777619
	}
	return int((h ^ h>>16) % topicShards)
}

func (m *topicMap[K]) shard(i int) map[K]*Topic {
	if m[i] == nil {
		return nil
	}
	return *m[i]
}

func (m *topicMap[K]) get(key K) *Topic { return m.shard(shardOf(key))[key] }

// set stores t, or deletes the key if t is nil. It does not modify the shards that m shares with the map base.
func (m *topicMap[K]) set(base *topicMap[K], key K, t *Topic) {
	i := shardOf(key)
	if m[i] == base[i] {
		own := make(map[K]*Topic, len(m.shard(i))+1)
		maps.Copy(own, m.shard(i))
		m[i] = &own
	}
	if t == nil {
		delete(*m[i], key)
	} else {
		(*m[i])[key] = t
	}
}

// all yields the topics in no particular order.
func (m *topicMap[K]) all(yield func(*Topic) bool) {
	for i := range m {
		for _, t := range m.shard(i) {
			if !yield(t) {
				return
			}
		}
	}
}

// ChangedTopics yields the old and the new state of each topic that differs between the images old and m, in no
// particular order. The old state of a created topic is nil, and so is the new state of a deleted topic. The cost
// depends on the number of changed topics, unless a snapshot was restored between the two images.
func (m *Image) ChangedTopics(old *Image) iter.Seq2[*Topic, *Topic] {
	return func(yield func(before, after *Topic) bool) {
		for i := range m.topics {
			if m.topics[i] == old.topics[i] {
				continue
			}
			before, after := old.topics.shard(i), m.topics.shard(i)
			for id, t := range after {
				if before[id] != t && !yield(before[id], t) {
					return
				}
			}
			for id, t := range before {
				if after[id] == nil && !yield(t, nil) {
					return
				}
			}
		}
	}
}

// SameNodes reports whether the images old and m have the same cluster state, brokers and broker configs.
func (m *Image) SameNodes(old *Image) bool {
	return reflect.DeepEqual(m.Cluster, old.Cluster) && maps.Equal(m.brokers, old.brokers) &&
		maps.EqualFunc(m.configs, old.configs, maps.Equal)
}
