package adminhttp

import (
	"sync"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/diagnosis"
	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/shrink"
)

// sampleInterval is the period over which rates are measured.
const sampleInterval = 10 * time.Second

// replicaHistory is the result of sampling one replica.
type replicaHistory struct {
	// ends holds the end of the committed records at the last samples, newest first. The last is at least StuckAfter
	// old. See partition.RecordsEnd.
	ends   [diagnosis.StuckAfter/sampleInterval + 1]ids.Offset
	stable ids.Offset // the last stable offset from which ends[0] was derived

	blocker      admin.Blocker // the oldest open transaction, without HeldMS
	blockerSince time.Time     // zero if no transaction is open
}

// next returns the history with one more sample. It may read the disk.
func (h replicaHistory) next(p *partition.Partition) replicaHistory {
	copy(h.ends[1:], h.ends[:])
	o := p.Offsets()
	if p.Plain() {
		h.ends[0], h.stable = o.LastStable, o.LastStable
	} else if end, err := p.RecordsEnd(max(h.stable, o.LogStart), o.LastStable); err == nil {
		h.ends[0], h.stable = min(max(h.ends[0], end), o.LastStable), o.LastStable
	}
	producer, first, open := p.OldestOpen()
	blocker := admin.Blocker{Producer: producer, First: first}
	if !open {
		h.blockerSince = time.Time{}
	} else if blocker != h.blocker || h.blockerSince.IsZero() {
		h.blocker, h.blockerSince = blocker, time.Now()
	}
	return h
}

// longRound is the duration from which a round of compaction shows in the status.
const longRound = 30 * time.Minute

// led describes a partition that this node leads.
func (h *replicaHistory) led(n *Parts, r *hosting.Replica) admin.Led {
	o := r.Offsets()
	out := admin.Led{Partition: r.Number, End: o.HighWatermark, OldEnd: h.ends[len(h.ends)-1]}
	if err := r.Refusal(replica.WaitCommit); err != nil {
		out.Refusal = err.Error()
	}
	if h.stable == out.End {
		out.Trailing = int64(out.End - max(h.ends[0], o.LogStart))
	}
	if held := time.Since(h.blockerSince); !h.blockerSince.IsZero() && held >= diagnosis.BlockedMargin {
		out.Blocker = admin.Blocker{Producer: h.blocker.Producer, First: h.blocker.First, HeldMS: held.Milliseconds()}
	}
	if s := n.Cleaner.Status(r.Group.ID()); s.Err != nil {
		out.CompactionError = s.Err.Error()
	} else if took := time.Since(s.Began); !s.Began.IsZero() && took >= longRound {
		out.Compacting = admin.Compacting{TookMS: took.Milliseconds(), Percent: int(100 * s.Progress)}
	}
	return out
}

// meter sums the traffic of a node's replicas by topic. The sums never decrease, even if a replica leaves the node.
// The zero value is ready for concurrent use.
type meter struct {
	mu     sync.Mutex // guards the fields below
	topics map[ids.TopicID]topicMeter
	peak   shrink.Peak // of topics
	// histories is replaced by each sample, so the goroutine that samples may read it without the lock.
	histories map[ids.GroupID]replicaHistory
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
	histories := make(map[ids.GroupID]replicaHistory, len(replicas))
	for _, r := range replicas {
		histories[r.Group.ID()] = m.histories[r.Group.ID()].next(r.Partition)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range replicas {
		m.take(r)
	}
	m.histories = histories
	img := n.Meta.Image()
	for id := range m.topics {
		if _, exists := img.TopicByID(id); !exists {
			shrink.Delete(&m.topics, &m.peak, id)
		}
	}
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
				history := m.histories[r.Group.ID()]
				out.Led = append(out.Led, history.led(n, r))
			}
		}
		if sums, ok := m.topics[t.ID]; ok {
			out.Rates = sums.rates
			list = append(list, localTopic{out, t.Name, sums.total})
		}
	}
	return list
}
