package client

// Layout numbers the partitions of all topics of a load consecutively, topic by topic. This number is called the
// partition's index. With one topic, the index equals the partition number. A Layout never changes.
type Layout struct {
	Names []string

	first  []int32        // the index of each topic's partition 0, followed by the number of partitions
	topic  []int32        // the topic of each index
	byName map[string]int // the position of each name in Names
}

// NewLayout returns the layout of topics with the given names and numbers of partitions.
func NewLayout(names []string, partitions []int) *Layout {
	l := &Layout{Names: names, first: []int32{0}, byName: map[string]int{}}
	for t, name := range names {
		l.byName[name] = t
		for range partitions[t] {
			l.topic = append(l.topic, int32(t))
		}
		l.first = append(l.first, int32(len(l.topic)))
	}
	return l
}

// Len returns the number of partitions of all topics together.
func (l *Layout) Len() int { return len(l.topic) }

// Counts returns the number of partitions of each topic.
func (l *Layout) Counts() []int {
	counts := make([]int, len(l.Names))
	for t := range counts {
		counts[t] = int(l.first[t+1] - l.first[t])
	}
	return counts
}

// Range returns the half-open range of the indexes of a topic's partitions.
func (l *Layout) Range(topic int) (from, to int32) { return l.first[topic], l.first[topic+1] }

// TopicOf returns the position in Names of the topic that an index belongs to.
func (l *Layout) TopicOf(index int32) int { return int(l.topic[index]) }

// Locate returns the topic and the partition number of an index.
func (l *Layout) Locate(index int32) (topic string, partition int32) {
	t := l.topic[index]
	return l.Names[t], index - l.first[t]
}

// Index returns the index of a partition. It returns false if the partition is not part of the load, for example
// because it was added during the run.
func (l *Layout) Index(topic string, partition int32) (int32, bool) {
	t, ok := l.byName[topic]
	return l.first[t] + partition, ok && partition >= 0 && partition < l.first[t+1]-l.first[t]
}
