// Package timeline records what the clients of a load noticed, and when.
package timeline

import "time"

// Kind is the kind of an Event.
type Kind string

// These are the kinds of events.
const (
	Stall     Kind = "stall"     // a broker acknowledged nothing for a partition while records were waiting
	Error     Kind = "error"     // a request or a connection failed; the client may have retried it successfully
	Throttle  Kind = "throttle"  // a quota delayed the clients
	Leader    Kind = "leader"    // a broker lost the leadership of partitions
	Absent    Kind = "absent"    // a broker was missing from the cluster's metadata
	Rebalance Kind = "rebalance" // the members of a group consumed nothing while the group rebalanced
	Backlog   Kind = "backlog"   // the consumers were paused to build a backlog, or were draining it
	Topic     Kind = "topic"     // a topic gained partitions, was deleted, or was created again
)

// NoBroker is the value of Event.Broker if no broker is known to be involved.
const NoBroker = -1

// Event is something that the clients noticed. Occurrences with the same kind, broker and text are combined into one
// event if they overlap or follow each other closely. A stall or a rebalance has the times of its longest occurrence.
type Event struct {
	Kind Kind `json:"kind"`
	// From and To count from the start of the warm-up. They are equal if the event has no duration.
	From   time.Duration `json:"from_ns"`
	To     time.Duration `json:"to_ns"`
	Broker int32         `json:"broker"` // the id of the broker involved, or NoBroker
	// Text is an error message, a group id, or a description such as "to broker 2". It may come from a broker.
	Text string `json:"text,omitempty"`
	// Count is the number of combined occurrences. For the kind Leader it is the number of partitions.
	Count int64 `json:"count"`
}
