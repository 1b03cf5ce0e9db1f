package multiraft

import (
	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/wal"
)

// Mark says how far a node has synced its WAL. The zero value says nothing.
type Mark struct {
	Log      uint64 // identifies the WAL
	Position wal.Position
}

// Witness exchanges marks through the nodes' heartbeats, in order to find a node that runs on an older copy of its
// disk. Its methods are called concurrently and must not block.
type Witness interface {
	// MarkFor returns this node's mark for a heartbeat to the given node.
	MarkFor(ids.NodeID) Mark
	// Saw is called for each heartbeat from another node.
	Saw(ids.NodeID, Mark)
	// Admits reports whether the groups may receive messages from a node.
	Admits(ids.NodeID) bool
}

// Floor bounds what a replica on an older copy of a disk may have forgotten.
type Floor struct {
	Term ids.Term       // the highest term of the other replicas
	End  replica.LogEnd // the end of their most up-to-date log
}
