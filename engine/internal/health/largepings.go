package health

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// Heartbeats are small, and pass a link that loses all records, for example because of a wrong MTU. If the probes that
// travel behind the entries stop arriving, the link is either such a link or merely busy. A test on the lane for
// snapshots, which waits behind no entries, tells them apart:
//
//  1. The node sends a small ping. Its pong shows that the lane has a connection and an empty queue.
//  2. Unless a snapshot has entered the lane meanwhile, the node then sends a large ping.
//
// A link that loses the large ping is broken, and gets a bridge if there is one. Its nodes still reach each other, so
// neither is fenced. They keep testing all their links until a large ping passes.

const (
	// largePingBytes exceeds a jumbo frame.
	largePingBytes = 16 << 10
	// These values take the place of the time in the pings of a test, and identify their pongs. A small ping adds the
	// number of snapshots so far, in microseconds.
	smallPingTime, largePingTime = valueMax / 2 * time.Microsecond, valueMax * time.Microsecond
	// testEvery is the time without an echo before the first test, and the time between tests. It must be below a
	// second, because a link without new entries then gets no more probes.
	testEvery = 900 * time.Millisecond
	// largePingTicks is how long a large ping may stay unanswered while heartbeats pass.
	largePingTicks = 75
)

// ErrLargeLost describes a link for which State.LosesLarge is set.
var ErrLargeLost = fmt.Errorf("heartbeats pass, but messages of %d KiB are lost: check the MTU", largePingBytes>>10)

// largePings is the test of the direct link to one node. View.mu guards all fields but snapshots.
type largePings struct {
	snapshots  atomic.Int64 // how often snapshots were sent over the link
	echoAt     time.Time    // of the last new echo, or of the last time at which no heartbeats passed
	testedAt   time.Time
	unanswered time.Time // of the first large ping since the last pong; zero if there is none
	lost       bool
}

func (p *largePings) update(heartbeatsPass bool, now time.Time, tick time.Duration) {
	if !heartbeatsPass {
		p.echoAt, p.unanswered = now, time.Time{}
	} else if !p.unanswered.IsZero() && now.Sub(p.unanswered) >= largePingTicks*tick {
		p.lost = true
	}
}

func (p *largePings) clear() { p.unanswered, p.lost = time.Time{}, false }

func (p *largePings) smallPing() time.Duration {
	return smallPingTime + time.Duration(p.snapshots.Load())*time.Microsecond
}

// losesLarge reports whether the direct link loses large messages in either direction.
func (n *neighbor) losesLarge() bool {
	return n.heartbeatsPass && (n.largePings.lost || n.report.has(largeLostToYou))
}

// sendDirect sends messages over the link to a node.
func (r *router) sendDirect(to ids.NodeID, lane transport.Lane, batch []transport.Envelope) {
	if lane == transport.Snapshot {
		if n := r.v.find(to); n != nil {
			n.largePings.snapshots.Add(1)
		}
	}
	r.Transport.Send(to, lane, batch)
}

// testIfInDoubt begins a test of the link to a node if one is due.
func (r *router) testIfInDoubt(to ids.NodeID) {
	if n := r.v.find(to); n != nil && r.v.beginTest(n) {
		r.Transport.Send(to, transport.Snapshot, timeMessage(kindPing, n.largePings.smallPing()))
	}
}

func (v *View) beginTest(n *neighbor) (due bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	p, now := &n.largePings, time.Now()
	if !n.reports() || !n.heartbeatsPass || now.Sub(p.testedAt) < testEvery {
		return false
	}
	inDoubt := now.Sub(p.echoAt) >= testEvery || !p.unanswered.IsZero()
	if !inDoubt && !slices.ContainsFunc(v.list(), (*neighbor).losesLarge) {
		return false
	}
	p.testedAt = now
	return true
}

// onTestPong handles the pong of a small or a large ping.
func (r *router) onTestPong(from ids.NodeID, sent time.Duration) {
	r.v.mu.Lock()
	p := &r.v.add(from).largePings
	laneIdle := sent == p.smallPing() && !r.v.silent()
	if sent == largePingTime {
		p.clear()
	} else if laneIdle && p.unanswered.IsZero() {
		p.unanswered = time.Now()
	}
	r.v.mu.Unlock()
	if laneIdle {
		ping := timeMessage(kindPing, largePingTime)
		ping[0].Message.Context = append(ping[0].Message.Context, make([]byte, largePingBytes)...)
		r.Transport.Send(from, transport.Snapshot, ping)
	}
}
