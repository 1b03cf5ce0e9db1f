package grpctransport

import "errors"

// These errors explain why a peer is unreachable or was refused. Transport.Err returns them.
var (
	ErrForeignCluster = errors.New("peer belongs to another cluster")
	ErrWrongNode      = errors.New("peer is not the expected node")
	ErrVersion        = errors.New("peer speaks another version of the protocol")
	ErrOtherTransport = errors.New("peer uses another transport; configure the same transport on all nodes")
	ErrNoAddress      = errors.New("no address is known for the node")
	ErrUnreachable    = errors.New("peer is unreachable")
	ErrStreamLost     = errors.New("stream ended")
	ErrReplaced       = errors.New("stream was replaced by a newer one from the same node and lane")
	ErrStreamLimit    = errors.New("too many streams")
)

// ErrMalformed means that a message violates the format.
var ErrMalformed = errors.New("malformed message")

// errNotStarted is returned to peers that connect before Start.
var errNotStarted = errors.New("transport is not started")
