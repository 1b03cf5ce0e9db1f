package peers

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"

	"dyno/engine/gossip"
	"dyno/engine/internal/health"
	"dyno/engine/transport"
	"dyno/engine/transport/tcp"
	"dyno/internal/problem"
)

// Watch reports lasting failures of the transport and of gossip. One goroutine calls Check at intervals.
type Watch struct {
	counts map[string]uint64 // the failures of each operation at the last check
}

var (
	errNotConnected = errors.New("the connection cannot be opened")
	errNoHeartbeats = errors.New("heartbeats are lost")
)

// Check raises and clears the problems.
func (w *Watch) Check(p *Peers, log *slog.Logger) {
	stats := p.Stats()
	for _, peer := range stats.Peers {
		operation, err := fmt.Sprint("connect to node ", peer.Node), p.checkConnection(peer)
		if errors.Is(err, health.ErrLargeLost) { // a test has already confirmed this failure
			problem.Note(log, problem.PeerFailing, operation, err)
		} else {
			problem.Attempt(log, problem.PeerFailing, operation, err)
		}
	}
	w.checkCounters(log, stats, p.Gossip.Stats())
}

// checkConnection returns an error if this node cannot send its heartbeats to a node that the other nodes reach. Gossip
// also probes through other nodes. A node that is down or starting is a problem of its own.
func (p *Peers) checkConnection(peer tcp.PeerStats) error {
	member, _ := p.Gossip.Lookup(peer.Node)
	s := p.cfg.Health.Of(peer.Node)
	if s.LosesLarge {
		return fmt.Errorf("that node runs at %s: %w", member.Peer, health.ErrLargeLost)
	}
	if s.Reached && s.Via != 0 {
		return fmt.Errorf("node %d relays the traffic to %s, because the link is broken: %w", s.Via, member.Peer,
			cmp.Or(peer.Err, errNoHeartbeats))
	}
	if peer.Lanes[transport.Control].Connected || member.State != gossip.Alive || s.Fenced {
		return nil
	}
	return fmt.Errorf("that node runs at %s, but does not answer: %w", member.Peer, cmp.Or(peer.Err, errNotConnected))
}

// checkCounters reports the failures that keep recurring. It ignores the connections that fail the handshake, because
// any port scanner causes such failures.
func (w *Watch) checkCounters(log *slog.Logger, t tcp.Stats, g gossip.Stats) {
	counts := map[string]uint64{}
	check := func(operation string, count uint64, failures string) {
		if count > w.counts[operation] {
			problem.Attempt(log, problem.PeerFailing, operation, fmt.Errorf("%d %s", count, failures))
		}
		counts[operation] = count
	}
	check("send to other nodes", t.TooLarge, "messages were too large for their receiver")
	check("receive from other nodes", t.Corrupt+t.Malformed+t.FrameTooLarge, "messages were damaged or invalid")
	check("gossip", g.Refused.Limit, "members or connections exceeded a limit")
	w.counts = counts
}
