package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// A node that is cut off from the other nodes still answers its clients, but its answers are out of date. It cannot
// simply refuse them, because the other nodes may be down, and it may hold the only replica of a partition. So it sends
// away only the clients that it cannot help:
//
//   - A follower that no longer receives the leader's records sends a consumer at the end of its log back to the
//     leader, as PreferredReadReplica. An error would not do, because franz-go then stays with the follower.
//   - A client that keeps asking for a leader, a coordinator or a producer id loses its connection. Clients prefer a
//     node to which they are connected, and would otherwise ask this node forever.

// outdatedBackend is a Backend that knows whether its answers are current. The methods must not block.
type outdatedBackend interface {
	// Outdated reports whether the node's metadata may be out of date.
	Outdated() bool
	// LeftBehind reports whether a follower may lack records for long. It also returns the leader of the follower's
	// epoch, or 0 if that is unknown.
	LeftBehind(Partition) (leader ids.NodeID, behind bool)
}

// A connection to an outdated node is closed once it has made lookupsMax lookups, over at least lookupsTimeMin.
const (
	lookupsMax     = 3
	lookupsTimeMin = time.Second
)

// lookups counts the lookups of a connection since the node has become outdated.
type lookups struct {
	count int
	first time.Duration
}

// noteLookup counts a request if it is a lookup. It runs on the writer goroutine.
func (c *conn) noteLookup(key int16) {
	if k := kmsg.Key(key); k != kmsg.Metadata && k != kmsg.FindCoordinator && k != kmsg.InitProducerID {
		return
	}
	l := &c.wr.lookups
	if b, ok := c.srv.cfg.Backend.(outdatedBackend); !ok || !b.Outdated() {
		*l = lookups{}
		return
	}
	l.count++
	if l.count == 1 {
		l.first = c.srv.now()
	}
	if l.count >= lookupsMax && c.srv.now()-l.first >= lookupsTimeMin {
		c.closeFor(closedOutdated)
		c.dismissed.Store(true)
		c.stopReading()
	}
}

// sendBackIfStarving redirects a consumer for which a follower has no record, and will not get one soon.
func (p *fetchPart) sendBackIfStarving(backend Backend, self ids.NodeID) {
	b, ok := backend.(outdatedBackend)
	if !ok || p.offset < p.part.Offsets().HighWatermark {
		return
	}
	switch leader, behind := b.LeftBehind(p.part); {
	case !behind:
	case leader == 0 || leader == self:
		p.code = codeNotLeader
	default:
		p.preferred = leader
	}
}
