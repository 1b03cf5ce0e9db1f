package metadata

import (
	"fmt"

	"dyno/internal/access"
)

// Bytes estimates the size in a snapshot of all metadata that clients create: topics, configs, users, ACLs and quotas.
func (m *Image) Bytes() int64 { return m.bytes + m.Policy().Bytes() }

// storedBytes returns a topic's share of Image.Bytes, which does not depend on leaders and ISRs. t may be nil.
func (t *Topic) storedBytes() int64 {
	if t == nil {
		return 0
	}
	const topicBytes, partitionBytes, replicaBytes = 100, 80, 32
	n := topicBytes + len(t.Name)
	for i := range t.Partitions {
		n += partitionBytes + replicaBytes*len(t.Partitions[i].Replicas)
	}
	return int64(n) + configBytes("", t.Configs)
}

// configBytes returns the share of Image.Bytes of one set of configs. All numbers count alike, so that a number can be
// changed when the budget is used up.
func configBytes(group string, configs map[string]string) int64 {
	if len(configs) == 0 {
		return 0
	}
	const setBytes, punctuationBytes, numberBytes = 30, 6, 20
	n := setBytes + access.TextBytes(group)
	for key, value := range configs {
		n += punctuationBytes + int64(len(key)) + max(numberBytes, access.TextBytes(value))
	}
	return n
}

// budget limits Image.Bytes. Only the leader checks the budget, before a record enters the log. Replicas therefore
// agree whatever their own limits are, and a State restores and applies metadata of any size.
type budget struct {
	max      int64
	inFlight map[RequestID]int64 // the growth of each record that is admitted but not applied yet
	reserved int64               // the sum of inFlight
}

// BytesMax returns Config.BytesMax. Any goroutine may call it.
func (s *State) BytesMax() int64 { return s.budget.max }

// admit reserves room for the record of a pending change, or returns ErrTooMany. It admits every record that adds no
// bytes, every retry, and every record that the cluster itself needs.
func (s *State) admit(p *Pending, r Record) error {
	b := &s.budget
	if _, applied := s.byID[p.id]; b.max == 0 || applied || b.inFlight[p.id] > 0 {
		return nil
	}
	switch r.(type) {
	case *CreateTopic:
		if p.Reserve { // an internal topic
			return nil
		}
	case *AddPartitions, *SetTopicConfigs, *SetBrokerConfigs, *SetGroupConfigs, *ChangeAccess:
	default:
		return nil
	}
	used := s.Image().Bytes() + b.reserved
	growth := s.Image().growthBy(r, b.max-used)
	if growth <= 0 {
		return nil
	}
	if used+growth > b.max {
		return fmt.Errorf("%w: the change needs %d bytes, but the metadata takes %d of its budget of %d bytes; "+
			"delete unused topics, configs, ACLs, users or quotas", ErrTooMany, growth, used, b.max)
	}
	b.inFlight[p.id] = growth
	b.reserved += growth
	p.admitted = true
	return nil
}

// growthBy returns the bytes that a record would add. It may return a cheaper upper bound that fits into the room.
func (m *Image) growthBy(r Record, room int64) int64 {
	if c, ok := r.(*ChangeAccess); ok && c.GrowthMax() <= room {
		return c.GrowthMax()
	}
	trial := newDraft(m)
	r.apply(trial, 0)
	return trial.Bytes() - m.Bytes()
}

func (b *budget) release(id RequestID) {
	b.reserved -= b.inFlight[id]
	delete(b.inFlight, id)
}
