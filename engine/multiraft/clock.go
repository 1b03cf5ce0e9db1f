package multiraft

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/transport"
	"dyno/wal"
)

// This file estimates the cluster time from the wall clocks of all nodes. Every heartbeat carries the time on its
// sender's wall clock. The receiver extrapolates that time by counting ticks, so a jump of the receiver's own clock
// does not affect its estimate of the other clocks.
//
// The estimate sorts the n known clocks, including this node's clock. The median range runs from the clock at position
// (n-1)/2 to the clock at position n/2. If n is odd, both positions are the same. As long as a majority of the clocks
// is correct, every time in the median range lies between two correct clocks or equals a correct clock.
//
// If the process is paused, as by SIGSTOP or a suspend, no ticks are counted, and old heartbeats wait in the sockets.
// The other clocks then appear to be behind. A large difference is therefore ignored during and just after a pause.
//
// Consensus does not use wall clocks. It only counts ticks.

// ClockSlack is how far this node's wall clock may be outside the median range of all nodes' clocks and still be used
// unchanged. Synchronized clocks differ by far less, but the estimate of another node's clock is only as recent as that
// node's last heartbeat.
const ClockSlack = 10 * time.Second

// Clock is an estimate of the current time from all nodes' wall clocks. Times are in milliseconds since the Unix epoch.
type Clock struct {
	// Now is this node's wall-clock time. If that time is more than ClockSlack outside the median range (the middle one
	// or two of all nodes' clocks), Now is the nearest end of that range.
	Now int64
	// Past is a time that has certainly passed, provided that a majority of the clocks is correct. It is the minimum of
	// the field Now and the time that a majority of all nodes has reached, including the nodes without a reading.
	Past int64
	// Off is how far this node's clock is ahead of the median range. It is negative if the clock is behind the range,
	// and 0 if the clock is within the range.
	Off time.Duration
	// Sure is true if this node has recent clock readings from a majority of the nodes, so that the Past field is
	// reliable. It is always true in a single-node cluster.
	Sure bool
	// Doubt is how far the upper median of all clocks is ahead of Now, if that is more than ClockSlack. The node then
	// cannot tell which clock is wrong, and the true time may be as late as Now plus Doubt.
	Doubt time.Duration
}

// Clock compares this node's clock with the clocks of the other nodes. It never blocks and is safe for concurrent use.
func (m *Manager) Clock() Clock {
	own := m.cfg.NowMS()
	others := m.monitor.list()
	all := append(make([]int64, 0, 16), own)
	now := m.monitor.now.Load()
	for _, n := range others {
		if at := n.clock.Load(); at != nil && now-at.tick < downTicks {
			all = append(all, at.ms+int64(now-at.tick)*m.cfg.Tick.Milliseconds())
		}
	}
	slices.Sort(all)
	low, high := all[(len(all)-1)/2], all[len(all)/2]
	majority := ids.Majority(len(others) + 1)
	c := Clock{Now: own, Sure: len(all) >= majority}
	near := min(max(own, low), high)
	c.Off = time.Duration(own-near) * time.Millisecond
	if c.Off.Abs() > ClockSlack {
		if m.monitor.pausedRecently() {
			return Clock{Now: own, Past: min(own, low)}
		}
		c.Now = near
	}
	c.Past = min(c.Now, all[max(len(all)-majority, 0)])
	if ahead := time.Duration(high-c.Now) * time.Millisecond; ahead > ClockSlack {
		c.Doubt = ahead
	}
	return c
}

const (
	pauseMin    = ClockSlack / 2  // a tick that is this late means that the process was paused
	pauseSettle = 3 * time.Second // time after a pause in which the node may still be reading old heartbeats
)

// late reports whether the next tick is overdue by pauseMin at the given reading of Config.Clock.
func (a *nodeMonitor) late(now time.Duration) bool {
	last := time.Duration(a.tickedAt.Load())
	return last != 0 && now-last-pauseMin > time.Duration(a.m.cfg.heartbeatTicks())*a.m.cfg.Tick
}

// noteTick records the time of a tick, and detects the end of a pause.
func (a *nodeMonitor) noteTick() {
	now := a.m.cfg.Clock()
	if a.late(now) {
		a.settledAt.Store(int64(now + pauseSettle)) // before tickedAt, which pausedRecently reads first
	}
	a.tickedAt.Store(int64(now))
}

// pausedRecently reports whether the process has just resumed, whether or not a tick has followed.
func (a *nodeMonitor) pausedRecently() bool {
	now := a.m.cfg.Clock()
	return a.late(now) || now < time.Duration(a.settledAt.Load())
}

// clockAt is a reading of another node's wall clock, with the local tick at which the reading arrived.
type clockAt struct {
	ms   int64
	tick uint64
}

// heartbeat returns a node-level heartbeat: a Raft heartbeat for group 0 whose Index is the sender's wall clock in
// milliseconds. LogTerm and Commit hold the sender's Mark.
func (a *nodeMonitor) heartbeat(to ids.NodeID) []transport.Envelope {
	m := raftpb.Message{Type: raftpb.MsgHeartbeat, Index: uint64(a.m.cfg.NowMS())}
	if w := a.m.cfg.Witness; w != nil {
		mark := w.MarkFor(to)
		m.LogTerm, m.Commit = mark.Log, uint64(mark.Position)
	}
	return []transport.Envelope{{Message: m}}
}

// onHeartbeat records the sender's wall clock and mark from a node-level heartbeat.
func (a *nodeMonitor) onHeartbeat(from ids.NodeID, m *raftpb.Message) {
	if w := a.m.cfg.Witness; w != nil {
		w.Saw(from, Mark{m.LogTerm, wal.Position(m.Commit)})
	}
	for _, n := range a.list() {
		if n.id == from && m.Index != 0 {
			n.clock.Store(&clockAt{int64(m.Index), a.now.Load()})
		}
	}
}
