package tcp

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// Stats holds the transport's counters, accumulated since New was called. Outbound, Inbound and Peers are current
// values.
type Stats struct {
	SentMessages, SentFrames, SentBytes             uint64 // bytes on the wire
	ReceivedMessages, ReceivedFrames, ReceivedBytes uint64
	Writes                                          uint64 // calls to write or writev
	Reads                                           uint64

	Overflowed  uint64 // messages dropped because the queue was at QueueBytesMax
	Unreachable uint64 // messages dropped because a connection failed or broke
	TooLarge    uint64 // messages dropped for exceeding the peer's FrameBytesMax
	LostReports uint64 // calls of Unreachable that were skipped because too many were pending

	Outbound, Inbound int64  // open connections; Inbound includes those in the handshake
	Connects          uint64 // successful outbound handshakes
	ConnectsFailed    uint64 // failed connection attempts, including RefusedByPeers
	Accepted          uint64 // successful inbound handshakes
	Lost              uint64 // outbound connections that broke
	Stalled           uint64 // connections counted in Lost that broke because of WriteTimeout
	Replaced          uint64 // inbound connections that a newer connection replaced

	Refused        Refusals // inbound connections that this node refused
	RefusedByPeers Refusals // outbound attempts that the peer refused or answered incorrectly
	// Corrupt, Malformed and FrameTooLarge count the inbound connections closed because of an invalid frame.
	Corrupt, Malformed, FrameTooLarge uint64

	Peers []PeerStats // every peer that a message was ever sent to, sorted by id
}

// Refusals counts failed handshakes by reason.
type Refusals struct {
	ForeignCluster, WrongNode, Version uint64
	Garbage                            uint64 // the peer sent another protocol or corrupt data
	Slow                               uint64 // HandshakeTimeout expired
	Limit                              uint64 // ConnectionsMax was reached
	Gone                               uint64 // the peer closed the connection before the handshake
}

// PeerStats is the state of one peer.
type PeerStats struct {
	Node  ids.NodeID
	Lanes [transport.Lanes]LaneStats
	// Err is the error of the last connection attempt, or nil if it succeeded. It is ErrForeignCluster, ErrWrongNode,
	// ErrVersion, ErrProtocol, ErrOtherTransport, ErrNoAddress or a network error.
	Err error
}

// LaneStats is the state of one lane (traffic class) to a peer.
type LaneStats struct {
	Connected     bool
	QueueMessages int   // messages that the writer goroutine has not taken yet
	QueueBytes    int64 // size of the unwritten messages, measured by transport.Size
}

// Stats returns a copy of the counters. Any goroutine may call it.
func (t *Transport) Stats() Stats {
	c := &t.count
	s := Stats{
		SentMessages: c.sentMessages.Load(), SentFrames: c.sentFrames.Load(), SentBytes: c.sentBytes.Load(),
		ReceivedMessages: c.receivedMessages.Load(), ReceivedFrames: c.receivedFrames.Load(),
		ReceivedBytes: c.receivedBytes.Load(), Writes: c.writes.Load(), Reads: c.reads.Load(),
		Overflowed: c.overflowed.Load(), Unreachable: c.unreachable.Load(), TooLarge: c.tooLarge.Load(),
		LostReports: t.reports.Lost(),
		Outbound:    c.outbound.Load(), Inbound: c.inbound.Load(),
		Connects: c.connects.Load(), ConnectsFailed: c.connectsFailed.Load(), Accepted: c.accepted.Load(),
		Lost: c.lost.Load(), Stalled: c.stalled.Load(), Replaced: c.replaced.Load(),
		Refused: c.refused.load(), RefusedByPeers: c.refusedByPeers.load(),
		Corrupt: c.corrupt.Load(), Malformed: c.malformed.Load(), FrameTooLarge: c.frameTooLarge.Load(),
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, p := range t.peers {
		s.Peers = append(s.Peers, p.stats())
	}
	slices.SortFunc(s.Peers, func(a, b PeerStats) int { return cmp.Compare(a.Node, b.Node) })
	return s
}

func (p *peer) stats() PeerStats {
	s := PeerStats{Node: p.id, Err: p.lastErr()}
	for i, l := range p.lanes {
		messages, bytes := l.queue.stats()
		s.Lanes[i] = LaneStats{Connected: l.connected.Load(), QueueMessages: messages, QueueBytes: bytes}
	}
	return s
}

// counters holds the values that Stats returns.
type counters struct {
	sentMessages, sentFrames, sentBytes             atomic.Uint64
	receivedMessages, receivedFrames, receivedBytes atomic.Uint64
	writes, reads                                   atomic.Uint64
	overflowed, unreachable, tooLarge               atomic.Uint64
	outbound, inbound                               atomic.Int64
	connects, connectsFailed, accepted              atomic.Uint64
	lost, stalled, replaced                         atomic.Uint64
	corrupt, malformed, frameTooLarge               atomic.Uint64
	refused, refusedByPeers                         refusalCounters
}

type refusalCounters struct {
	foreignCluster, wrongNode, version, garbage, slow, limit, gone atomic.Uint64
}

func (c *refusalCounters) load() Refusals {
	return Refusals{
		ForeignCluster: c.foreignCluster.Load(), WrongNode: c.wrongNode.Load(), Version: c.version.Load(),
		Garbage: c.garbage.Load(), Slow: c.slow.Load(), Limit: c.limit.Load(), Gone: c.gone.Load(),
	}
}

func (c *refusalCounters) add(err error) {
	switch {
	case errors.Is(err, ErrForeignCluster):
		c.foreignCluster.Add(1)
	case errors.Is(err, ErrWrongNode):
		c.wrongNode.Add(1)
	case errors.Is(err, ErrVersion):
		c.version.Add(1)
	case errors.Is(err, errHandshakeTimeout):
		c.slow.Add(1)
	case errors.Is(err, errLimit):
		c.limit.Add(1)
	case errors.Is(err, errClosedEarly):
		c.gone.Add(1)
	default:
		c.garbage.Add(1)
	}
}

// refuse counts a refused inbound connection.
func (c *counters) refuse(err error) { c.refused.add(err) }

// attemptFailed counts a failed connection attempt.
func (c *counters) attemptFailed(err error) {
	c.connectsFailed.Add(1)
	if codeOf(err) != codeOK {
		c.refusedByPeers.add(err)
	}
}

// brokenFrame counts an inbound connection that was closed because of an invalid frame.
func (c *counters) brokenFrame(err error) {
	switch {
	case errors.Is(err, ErrCorrupt):
		c.corrupt.Add(1)
	case errors.Is(err, ErrFrameTooLarge):
		c.frameTooLarge.Add(1)
	default:
		c.malformed.Add(1)
	}
}
