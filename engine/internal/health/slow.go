package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// Once a second, a node compares its disk and its links with those of the other nodes:
//
//   - A disk's latency is the mean time to write and sync a frame of the WAL. The reference is the median of the other
//     nodes' disks.
//   - A link's latency is its shortest round trip. The reference is the median of the other links of the node at its
//     far end. More than half of a node's links must be slow, because one slow link delays no majority.
//
// No node is slow if all are. Load raises a latency too, so another disk counts only if it stores at least half as many
// bytes. Links have a stricter rule, because a handover moves traffic, and would overload the next node too: a node's
// links are not slow while they carry clearly more than those of every other node, the clients' traffic included. That
// rule also holds for a disk with a backlog, whose large frames take far longer than those of a disk with idle time.
//
// If all links are saturated, their queues differ by chance, and by far more than slowFactor. A node therefore does not
// become slow while the links between the other nodes are congested too, or while the queues of that congestion
// drain.

const (
	// A latency is slow if it exceeds both slowFactor times its reference and the reference plus a margin. A slow node
	// must get below half of that factor and margin.
	slowFactor             = 4
	diskMargin, linkMargin = 2 * time.Millisecond, time.Millisecond
	// lightLoad is a rate that no healthy link is slowed down by, in bytes per second.
	lightLoad = 1 << 20
	// busierPercent is the load, relative to the busiest other node, from which links or a disk are merely busy.
	busierPercent = 110
	// A link is congested if its latency exceeds its usual latency by slowFactor and by congestionMargin.
	congestionMargin = 20 * time.Millisecond
	// usualRise is how much a link's usual latency may rise in a second, so that a longer route ceases to count as a
	// congestion. The usual latency does not rise while the cluster is overloaded.
	usualRise = time.Millisecond / 60
	// Queues may drain for as long as the congestion has lasted, and at most for drainSeconds.
	drainSeconds = int(overloadMemory / time.Second)
	// slowSeconds is by how many the slow seconds must outnumber the other seconds.
	slowSeconds = 8
	// forgetSeconds is how long a verdict lasts without measurements, as on an idle disk.
	forgetSeconds = 30
)

// slowHolds delays the return of leaderships to a node that was slow.
var slowHolds = holds{10 * time.Second, 10 * time.Minute}

// linkMeter measures the link to one node.
type linkMeter struct {
	stamp     time.Duration // the other node's newest time to echo
	stampedAt time.Time
	echoed    time.Duration // this node's time that was echoed last
	least     time.Duration // the shortest round trip in the current second; 0 if there is none
	best      time.Duration // the shortest round trip ever
	usual     time.Duration // like best, but it follows a lasting rise
	last      time.Duration // the shortest round trip in the last second that had one
	busy      bool          // entries may be on their way, so only a probe behind them shows the link's latency
	sentUntil time.Duration // this node's time at the end of the last second in which it has sent entries

	others          time.Duration // the median of this node's other links
	othersCongested bool          // most of this node's other links are congested
}

func (m *linkMeter) record(roundTrip time.Duration) {
	m.least = min(cmp.Or(m.least, roundTrip), roundTrip)
	m.best = min(cmp.Or(m.best, roundTrip), roundTrip)
}

// comparison holds a latency and its reference. Both are 0 if nothing could be compared.
type comparison struct{ own, reference, margin time.Duration }

func (c comparison) exceeds(strictness int) bool {
	times := time.Duration(strictness)
	return c.own*times > slowFactor*c.reference && (c.own-c.reference)*times > c.margin
}

// judge turns the comparisons of a disk, or of a node's links, into a verdict that does not flap.
type judge struct {
	score, unknown int
	slow           bool
	damper         damper
	evidence       comparison // the last that was slow
}

// strictness divides the thresholds, so that a slow node must recover clearly.
func (j *judge) strictness() int {
	if j.slow {
		return 2
	}
	return 1
}

// merelyBusy reports whether a load explains a high latency, given the load of the busiest other node.
func (j *judge) merelyBusy(load, busiest int64) bool {
	return load > busiest*busierPercent/100*int64(j.strictness())
}

func (j *judge) observe(c comparison, now time.Time) {
	strictness := j.strictness()
	j.unknown++
	switch {
	case c.reference == 0:
		if j.unknown >= forgetSeconds {
			j.score = 0
		}
	case c.exceeds(strictness):
		j.unknown = 0
		j.score = min(j.score+strictness, slowSeconds)
		j.evidence = c
	default:
		j.unknown = 0
		j.score = max(j.score-1, 0)
	}
	j.damper.observe(j.score < slowSeconds/strictness, now, slowHolds)
	j.slow = !j.damper.trusted(now) || j.slow && mutant.NeverRecovers.On()
}

// measure ends a second of measurements, and judges this node.
func (v *View) measure(local *Local, now time.Time) {
	perSecond := func(bytes int64) int64 { return int64(float64(bytes) / now.Sub(v.measuredAt).Seconds()) }
	v.own.disk = sample{bytesPerSecond: perSecond(local.Disk.Bytes - v.disk.Bytes)}
	if syncs := local.Disk.Syncs - v.disk.Syncs; syncs > 0 {
		v.own.disk.latency = (local.Disk.Time - v.disk.Time) / time.Duration(syncs)
	}
	var links []*neighbor
	sent := local.Clients.Sent - v.clients.Sent
	received := local.Clients.Received - v.clients.Received
	var current int64
	rise := usualRise
	if v.overloaded() {
		rise = 0
	}
	for _, n := range v.list() {
		m := &n.meter
		bytes := n.sent.Swap(0)
		m.last = cmp.Or(m.least, m.last)
		m.least = 0
		m.usual = min(max(m.usual+rise, m.best), m.last)
		if bytes > 0 {
			m.sentUntil = now.Sub(v.started)
		}
		// With a full send window, this node sends no entries for seconds, although the link has a queue.
		direct := n.link.works && n.via.Load() == 0
		queued := m.busy && direct && m.echoed < m.sentUntil
		m.busy = bytes > 0 || queued
		sent += bytes
		received += n.received.Swap(0)
		current = max(current, n.sentCurrent.Swap(0))
		n.roundTrip.Store(int64(m.last))
		if n.link.works && n.reports() && m.last > 0 {
			links = append(links, n)
		}
	}
	v.own.otherLinks.bytesPerSecond = perSecond(max(sent, received))
	v.currentRate.Store(perSecond(current))
	slices.SortFunc(links, func(a, b *neighbor) int { return cmp.Compare(a.latency(), b.latency()) })
	for _, n := range v.list() {
		n.meter.others = medianWithout(links, n)
		n.meter.othersCongested = mostWithout(links, n, (*neighbor).congested)
	}
	if mostWithout(links, nil, func(n *neighbor) bool { return n.report.has(otherLinksCongested) }) {
		v.congestedSeconds = min(v.congestedSeconds+1, drainSeconds)
	} else {
		v.congestedSeconds = max(v.congestedSeconds-1, 0)
	}
	v.disk = local.Disk
	v.clients = local.Clients
	v.measuredAt = now
	v.diskJudge.observe(v.compareDisks(local.DiskBacklog), now)
	v.linkJudge.observe(v.compareLinks(links), now)
}

// latency returns the latency of the link to n in its slower direction.
func (n *neighbor) latency() time.Duration { return max(n.meter.last, n.report.delay) }

// congested reports whether the link to n has had a queue throughout its last measured second.
func (n *neighbor) congested() bool {
	return comparison{n.latency(), n.meter.usual, congestionMargin}.exceeds(1)
}

// mostWithout reports whether a condition holds for more than half of the links other than the link to one node.
func mostWithout(links []*neighbor, except *neighbor, holds func(*neighbor) bool) bool {
	balance := 0
	for _, n := range links {
		switch {
		case n == except:
		case holds(n):
			balance++
		default:
			balance--
		}
	}
	return balance > 0
}

// medianWithout returns the upper median of the sorted links other than the link to one node.
func medianWithout(sorted []*neighbor, except *neighbor) time.Duration {
	middle := len(sorted) / 2
	if at := slices.Index(sorted, except); at >= 0 {
		if middle = (len(sorted) - 1) / 2; at <= middle {
			middle++
		}
	}
	if middle >= len(sorted) {
		return 0
	}
	return sorted[middle].latency()
}

func (v *View) compareDisks(backlog bool) comparison {
	own := v.own.disk
	var others []time.Duration
	busiest := int64(0)
	for _, n := range v.list() {
		if d := n.report.disk; n.reach.works && d.latency > 0 && 2*d.bytesPerSecond >= own.bytesPerSecond {
			others = append(others, d.latency)
			busiest = max(busiest, d.bytesPerSecond)
		}
	}
	if own.latency == 0 || len(others) == 0 {
		return comparison{}
	}
	slices.Sort(others)
	if mutant.AbsoluteSlowness.On() && v.cfg.Node == 1 {
		return comparison{own.latency, time.Microsecond, diskMargin}
	}
	if backlog && v.diskJudge.merelyBusy(own.bytesPerSecond, busiest) {
		return comparison{own.latency, own.latency, diskMargin}
	}
	return comparison{own.latency, others[len(others)/2], diskMargin}
}

// compareLinks returns the comparison of the median link.
func (v *View) compareLinks(links []*neighbor) comparison {
	// A slow node is still compared during a congestion, which its own handover may have caused.
	if v.congestedSeconds > 0 && !v.linkJudge.slow {
		return comparison{}
	}
	var all []comparison
	busiest := int64(0)
	for _, n := range links {
		reference := n.report.otherLinks.latency
		busiest = max(busiest, n.report.otherLinks.bytesPerSecond)
		if reference == 0 {
			continue
		}
		if v.siteOf(n.id) != v.siteOf(v.cfg.Node) { // a distant site is not slow unless its link was once faster
			reference = max(reference, n.meter.best)
		}
		all = append(all, comparison{n.latency(), reference, linkMargin})
	}
	if len(all) == 0 {
		return comparison{}
	}
	slices.SortFunc(all, func(a, b comparison) int {
		return cmp.Compare(float64(a.own)/float64(a.reference), float64(b.own)/float64(b.reference))
	})
	median := all[(len(all)-1)/2]
	if load := v.own.otherLinks.bytesPerSecond; load > lightLoad && v.linkJudge.merelyBusy(load, busiest) {
		median.reference = median.own
	}
	return median
}

func (v *View) siteOf(node ids.NodeID) string {
	if b, ok := v.cfg.Image().Broker(node); ok {
		return ids.Site(b.Rack)
	}
	return ""
}

// Slowness returns an error that says why this node is slow, or nil.
func (v *View) Slowness() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	describe := func(format string, c comparison) error {
		return fmt.Errorf(format, c.own.Round(10*time.Microsecond), c.reference.Round(10*time.Microsecond))
	}
	switch {
	case v.withdrawal.cause != nil:
		return v.withdrawal.cause
	case v.diskJudge.slow:
		return describe("a write to its disk took %v, and %v on the other nodes", v.diskJudge.evidence)
	case v.linkJudge.slow:
		return describe("a round trip to this node took %v, and %v between the other nodes", v.linkJudge.evidence)
	}
	return nil
}
