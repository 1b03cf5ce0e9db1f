package admin

import "dyno/engine/ids"

// Hello is the request with which a node introduces itself, in particular when it starts with an empty log.
type Hello struct {
	Cluster   string     `json:"cluster"`
	Node      ids.NodeID `json:"node"`
	Directory string     `json:"directory"` // id generated when the data directory was formatted
	// If Testimony is set, the responder answers with its own Testimony, and need not determine the caller's State.
	Testimony *Testimony `json:"testimony,omitempty"`
}

// Welcome is the response to a Hello request. It says what the cluster knows about the calling node.
type Welcome struct {
	Node  ids.NodeID `json:"node"` // id of the responding node
	State State      `json:"state"`
	// Directory is the id of the caller's data directory according to the metadata. It is set if State is Met.
	Directory string `json:"directory,omitempty"`
	// Level is the highest cluster level that the responder supports. The value 0 stands for level 1.
	Level int `json:"level,omitempty"`
	// Term and Last are the term and index of the responder's newest metadata entry. They are set if State is Unsure.
	Term ids.Term     `json:"term,omitempty"`
	Last ids.LogIndex `json:"last,omitempty"`
	// Place describes the caller's new replica in the metadata group, if a forced recovery has recreated that group.
	Place     *Rejoined  `json:"place,omitempty"`
	Testimony *Testimony `json:"testimony,omitempty"`
}

// State is the membership status of the node that sent a Hello request, as far as the responding node knows.
type State string

// The states that a Welcome can report. The responder reports Met and New only after a majority has confirmed them.
const (
	Empty    State = "empty"    // the responder, like the caller, has never been part of a cluster
	New      State = "new"      // the cluster has never seen the node id
	Met      State = "met"      // the cluster has seen the node id before
	Added    State = "added"    // the node was added and must now call Rejoin
	Stranger State = "stranger" // the node is not a member: it was never added, or was removed
	Unsure   State = "unsure"   // the responder could not reach a majority
)

// Rejoin asks the cluster to admit a node that was added or that has lost its log.
type Rejoin struct {
	Cluster   string     `json:"cluster"`
	Node      ids.NodeID `json:"node"`
	Directory string     `json:"directory"`       // id of the node's new data directory
	Old       string     `json:"old,omitempty"`   // id of the node's previous data directory, if known
	Level     int        `json:"level,omitempty"` // highest cluster level that the node supports; 0 means level 1
}

// Rejoined is the response to a Rejoin. Members is the target membership of the metadata group, including the node's
// new replica. Initial is the membership that the group started with. Index is the index of the metadata entry that
// admitted the node.
type Rejoined struct {
	Index   ids.LogIndex `json:"index"`
	Members []Member     `json:"members"`
	Initial []Member     `json:"initial"`
	// Since is the first replica id that the group used after a forced recovery. It is 0 if there was no recovery.
	Since ids.ReplicaID `json:"since,omitempty"`
}

// Member identifies one member of a Raft group by its replica id and its node.
type Member struct {
	Node    ids.NodeID    `json:"node"`
	Replica ids.ReplicaID `json:"replica"`
}

// Change is a request that asks the controller to append a record to the metadata log.
type Change struct {
	Record []byte `json:"record"` // the encoded record, which includes its request id
	// Reserve allows the record to use the WAL's reserved disk space when the disk is full.
	Reserve bool `json:"reserve,omitempty"`
}

// Changed is the response to a Change request whose record the controller has applied. The record takes effect on
// another node once that node has applied the metadata log up to Index.
type Changed struct {
	Index ids.LogIndex `json:"index"`           // index of the record in the metadata log
	First int64        `json:"first,omitempty"` // first id of an allocated block of producer ids
}

// Elect asks a node that holds a replica of the partition to transfer leadership to the preferred replica.
type Elect struct {
	Topic     string        `json:"topic"`
	Partition ids.Partition `json:"partition"`
}
