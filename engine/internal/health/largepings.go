package health

import (
	"fmt"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// Heartbeats are small, and pass a link that loses all records, for example because of a wrong MTU. If the probes that
// travel behind the entries stop arriving, the link is either such a link or merely busy. A large ping tells them
// apart, because it uses the lane for snapshots, and so waits behind no entries.
//
// A link that loses large pings is broken, and gets a bridge if there is one. Its nodes still reach each other, so
// neither is fenced. They keep testing all their links until the pings pass.

const (
	// largePingBytes exceeds a jumbo frame.
	largePingBytes = 16 << 10
	// largePingTime takes the place of the time in a large ping, and identifies its pong.
	largePingTime = valueMax * time.Microsecond
	// largePingEvery is the time without an echo before the first large ping, and the time between large pings.
	largePingEvery = 900 * time.Millisecond
	// largePingTimeout is how long large pings may stay unanswered while heartbeats pass.
	largePingTimeout = 1500 * time.Millisecond
)

// largePings is the test of the direct link to one node.
type largePings struct {
	echoAt     time.Time // of the last new echo, or of the last time at which no heartbeats passed
	last       time.Time
	unanswered time.Time // of the first ping since the last pong; zero if there is none
	lost       bool      // only a pong clears this field
}

func (p *largePings) update(heartbeatsPass bool, now time.Time) {
	if !heartbeatsPass {
		p.echoAt, p.unanswered = now, time.Time{}
	} else if !p.unanswered.IsZero() && now.Sub(p.unanswered) >= largePingTimeout {
		p.lost = true
	}
}

// losesLarge reports whether the direct link loses large messages in either direction.
func (n *neighbor) losesLarge() bool {
	return n.heartbeatsPass && (n.largePings.lost || n.report.has(largeLostToYou))
}

// pingIfInDoubt sends a large ping to a node if one is due.
func (r *router) pingIfInDoubt(to ids.NodeID) {
	if r.v.beginLargePing(to) {
		ping := timeMessage(kindPing, largePingTime)
		ping[0].Message.Context = append(ping[0].Message.Context, make([]byte, largePingBytes)...)
		r.Transport.Send(to, transport.Snapshot, ping)
	}
}

func (v *View) beginLargePing(to ids.NodeID) (due bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	n, now := v.add(to), time.Now()
	p := &n.largePings
	if !n.reports() || !n.heartbeatsPass || now.Sub(p.last) < largePingEvery {
		return false
	}
	inDoubt := now.Sub(p.echoAt) >= largePingEvery || !p.unanswered.IsZero()
	if !inDoubt && !slices.ContainsFunc(v.list(), (*neighbor).losesLarge) {
		return false
	}
	p.last = now
	if p.unanswered.IsZero() {
		p.unanswered = now
	}
	return true
}

func (v *View) onLargePong(from ids.NodeID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := &v.add(from).largePings
	p.unanswered, p.lost = time.Time{}, false
}

// ErrLargeLost describes a link for which State.LosesLarge is set.
var ErrLargeLost = fmt.Errorf("heartbeats pass, but messages of %d KiB are lost: check the MTU", largePingBytes>>10)
