package health

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
)

// If the link between two nodes is broken while both have working links to a third node, that node becomes their
// bridge, and relays their messages. Raft then sees a complete network: no leader changes, and all replicas stay in
// sync. The two nodes keep sending heartbeats over the broken link, and return to it when it has worked for a while.
//
// A bridge may need a bridge itself. Each node offers its routes to its neighbors, which choose the shortest. A route
// is offered only while heartbeats arrive over it, so the routes to a dead node disappear together.

// relaysMax is how often a message may be relayed. That suffices for any five nodes that are connected at all.
const relaysMax = 3

// linkHolds delays the return to a link, and the return of leaderships to a node that was unreachable.
var linkHolds = holds{5 * time.Second, time.Minute}

// neighbor holds all that this node knows about another node.
type neighbor struct {
	id ids.NodeID

	// The router uses these fields without a lock.
	via             atomic.Int32 // the bridge, or 0
	sent, received  atomic.Int64 // the bytes of entries and snapshots in the current second
	sentCurrent     atomic.Int64 // the part of those bytes that is no backlog
	roundTrip       atomic.Int64 // a copy of meter.last
	answersPings    atomic.Bool
	noFollowerReads atomic.Bool // a copy of the flag in the report
	pacer           pacer

	// View.mu guards the other fields.
	report      report // the newest; its run is 0 for an older dyno
	heard       time.Time
	heardDirect time.Time
	used        time.Time     // of the last heartbeat in either direction
	silent      time.Duration // for how long the node has been unreachable while this process was running
	link, reach damper
	reachedAt   time.Time // when the node last became reachable
	links       int       // the length of the route to the node
	meter       linkMeter

	heartbeatsPass bool // over the direct link, in both directions
	largePings     largePings
}

func (n *neighbor) reports() bool { return n.report.run != 0 }

// accept stores a report unless it is older than the last one.
func (n *neighbor) accept(r *report) {
	if r.run != n.report.run { // a restart says nothing about the link
		n.link = damper{}
		n.reach = damper{}
		n.meter.stamp = 0
		n.largePings.clear()
		n.largePings.echoAt = time.Now()
	} else if r.sent < n.report.sent {
		return
	}
	n.report = *r
}

// linked reports whether heartbeats pass the direct link in both directions.
func (v *View) linked(n *neighbor, now time.Time) bool {
	return now.Sub(n.heardDirect) < v.timeout && (!n.reports() || n.report.has(hearsYou))
}

// updateLinks decides how each node is reached. The argument is the time since the previous call.
func (v *View) updateLinks(now time.Time, elapsed time.Duration) {
	for _, n := range v.list() {
		n.heartbeatsPass = v.linked(n, now)
		n.largePings.update(n.heartbeatsPass, now, v.cfg.Tick)
		n.link.observe(n.heartbeatsPass && !n.losesLarge(), now, linkHolds)
	}
	for _, n := range v.list() {
		via := ids.NodeID(n.via.Load())
		if n.link.trusted(now) || n.link.works && via == 0 {
			via, n.links = 0, 1
		} else {
			via, n.links = v.chooseBridge(n.id, via)
		}
		n.via.Store(int32(via))
		bridged := via != 0 && now.Sub(n.heard) < v.timeout && n.report.has(hearsYouAtAll)
		reached := n.heartbeatsPass || bridged
		if reached && !n.reach.works {
			n.reachedAt = now
		}
		n.reach.observe(reached, now, linkHolds)
		n.silent += min(elapsed, v.timeout) // a longer time means that this process was paused
		if reached {
			n.silent = 0
		}
	}
}

// chooseBridge returns the first node on the shortest route to the given node, and the length of that route. Without a
// bridge, the route is the direct link. Among equal routes, it avoids a slow bridge, and then keeps the current one.
func (v *View) chooseBridge(to, current ids.NodeID) (bridge ids.NodeID, links int) {
	links, lowest := 1, math.MaxInt
	for _, n := range v.list() {
		if !n.link.works {
			continue
		}
		at := slices.IndexFunc(n.report.routes, func(r route) bool { return r.to == to && r.links <= relaysMax })
		if at < 0 {
			continue
		}
		cost := 4 * n.report.routes[at].links
		if n.report.has(slow | stopping) {
			cost += 2
		}
		if n.id != current {
			cost++
		}
		if cost < lowest {
			bridge = n.id
			links = n.report.routes[at].links + 1
			lowest = cost
		}
	}
	return bridge, links
}

// Connected reports whether one other node reaches another without the help of this node. A node with an older dyno,
// which does not tell, is assumed to.
func (v *View) Connected(from, to ids.NodeID) bool {
	a, b := v.find(from), v.find(to)
	if a == nil || b == nil {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if a == b || !a.reports() || !b.reports() {
		return true
	}
	return slices.ContainsFunc(a.report.routes, func(r route) bool { return r.to == to })
}

// routesFor returns the routes that this node offers to a neighbor. It leaves out a node that has only just become
// reachable, because the neighbor's own link to that node is probably about to work.
func (v *View) routesFor(neighbor ids.NodeID, now time.Time) (routes []route) {
	for _, n := range v.list() {
		via := ids.NodeID(n.via.Load())
		carriesRecords := n.reach.works && (via != 0 || n.link.works)
		settled := n.reports() && now.Sub(n.reachedAt) >= v.timeout
		avoidsNeighbor := n.id != neighbor && via != neighbor
		if avoidsNeighbor && carriesRecords && settled {
			routes = append(routes, route{n.id, n.links})
		}
	}
	return routes
}
