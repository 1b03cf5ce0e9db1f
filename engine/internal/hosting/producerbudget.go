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

// NoteProducerUse tells the replicas how many percent of their budgets for producers the other nodes use. A follower
// must store each producer that its leader accepts, so the leader refuses on the follower's behalf.
func (m *Manager) NoteProducerUse(percent map[ids.NodeID]int64) {
	for _, r := range m.List() {
		var most int64
		for _, node := range r.Nodes() {
			most = max(most, percent[node])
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
