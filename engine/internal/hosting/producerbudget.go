package hosting

import (
	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// ProducerStats returns the use of the node's budget for producers. It may be called before Attach.
func (m *Manager) ProducerStats() partition.ProducerStats {
	if budget := m.producers.Load(); budget != nil {
		return budget.Stats()
	}
	return partition.ProducerStats{}
}

// ScaleProducers calls partition.ProducerBudget.Scale. It must be called after Attach.
func (m *Manager) ScaleProducers(percent int64) { m.producers.Load().Scale(percent) }

// ProducerUse is the result of partition.ProducerBudget.TopicPercents on one node.
type ProducerUse map[ids.TopicID]int64

// ProducerUse returns this node's use of its budget for producers. It may be called before Attach.
func (m *Manager) ProducerUse() ProducerUse {
	if budget := m.producers.Load(); budget != nil {
		return budget.TopicPercents()
	}
	return nil
}

// NoteProducerUse tells the replicas how the other nodes use their budgets for producers. A follower must store each
// producer that its leader accepts, so the leader refuses on the follower's behalf.
func (m *Manager) NoteProducerUse(use map[ids.NodeID]ProducerUse) {
	for _, r := range m.List() {
		var most int64
		for _, node := range r.Nodes() {
			most = max(most, use[node][r.Topic], use[node][ids.TopicID{}])
		}
		r.SetPeerUse(most)
	}
}

// proposeKeep proposes the result of KeepCommand without waiting. After a failure, the partition asks again.
func (r *Replica) proposeKeep() {
	if data := r.KeepCommand(); data != nil {
		_ = r.Group.Propose(&replica.Proposal{Data: data, Wait: replica.WaitNone})
	}
}
