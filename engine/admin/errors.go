package admin

import (
	"errors"

	"dyno/engine/ids"
)

// Kind classifies the failure of a request, so that the caller can decide whether to retry.
type Kind string

// These are the kinds of failure. Only NotLeader, Overloaded, Timeout and Stopped are retriable.
const (
	NotLeader  Kind = "not_leader" // retry at Error.Leader, or wait for an election
	Overloaded Kind = "overloaded" // the same request may be accepted later
	Timeout    Kind = "timeout"    // the outcome is unknown
	Stopped    Kind = "stopped"    // the node is shutting down; the outcome is unknown
	DiskFull   Kind = "disk_full"
	TooLarge   Kind = "too_large"
	Refused    Kind = "refused" // rejected by the metadata state machine; Code has the reason
	Foreign    Kind = "foreign" // the caller belongs to another cluster

	NotNeeded    Kind = "not_needed"    // the preferred replica already leads
	NotAvailable Kind = "not_available" // the preferred replica cannot lead now
	Unknown      Kind = "unknown"       // the responder does not know the topic
	NoPlan       Kind = "no_plan"       // the rebalance was refused; Text has the reason
	NoLoss       Kind = "no_loss"       // the forced recovery was refused; Text has the reason

	Failed Kind = "failed"
)

// Error is a node's response to a request that failed.
type Error struct {
	Kind   Kind       `json:"kind"`
	Code   int        `json:"code,omitempty"`   // the metadata.Code, if Kind is Refused
	Leader ids.NodeID `json:"leader,omitempty"` // the leader, if Kind is NotLeader; 0 if unknown
	Text   string     `json:"text"`
}

func (e *Error) Error() string { return e.Text }

// ErrUnreachable means that the request could not be sent or that no valid response arrived. The outcome is unknown.
var ErrUnreachable = errors.New("node is unreachable")

// ErrClosed means that the client was closed.
var ErrClosed = errors.New("admin client is closed")
