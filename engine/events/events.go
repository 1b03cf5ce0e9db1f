// Package events defines the infrequent events of a node, such as a leader change, a damaged replica or a stalled sync.
// Each event is a typed value, not a log line, and is delivered to one Listener. Hot paths emit no events.
//
// A Listener is called on the goroutine that emits the event, so it must not block. Wrap a slow Listener in a Queue.
package events

import (
	"time"

	"dyno/engine/ids"
)

// Event is implemented by all event types of this package.
type Event interface {
	// Name returns the type's name in snake case, for logs and metrics.
	Name() string
}

// Listener receives events. Its Event method must not block and may be called from several goroutines. The events of
// one Raft group arrive in order.
type Listener interface{ Event(e Event) }

// Discard is the listener that ignores all events.
var Discard Listener = discard{}

type discard struct{}

func (discard) Event(Event) {}

// BecameLeader is emitted when this node's replica wins the election for Term.
type BecameLeader struct {
	Group   ids.GroupID
	Replica ids.ReplicaID
	Term    ids.Term
}

// BecameFollower is emitted when this node's replica stops being the leader.
type BecameFollower struct {
	Group   ids.GroupID
	Replica ids.ReplicaID
	Term    ids.Term
	Leader  ids.ReplicaID // 0 if unknown
}

// LeaderChanged is emitted when the leader known to this node's replica changes.
type LeaderChanged struct {
	Group  ids.GroupID
	Term   ids.Term
	Leader ids.ReplicaID // 0 if unknown
}

// ISRChanged is emitted when a leader on this node has published a partition's in-sync replicas.
type ISRChanged struct {
	Topic     ids.TopicID
	Partition ids.Partition
	Term      ids.Term
	ISR       []ids.NodeID
}

// ReplicaDamaged is emitted when a replica has stopped and must be replaced.
type ReplicaDamaged struct {
	Group   ids.GroupID
	Replica ids.ReplicaID
	Err     error
}

// NodeSilent is emitted when no message has arrived from another node for an election timeout. The groups that the
// silent node led elect new leaders.
type NodeSilent struct {
	Peer ids.NodeID
	For  time.Duration
}

// NodeHeard is emitted when a message arrives from a node that was silent.
type NodeHeard struct{ Peer ids.NodeID }

// SyncStalled is emitted when a sync of the log takes unusually long.
type SyncStalled struct{}

// Muted is emitted when a write or sync of the log has taken so long that the node stops sending heartbeats.
type Muted struct{ For time.Duration }

// LogFailed is emitted when this node's log has failed. All of the node's groups stop.
type LogFailed struct{ Err error }

// DiskFull is emitted when no new log segment can be created. Produce requests are then rejected.
type DiskFull struct{ Err error }

// DiskRoom is emitted when a full disk has free space again.
type DiskRoom struct{}

// SnapshotSent is emitted when a leader sends a snapshot because a replica needs entries that the leader has deleted.
// The snapshot contains the position at which the leader's log starts and the state machine's state at that position.
// The event is repeated for each retry.
type SnapshotSent struct {
	Group ids.GroupID
	To    ids.ReplicaID
	Peer  ids.NodeID // node that hosts the receiving replica
	Index ids.LogIndex
	Bytes int64
}

// SnapshotApplied is emitted when this node's replica has installed a snapshot from its leader.
type SnapshotApplied struct {
	Group ids.GroupID
	Index ids.LogIndex
	Bytes int64
}

// MemberChanged is emitted when the gossip state of another node changes. It is informational only.
type MemberChanged struct {
	Node  ids.NodeID
	State string // "alive", "suspect", "dead", "left"
	Peer  string // address on which the node accepts connections from other nodes
}

// ReplicaRolledBack is emitted when a leader shows that a replica lacks entries that the replica has acknowledged. The
// replica keeps running, and receives the entries again.
type ReplicaRolledBack struct {
	Group   ids.GroupID
	Replica ids.ReplicaID
}

// DrainPhase is emitted when a graceful shutdown enters a new phase.
type DrainPhase struct {
	Phase string // "fence", "wait", "transfer", "leave", "linger"
	Left  int    // number of Raft groups that remain to be handled
}

func (BecameLeader) Name() string      { return "became_leader" }
func (BecameFollower) Name() string    { return "became_follower" }
func (LeaderChanged) Name() string     { return "leader_changed" }
func (ISRChanged) Name() string        { return "isr_changed" }
func (ReplicaDamaged) Name() string    { return "replica_damaged" }
func (NodeSilent) Name() string        { return "node_silent" }
func (NodeHeard) Name() string         { return "node_heard" }
func (SyncStalled) Name() string       { return "sync_stalled" }
func (Muted) Name() string             { return "muted" }
func (LogFailed) Name() string         { return "log_failed" }
func (DiskFull) Name() string          { return "disk_full" }
func (DiskRoom) Name() string          { return "disk_room" }
func (SnapshotSent) Name() string      { return "snapshot_sent" }
func (SnapshotApplied) Name() string   { return "snapshot_applied" }
func (MemberChanged) Name() string     { return "member_changed" }
func (DrainPhase) Name() string        { return "drain_phase" }
func (ReplicaRolledBack) Name() string { return "replica_rolled_back" }
