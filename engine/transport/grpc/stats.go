package grpctransport

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// Stats holds the transport's counters, accumulated since New was called. QueuedBytes, Streams and Links are current
// values.
type Stats struct {
	Lanes [transport.Lanes]LaneStats

	Connects uint64 // streams opened to peers
	Failures uint64 // attempts that failed to open a stream, including refusals
	Losses   uint64 // opened streams that ended before Close
	Streams  int64  // inbound streams that are open

	// ForeignCluster, WrongNode and Version count the handshakes that either side refused for that reason.
	ForeignCluster, WrongNode, Version uint64
	StreamLimit                        uint64 // streams refused because of StreamsMax
	Replaced                           uint64 // inbound streams that a newer stream replaced
	Malformed                          uint64 // inbound streams closed because of a malformed message

	Links []LinkStats // every link that was ever used, sorted by node and traffic class
}

// LinkStats is the state of the link that carries one lane (traffic class) to one node.
type LinkStats struct {
	Node        ids.NodeID
	Lane        transport.Lane
	Open        bool  // a stream is open
	QueuedBytes int64 // measured by transport.Size
}

// LaneStats holds the counters of one lane (traffic class), summed over all peers. Byte counts are sizes of gRPC
// messages, without the framing of the layers below.
type LaneStats struct {
	Sent, SentFrames, SentBytes             uint64 // envelopes, gRPC messages and bytes handed to gRPC
	Received, ReceivedFrames, ReceivedBytes uint64
	// These fields count the envelopes that were dropped and reported through Unreachable.
	Overflowed uint64 // dropped because the queue was at QueueBytesMax
	TooLarge   uint64 // dropped for exceeding MessageBytesMax
	Unsent     uint64 // dropped because no stream was open, or the stream ended during the send
	// QueuedBytes is the size of the queued messages, measured by transport.Size.
	QueuedBytes int64
}

type counters struct {
	lanes [transport.Lanes]laneCounters

	connects, failures, losses         atomic.Uint64
	streams                            atomic.Int64
	foreignCluster, wrongNode, version atomic.Uint64
	streamLimit, replaced, malformed   atomic.Uint64
}

type laneCounters struct {
	sent, sentFrames, sentBytes             atomic.Uint64
	received, receivedFrames, receivedBytes atomic.Uint64
	overflowed, tooLarge, unsent            atomic.Uint64
	queuedBytes                             atomic.Int64
}

// refused counts a failed handshake by reason.
func (c *counters) refused(err error) {
	switch {
	case errors.Is(err, ErrForeignCluster):
		c.foreignCluster.Add(1)
	case errors.Is(err, ErrWrongNode):
		c.wrongNode.Add(1)
	case errors.Is(err, ErrVersion):
		c.version.Add(1)
	case errors.Is(err, ErrStreamLimit):
		c.streamLimit.Add(1)
	}
}

// Stats returns a copy of the counters. It takes only short locks, and any goroutine may call it.
func (t *Transport) Stats() Stats {
	c := &t.counts
	s := Stats{
		Connects: c.connects.Load(), Failures: c.failures.Load(), Losses: c.losses.Load(), Streams: c.streams.Load(),
		ForeignCluster: c.foreignCluster.Load(), WrongNode: c.wrongNode.Load(), Version: c.version.Load(),
		StreamLimit: c.streamLimit.Load(), Replaced: c.replaced.Load(), Malformed: c.malformed.Load(),
	}
	for i := range s.Lanes {
		l := &c.lanes[i]
		s.Lanes[i] = LaneStats{
			Sent: l.sent.Load(), SentFrames: l.sentFrames.Load(), SentBytes: l.sentBytes.Load(),
			Received: l.received.Load(), ReceivedFrames: l.receivedFrames.Load(), ReceivedBytes: l.receivedBytes.Load(),
			Overflowed: l.overflowed.Load(), TooLarge: l.tooLarge.Load(), Unsent: l.unsent.Load(),
			QueuedBytes: l.queuedBytes.Load(),
		}
	}
	t.mu.RLock()
	for key, l := range t.links {
		l.mu.Lock()
		s.Links = append(s.Links, LinkStats{key.node, key.lane, l.open, l.size.Bytes()})
		l.mu.Unlock()
	}
	t.mu.RUnlock()
	slices.SortFunc(s.Links, func(a, b LinkStats) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Lane, b.Lane))
	})
	return s
}
