package adminhttp

import (
	"maps"
	"sync"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

const (
	// sampleInterval is the period over which rates are measured.
	sampleInterval = 10 * time.Second
	// stuckAfter is how long a consumer group may leave records unread without committing a new offset.
	stuckAfter = time.Minute
)

// endHistory holds a replica's high watermark at the last samples, newest first. The last is at least stuckAfter old.
type endHistory [stuckAfter/sampleInterval + 1]ids.Offset

// meter sums the traffic of a node's replicas by topic. The sums never decrease, even if a replica leaves the node.
// The zero value is ready for concurrent use.
type meter struct {
	mu     sync.Mutex // guards the fields below
	topics map[ids.TopicID]topicMeter
	ends   map[ids.GroupID]endHistory
}

type topicMeter struct {
	total, sampled partition.Traffic // now, and at the last sample
	rates          admin.Rates
}

// take adds the new traffic of a replica to its topic. The caller holds mu.
func (m *meter) take(r *hosting.Replica) {
	if m.topics == nil {
		m.topics = map[ids.TopicID]topicMeter{}
	}
	t, more := m.topics[r.Topic], r.TakeTraffic()
	t.total.RecordsIn += more.RecordsIn
	t.total.BytesIn += more.BytesIn
	t.total.BytesOut += more.BytesOut
	m.topics[r.Topic] = t
}

// sample updates the rates and the histories. elapsed is the time since the previous sample.
func (m *meter) sample(n *Parts, elapsed time.Duration) {
	replicas := n.Replicas.List()
	m.mu.Lock()
	defer m.mu.Unlock()
	ends := make(map[ids.GroupID]endHistory, len(replicas))
	for _, r := range replicas {
		m.take(r)
		old, history := m.ends[r.Group.ID()], endHistory{r.Offsets().HighWatermark}
		copy(history[1:], old[:])
		ends[r.Group.ID()] = history
	}
	m.ends = ends
	img := n.Meta.Image()
	maps.DeleteFunc(m.topics, func(id ids.TopicID, _ topicMeter) bool { _, ok := img.TopicByID(id); return !ok })
	perSecond := func(count int64) float64 { return float64(count) / elapsed.Seconds() }
	for id, t := range m.topics {
		m.topics[id] = topicMeter{t.total, t.total, admin.Rates{
			RecordsIn: perSecond(t.total.RecordsIn - t.sampled.RecordsIn),
			BytesIn:   perSecond(t.total.BytesIn - t.sampled.BytesIn),
			BytesOut:  perSecond(t.total.BytesOut - t.sampled.BytesOut),
		}}
	}
}

// localTopic describes this node's replicas of one topic.
type localTopic struct {
	admin.TopicReport
	name  string
	total partition.Traffic
}

// read returns the topics that have, or have had, a replica on this node.
func (m *meter) read(n *Parts) (list []localTopic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range n.Meta.Image().Topics() {
		out := admin.TopicReport{ID: t.ID}
		for p := range t.Partitions {
			r := n.Replicas.Directory.ByID(t.ID, ids.Partition(p))
			if r == nil {
				continue
			}
			m.take(r)
			out.Bytes += r.Bytes()
			if s := r.Group.Status(); s.State == replica.Leader && s.Damage == nil {
				history := m.ends[r.Group.ID()]
				out.Led = append(out.Led,
					admin.Led{Partition: r.Number, End: r.Offsets().HighWatermark, OldEnd: history[len(history)-1]})
			}
		}
		if sums, ok := m.topics[t.ID]; ok {
			out.Rates = sums.rates
			list = append(list, localTopic{out, t.Name, sums.total})
		}
	}
	return list
}
