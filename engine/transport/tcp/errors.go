package tcp

import "errors"

var (
	// ErrConfig is wrapped by every error that New returns for an invalid Config.
	ErrConfig = errors.New("invalid tcp transport config")

	// The following errors explain why a peer is unreachable. Stats has the latest error for each peer.

	// ErrForeignCluster means that the node at the address belongs to another cluster.
	ErrForeignCluster = errors.New("peer belongs to another cluster")
	// ErrWrongNode means that the node at the address is not the expected node.
	ErrWrongNode = errors.New("another node listens at this address")
	// ErrVersion means that the peer uses another version of the protocol.
	ErrVersion = errors.New("peer speaks another protocol version")
	// ErrProtocol means that the peer does not speak this package's protocol, or that the handshake was corrupted.
	ErrProtocol = errors.New("peer does not speak this protocol")
	// ErrOtherTransport means that the peer is configured with another Raft transport.
	ErrOtherTransport = errors.New("peer uses another transport; configure the same transport on all nodes")
	// ErrNoAddress means that Config.Addr does not know the node.
	ErrNoAddress = errors.New("no address is known for the node")

	// The following errors explain why this node closed an inbound connection.

	// ErrCorrupt means that the checksum of a frame is wrong.
	ErrCorrupt = errors.New("frame checksum mismatch")
	// ErrMalformed means that a frame has a valid checksum but violates the format.
	ErrMalformed = errors.New("malformed frame")
	// ErrFrameTooLarge means that a frame is larger than FrameBytesMax.
	ErrFrameTooLarge = errors.New("frame too large")
)

// These errors explain failures that are not reported to the peer.
var (
	errUnknownProtocol  = errors.New("unknown protocol")
	errHandshakeTimeout = errors.New("handshake timed out")
	errLimit            = errors.New("too many connections")
	errClosedEarly      = errors.New("connection closed before the handshake")
	errStalled          = errors.New("write timed out: the peer is not reading")
	errListener         = errors.New("accept")
)

var reasons = []error{
	ErrForeignCluster, ErrWrongNode, ErrVersion, ErrProtocol, ErrOtherTransport, ErrNoAddress,
	ErrCorrupt, ErrMalformed, ErrFrameTooLarge,
	errUnknownProtocol, errHandshakeTimeout, errLimit, errClosedEarly, errStalled, errListener,
}

// reasonOf returns the sentinel error that err wraps, or nil for a network error.
func reasonOf(err error) error {
	for _, why := range reasons {
		if errors.Is(err, why) {
			return why
		}
	}
	return nil
}
