package gossip

import "errors"

var (
	// ErrConfig is wrapped by every error that Start and Announce return for invalid arguments.
	ErrConfig = errors.New("invalid gossip config")
	// ErrForeignCluster means that a connection or a member belongs to another cluster.
	ErrForeignCluster = errors.New("peer belongs to another cluster")
	// ErrMalformed means that the received data violates the protocol.
	ErrMalformed = errors.New("malformed gossip data")
	// ErrLimit means that there are more members or connections than Config allows, or that a packet is too large.
	ErrLimit = errors.New("gossip limit exceeded")
	// ErrClosed means that the Gossip was closed.
	ErrClosed = errors.New("gossip closed")
)
