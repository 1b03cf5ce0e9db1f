package hosting

import (
	"fmt"

	"dyno/engine/ids"
)

// damagedReplica is a replica whose files cannot be read. It stays closed, as if its node were down, while the node's
// other replicas keep serving clients. Its entries stay in the WAL. The node tries to open it again after a restart.
type damagedReplica struct {
	id     ids.ReplicaID
	topic  ids.TopicID
	number ids.Partition
}

// MarkDamaged records that the replica described by s could not be opened because its data is damaged. If the replica
// is already marked, MarkDamaged updates the replica id.
func (m *Manager) MarkDamaged(s Spec) {
	m.damaged[s.Placement.Group] = damagedReplica{s.Placement.On(m.cfg.Node), s.Topic, s.Number}
	m.damagedCount.Store(int64(len(m.damaged)))
}

// DamagedID returns the id of the group's damaged replica, or 0 if none is marked.
func (m *Manager) DamagedID(g ids.GroupID) ids.ReplicaID { return m.damaged[g].id }

// DamagedCount returns the number of replicas that are marked as damaged. Any goroutine may call it.
func (m *Manager) DamagedCount() int64 { return m.damagedCount.Load() }

// RemoveDamaged deletes the data of each damaged replica that is no longer assigned to this node. The map argument
// lists the assigned replicas. If a deletion fails, RemoveDamaged passes the error to the callback.
func (m *Manager) RemoveDamaged(wanted map[ids.GroupID]ids.ReplicaID, failed func(ids.TopicID, error)) {
	for g, d := range m.damaged {
		if wanted[g] == d.id {
			continue
		}
		err := m.cfg.Storage.RemoveStream(g)
		if err == nil {
			err = m.cfg.Storage.RemoveFiles(d.topic, d.number)
		}
		if err != nil {
			failed(d.topic, fmt.Errorf("cannot remove a damaged replica: %w", err))
			continue
		}
		delete(m.damaged, g)
	}
	m.damagedCount.Store(int64(len(m.damaged)))
}

// Unreadable returns the replicas in which a fetch has found damaged data, but whose Raft groups have not been stopped
// yet.
func (m *Manager) Unreadable() (list []*Replica) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.byGroup {
		if r.Damage() != nil && !r.Removed() && r.Group.Status().Damage == nil {
			list = append(list, r)
		}
	}
	return list
}
