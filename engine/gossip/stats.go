package gossip

import (
	"errors"
	"sync/atomic"
)

// counters holds the values that Stats returns.
type counters struct {
	packetsIn, packetsOut     atomic.Uint64
	streamsIn, streamsOut     atomic.Uint64
	overflowed, lost          atomic.Uint64
	dialsFailed               atomic.Uint64
	foreign, malformed, limit atomic.Uint64
}

func (c *counters) refuse(err error) {
	switch {
	case errors.Is(err, ErrForeignCluster):
		c.foreign.Add(1)
	case errors.Is(err, ErrLimit):
		c.limit.Add(1)
	default:
		c.malformed.Add(1)
	}
}

// Stats holds the gossip counters, accumulated since Start was called.
type Stats struct {
	PacketsIn, PacketsOut uint64
	StreamsIn, StreamsOut uint64
	Overflowed            uint64 // packets dropped because a member's 64-packet send queue was full
	Lost                  uint64 // packets dropped because the connection broke or could not be opened
	DialsFailed           uint64 // failed attempts to open a connection for packets
	Refused               Refused
}

// Refused counts rejected connections and members, by reason.
type Refused struct{ ForeignCluster, Malformed, Limit uint64 }

// Stats returns a copy of the counters. It is safe for concurrent use.
func (g *Gossip) Stats() Stats {
	c := &g.count
	return Stats{
		PacketsIn: c.packetsIn.Load(), PacketsOut: c.packetsOut.Load(),
		StreamsIn: c.streamsIn.Load(), StreamsOut: c.streamsOut.Load(),
		Overflowed: c.overflowed.Load(), Lost: c.lost.Load(), DialsFailed: c.dialsFailed.Load(),
		Refused: Refused{ForeignCluster: c.foreign.Load(), Malformed: c.malformed.Load(), Limit: c.limit.Load()},
	}
}
