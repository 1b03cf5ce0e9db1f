package events

import "dyno/engine/ids"

// ReplicaRolledBack is emitted when a leader shows that a replica lacks entries that the replica has acknowledged. The
// replica keeps running, and receives the entries again.
type ReplicaRolledBack struct {
	Group   ids.GroupID
	Replica ids.ReplicaID
}

// Name implements Event.
func (ReplicaRolledBack) Name() string { return "replica_rolled_back" }
