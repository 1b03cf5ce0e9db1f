package hosting

import (
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

// Members converts a list of replicas from the cluster metadata to the members of a Raft group.
func Members(list []metadata.Replica) []multiraft.Member {
	out := make([]multiraft.Member, len(list))
	for i, r := range list {
		out[i] = multiraft.Member{Replica: r.ID, Node: r.Node}
	}
	return out
}

// InitialMembers returns the replicas that the partition's Raft group started with, or restarted
// with after a forced recovery.
func InitialMembers(p *metadata.Partition) []metadata.Replica {
	if p.Initial != nil {
		return p.Initial
	}
	return p.Replicas
}

// ReplicaIDs returns the ids of a list of replicas.
func ReplicaIDs(list []metadata.Replica) (out []ids.ReplicaID) {
	for _, m := range list {
		out = append(out, m.ID)
	}
	return out
}

// ConfSince returns the stored Raft membership conf, or nil if a forced recovery has restarted the group after conf was
// stored. The second argument is the first replica id of the restarted group.
func ConfSince(conf *replica.Members, since ids.ReplicaID) *replica.Members {
	if conf == nil || !conf.From(since) {
		return nil
	}
	return conf
}

// Placement returns the metadata of the replica's partition from img, or nil if img does not have the partition.
func (r *Replica) Placement(img *metadata.Image) *metadata.Partition {
	t, ok := img.TopicByID(r.Topic)
	if !ok || int(r.Number) >= len(t.Partitions) {
		return nil
	}
	return &t.Partitions[r.Number]
}

// SetMembers records which node hosts each replica of the partition.
func (r *Replica) SetMembers(list []metadata.Replica) {
	nodes := make(map[ids.ReplicaID]ids.NodeID, len(list))
	for _, m := range list {
		nodes[m.ID] = m.Node
	}
	r.nodes.Store(&nodes)
	r.Group.SetMembers(Members(list))
}

// Nodes maps each replica of the partition to its node. The caller must not change the map.
func (r *Replica) Nodes() map[ids.ReplicaID]ids.NodeID { return *r.nodes.Load() }

// NodeOf returns the node of a replica, or 0 if the partition has no such replica.
func (r *Replica) NodeOf(id ids.ReplicaID) ids.NodeID { return r.Nodes()[id] }

// Leadership counts a leader's periodic checks of the in-sync replicas (rounds) within one term. It uses the count to
// limit how often the replica tries to transfer its leadership.
type Leadership struct {
	Commits CommitTimes

	term     ids.Term
	rounds   int
	transfer int // the in-sync check at which the last leadership transfer began; 0 if none
}

// transferRetryRounds is the number of periodic in-sync checks after which a failed leadership transfer is retried.
// Raft proposals are blocked during a transfer, so a transfer must not be retried immediately.
const transferRetryRounds = 30

// Count records one periodic check of the in-sync replicas by the leader of the given term. A new term resets the
// count.
func (l *Leadership) Count(term ids.Term) {
	if l.term != term {
		*l = Leadership{term: term}
	}
	l.rounds++
}

// Rounds returns how many times the leader has checked the in-sync replicas in the current term.
func (l *Leadership) Rounds() int { return l.rounds }

// BeginTransfer reports whether a leadership transfer may begin. If so, it records the start of the transfer.
func (l *Leadership) BeginTransfer() bool {
	if l.Transferring() {
		return false
	}
	l.transfer = max(1, l.rounds)
	return true
}

// Transferring reports whether a leadership transfer may still be in progress.
func (l *Leadership) Transferring() bool {
	return l.transfer > 0 && l.rounds-l.transfer < transferRetryRounds
}
