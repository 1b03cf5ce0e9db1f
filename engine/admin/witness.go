package admin

import "dyno/engine/ids"

// Mark says how far a node had synced its WAL.
type Mark struct {
	Log      uint64 `json:"log"`      // a hash of the node's directory id
	Position uint64 `json:"position"` // a wal.Position
}

// Testimony is what two nodes tell each other, so that each can check whether its data directory was rolled back.
type Testimony struct {
	Seen       Mark `json:"seen"`                  // the last mark that the sender has received from the receiver
	RolledBack bool `json:"rolled_back,omitempty"` // the sender runs on a directory that was rolled back

	// Recovery is the first replica id after the sender's last forced recovery. GivenUp is set in a response if a later
	// recovery has given up the caller.
	Recovery ids.ReplicaID `json:"recovery,omitempty"`
	GivenUp  bool          `json:"given_up,omitempty"`

	// These fields are set only in the response to a node that was rolled back.
	Nodes []ids.NodeID `json:"nodes,omitempty"` // the nodes of the cluster, if the sender knows them
	Logs  []LogState   `json:"logs,omitempty"`
}

// LogState describes the stored state of one replica.
type LogState struct {
	Group    ids.GroupID  `json:"group"`
	Term     ids.Term     `json:"term"`
	Last     ids.LogIndex `json:"last"`
	LastTerm ids.Term     `json:"last_term"`
}
