package multiraft

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
)

// nodeMonitor detects failed nodes on behalf of all groups, because an idle group stops its heartbeats (goes quiet) and
// no longer monitors its leader. Each node sends heartbeats to every node that shares a group with it, and any message
// from a node proves that the node is up. A node that sends nothing for downTicks ticks is considered down. The groups
// that the failed node led then elect new leaders. If this node leads a group with a member on the failed node, that
// group wakes up so that Raft's own timeouts apply again.
//
// The manager's ticker drives the node monitor, so the ticker keeps running as long as there are other nodes.
type nodeMonitor struct {
	m                 *Manager
	now               atomic.Uint64 // current time in ticks
	watching          atomic.Bool   // there are other nodes to monitor
	heartbeatsStopped atomic.Bool   // this node sends no messages; only the tick method writes it
	tickedAt          atomic.Int64  // Config.Clock at the last tick; 0 before the first tick
	settledAt         atomic.Int64  // Config.Clock at which the last pause of the process stops affecting Clock

	mu    sync.Mutex // guards the nodes slice, which is copied on write
	nodes []*neighbor
}

// neighbor holds the monitor's state for one other node.
type neighbor struct {
	id        ids.NodeID
	lastHeard atomic.Uint64 // tick of the last message from the node
	down      atomic.Bool   // the node counts as down; only nodeMonitor.tick writes this field
	timesDown atomic.Uint64 // how often the node went down; only nodeMonitor.tick writes it
	clock     atomic.Pointer[clockAt]
}

const downTicks = 30 // ticks of silence after which a node counts as down; equals a group's election timeout

// heartbeatTicks returns the number of ticks between node-level heartbeats. The interval is long because heartbeats are
// almost the only thing that wakes an idle node. A node counts as down after three missed heartbeats. If Config.Tick is
// longer than the default, the tick count is reduced to keep the interval that other nodes expect. If one tick exceeds
// that interval, a simulation drives the clock (see Manager.Tick), and the count is not reduced.
func (c *Config) heartbeatTicks() int {
	const usual = 10
	if n := int(usual * TickDefault / c.Tick); n > 0 {
		return min(n, usual)
	}
	return usual
}

// stopHeartbeatsAfter is how long a write or sync may take before the node stops sending heartbeats. Stopping them lets
// the other nodes elect new leaders for the stalled node's groups, which cannot commit.
const stopHeartbeatsAfter = 2 * time.Second

// checkDisk stops this node's heartbeats to the other nodes while the log is stalled or has failed.
func (a *nodeMonitor) checkDisk() {
	stalled := a.m.cfg.Log.Stalled()
	hangs := stalled >= stopHeartbeatsAfter
	if hangs && !a.heartbeatsStopped.Load() {
		a.m.cfg.Listener.Event(events.Muted{For: stalled})
	}
	a.heartbeatsStopped.Store(hangs || a.m.failure() != nil)
}

// addNodes starts monitoring the nodes that host a group's members.
func (a *nodeMonitor) addNodes(members []Member) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, m := range members {
		known := slices.ContainsFunc(a.nodes, func(n *neighbor) bool { return n.id == m.Node })
		if m.Node == a.m.cfg.Node || known {
			continue
		}
		n := &neighbor{id: m.Node}
		n.lastHeard.Store(a.now.Load())
		a.nodes = append(slices.Clone(a.nodes), n)
		if a.watching.CompareAndSwap(false, true) {
			a.m.ticker.kick()
		}
	}
}

// KeepNodes stops monitoring every node that hosts none of the given members. The clocks and failures of nodes that
// have left the cluster are then ignored. KeepNodes is safe for concurrent use.
func (m *Manager) KeepNodes(members []Member) {
	a := &m.monitor
	a.mu.Lock()
	defer a.mu.Unlock()
	gone := func(n *neighbor) bool {
		return !slices.ContainsFunc(members, func(m Member) bool { return m.Node == n.id })
	}
	if slices.ContainsFunc(a.nodes, gone) {
		a.nodes = slices.DeleteFunc(slices.Clone(a.nodes), gone)
	}
}

func (a *nodeMonitor) list() []*neighbor {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.nodes
}

// heardFrom records that a message arrived from a node.
func (a *nodeMonitor) heardFrom(id ids.NodeID) {
	for _, n := range a.list() {
		if n.id == id {
			n.lastHeard.Store(a.now.Load())
		}
	}
}

// tick advances the monitor by the given number of ticks, which must not exceed one heartbeat interval. It returns the
// nodes that have just gone down.
func (a *nodeMonitor) tick(ticks int) (lost []ids.NodeID) {
	a.checkDisk()
	a.noteTick()
	now := a.now.Add(uint64(ticks))
	every := uint64(a.m.cfg.heartbeatTicks())
	heartbeatDue := now/every != (now-uint64(ticks))/every
	for _, n := range a.list() {
		if heartbeatDue && a.m.cfg.Transport != nil && !a.heartbeatsStopped.Load() {
			a.m.cfg.Transport.Send(n.id, transport.Control, a.heartbeat(n.id))
		}
		silent := now - n.lastHeard.Load()
		switch {
		case silent < downTicks:
			if n.down.CompareAndSwap(true, false) {
				a.m.cfg.Listener.Event(events.NodeHeard{Peer: n.id})
			}
		case n.down.CompareAndSwap(false, true):
			n.timesDown.Add(1)
			a.m.cfg.Listener.Event(events.NodeSilent{Peer: n.id, For: time.Duration(silent) * a.m.cfg.Tick})
			lost = append(lost, n.id)
		}
	}
	return lost
}

// Neighbor reports whether another node that shares a group with this node is responding.
type Neighbor struct {
	Node   ids.NodeID
	Silent bool   // no message has arrived for an election timeout
	Lost   uint64 // number of times that Silent has changed to true
}

// Neighbors returns the nodes that share a group with this node, in no particular order.
func (m *Manager) Neighbors() []Neighbor {
	var out []Neighbor
	for _, n := range m.monitor.list() {
		out = append(out, Neighbor{Node: n.id, Silent: n.down.Load(), Lost: n.timesDown.Load()})
	}
	return out
}

// nodeDownCalls returns one function per node. When the worker runs the function, it reports that node as down.
func (w *worker) nodeDownCalls(nodes []ids.NodeID) (calls []func()) {
	for _, node := range nodes {
		calls = append(calls, func() { w.nodeDown(node) })
	}
	return calls
}

// nodeDown reports a failed node to each of the worker's groups that has a member on that node.
func (w *worker) nodeDown(node ids.NodeID) {
	if p := w.peers[node]; p != nil {
		p.acked = p.sent // a node that restarts needs an open send window
	}
	for _, g := range w.byID() {
		peer := g.replicaOn(node)
		if peer == 0 {
			continue
		}
		// A follower of another leader stays quiet. That leader may still reach the node and stay quiet too, and the
		// follower would then time out.
		if role := g.rep.Role(); role.State != replica.Follower || role.Leader == peer {
			g.rep.Wake()
		}
		if rank, voter := g.rankWithout(node); voter {
			g.rep.PeerDown(peer, 1+rank*electionStaggerTicks)
		}
		w.touch(g)
	}
}
