// Package transport defines how Raft messages travel between nodes: the Transport interface, the Envelope, and an
// in-memory network for tests. Package transporttest tests the contract, and every implementation passes those tests.
//
// A transport does not interpret messages. It gives only the few guarantees that Raft needs:
//
//   - A message arrives intact and at most once, or not at all.
//   - On one lane (a class of traffic), the messages from one node to another arrive in the order in which they were
//     sent.
//   - Send never blocks and never calls the handler. Messages that exceed a lane's queue limit for a peer are dropped
//     and reported through Unreachable.
//
// The caller must call Start once before Send, and Close once at the end. The handler is not called after Close
// returns.
package transport

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// Lane is a class of traffic. Messages on different lanes do not delay each other.
type Lane uint8

const (
	Control  Lane = iota // votes, heartbeats and responses, which must not queue behind entries
	Bulk                 // entries, and the messages that must stay in order with the entries
	Snapshot             // snapshots, for replicas that are catching up
	Lanes    = 3
)

func (l Lane) String() string {
	if l >= Lanes {
		return fmt.Sprintf("lane(%d)", uint8(l))
	}
	return [...]string{"control", "bulk", "snapshot"}[l]
}

// SnapshotBytesMax is the size of the largest message that a transport can be configured to carry. Only snapshots need
// such messages.
const SnapshotBytesMax = 1<<31 - 1

// Envelope is one message of one Raft group. Message.From and Message.To are replica ids.
type Envelope struct {
	Group   ids.GroupID
	Message raftpb.Message
}

// Transport sends messages to other nodes. It is safe for concurrent use.
type Transport interface {
	// Start registers the handler of incoming messages. It must be called once, before the first Send.
	Start(h Handler)
	// Send queues batch for a node. The caller may reuse the slice after Send returns, but must never modify the data
	// that the messages point to (entries, contexts). The messages of one call are sent together as far as the frame
	// size allows.
	Send(to ids.NodeID, lane Lane, batch []Envelope)
	// Close stops the transport, drops the queued messages and waits for running handler calls to return. It is
	// idempotent.
	Close() error
}

// Handler receives incoming messages and reports of dropped messages. It is called from several goroutines, but never
// from within Send. It may call Send, and must not block.
type Handler interface {
	// Receive delivers messages from a node. The transport may reuse the slice after Receive returns. The handler may
	// keep the data that the messages point to, but must not modify it.
	Receive(from ids.NodeID, batch []Envelope)
	// Unreachable reports that messages to a replica were dropped. Each call of Send causes at most one report per
	// replica.
	Unreachable(to ids.NodeID, group ids.GroupID, replica ids.ReplicaID)
}

// Observer is an optional interface of a Handler that wants to know when a node seems to be down.
type Observer interface {
	// Down reports that a node has closed its connection to this node, so its process has probably exited. The call is
	// only a hint: the node may still be up, and a node may exit without any call. Down may run concurrently with
	// Receive and must not block.
	Down(node ids.NodeID)
}

// ErrClosed means the transport was closed.
var ErrClosed = errors.New("transport closed")

// LaneOf returns the traffic class (lane) on which a message must be sent.
func LaneOf(m *raftpb.Message) Lane {
	switch {
	case m.Type == raftpb.MsgSnap:
		return Snapshot
	case m.Type == raftpb.MsgApp:
		// On the control lane, an empty append could overtake the entries that precede it, even if they are committed.
		// The follower would reject the append, and the leader would send these entries again.
		return Bulk
	case m.Type == raftpb.MsgTimeoutNow: // A learner must first learn that its promotion is committed.
		return Bulk
	}
	return Control
}

// Size returns the approximate number of bytes that a message occupies in a queue.
func Size(m *raftpb.Message) int64 {
	const fixed = 64 // header fields of a message or an entry
	n := int64(fixed + len(m.Context))
	for i := range m.Entries {
		n += int64(fixed + len(m.Entries[i].Data))
	}
	if m.Snapshot != nil {
		n += int64(len(m.Snapshot.Data))
	}
	return n
}
