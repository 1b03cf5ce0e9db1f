package loadgen

import "slices"

// part identifies the share of a load that one process takes. Producers, consumers and partitions are numbered across
// all processes, and are dealt to the processes in turn. A load on agents therefore has the same clients, with the same
// schedules and seeds, as a load in one process.
type part struct{ Index, Of int }

// has reports whether the item with the given number belongs to this process.
func (p part) has(item int) bool { return item%p.Of == p.Index }

// count returns how many of n items belong to this process.
func (p part) count(n int) int { return int(share(int64(n), p.Index, p.Of)) }

// every returns the indexes first, first+step and so on, up to but excluding end.
func every(first, step, end int) []int32 {
	return slices.Collect(func(yield func(int32) bool) {
		for i := first; i < end && yield(int32(i)); i += step {
		}
	})
}

// roster assigns the producers to the topics. If there are enough producers, they are dealt to the topics in turn.
// Otherwise each producer gets a range of topics.
type roster struct {
	producers, topics int
	shared            bool // every producer writes to every topic instead
}

// topicsOf returns the first topic of a producer, and the number of its topics.
func (r roster) topicsOf(producer int) (first, n int) {
	if r.shared {
		return 0, r.topics
	} else if r.producers >= r.topics {
		return producer % r.topics, 1
	}
	first = (producer*r.topics + r.producers - 1) / r.producers
	return first, ((producer+1)*r.topics+r.producers-1)/r.producers - first
}

// writers returns the number of producers that write to a topic.
func (r roster) writers(topic int) int {
	if r.shared {
		return r.producers
	}
	return max(1, int(share(int64(r.producers), topic, r.topics)))
}

// seat returns the position of a producer among the writers of its topic.
func (r roster) seat(producer int) int {
	if r.shared {
		return producer
	}
	return producer / r.topics
}

// writer returns the producer with the given position among the writers of a topic.
func (r roster) writer(topic, seat int) int {
	if r.shared {
		return seat
	} else if r.producers >= r.topics {
		return seat*r.topics + topic
	}
	return topic * r.producers / r.topics
}
