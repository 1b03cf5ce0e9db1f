package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
)

// Raft limits the unacknowledged bytes of each group, but hundreds of groups together would overflow a peer's mailbox.
// A worker therefore has one send window for each peer node:
//
//   - The appends to a node travel in order, so an acknowledgement also covers all bytes that other groups sent
//     earlier. Lost messages, elections and deleted groups therefore cannot shrink the window for good.
//   - While the window is full, the worker remembers only which entries each group has left to send. The groups later
//     take turns, and read these entries from the tail cache. A slow peer therefore pins no memory.
//   - Entries from the disk cannot wait in this way. They have a second, smaller window, and Raft gets no such entries
//     while that window is full. A peer that catches up therefore still receives the new entries of other groups.
//   - If a peer acknowledges nothing, one message at a time probes the full windows.
//
// The groups of a worker also share a limit on their uncommitted bytes. If a majority is slow, proposals therefore
// wait in their queues until the Kafka server stops reading requests. A slow minority delays no commit.
//
// The metadata group and essential groups are exempt. The worker owns all state in this file.

const (
	// probeTicks is the interval between two probes of a full send window.
	probeTicks = 5
	// silentTicks is how long a peer must acknowledge nothing before its appends count as lost. A probe may then carry
	// entries from the disk.
	silentTicks = 50
	// marksMax limits the unacknowledged appends that a link remembers. Forgetting an append only delays its refund.
	marksMax = 256
	// uncommittedBytesMin is the lowest limit on the uncommitted bytes of a worker, however small its cache is.
	uncommittedBytesMin = 1 << 20
	// idlePeerShare divides the send window to give the unacknowledged bytes below which a peer counts as idle.
	idlePeerShare = 4
)

// peer holds a worker's outgoing messages for one node, and its send window.
type peer struct {
	lanes       [transport.Lanes][]transport.Envelope
	urgent      bool    // the batch of appends has a message that cannot wait; see commitnotices.go
	sent, acked volume  // cumulative
	promised    int64   // bytes from the disk that Raft has received and not yet sent
	silent      int     // ticks with unacknowledged bytes since the last acknowledgement
	probe       bool    // one message may exceed the window
	waiting     []*link // each link appears at most once, here or in backlog.waiting
	backlog     backlogWindow
}

// volume is a number of bytes in appends, by the origin of the entries.
type volume struct{ cache, disk int64 }

func (v volume) exceeds(other volume) bool { return v.cache > other.cache || v.disk > other.disk }

// link is the flow of appends from a leader to one follower.
type link struct {
	group   *Group
	peer    *peer
	to      uint64       // the follower's replica id
	last    ids.LogIndex // the last entry that Raft has sent, as far as Raft knows
	next    ids.LogIndex // the entry that Raft will ask for next
	commit  uint64       // the commit index of the last append
	marks   []mark       // in ascending order
	held    *raftpb.Message
	queued  bool // the link is in peer.waiting or in peer.backlog.waiting
	lagging bool // the follower receives a backlog; see backlog.go
	// rewound is set from the switch to the disk until the follower's next response. Raft probes the follower
	// meanwhile, and would send the entries of a probe a second time after that response.
	rewound bool
}

// mark is the value of peer.sent after the append that ends with the given index.
type mark struct {
	index   uint64
	sent    volume
	backlog int64 // the value of peer.backlog.sent after a marked append; otherwise 0
}

func (g *Group) flowControlled() bool {
	return g.m.cfg.SendBytesMax > 0 && !g.spec.Essential && g.spec.Group != ids.MetadataGroup
}

// sendWindow returns the size of the window for each peer.
func (w *worker) sendWindow() int64 { return max(1, w.m.cfg.SendBytesMax/int64(max(2, len(w.order)))) }

// diskWindow returns the size of the window for entries from the disk. Even with the allowance of hasRoomForDisk, both
// windows of all peers fit into one mailbox.
func (w *worker) diskWindow() int64 {
	spare := max(0, w.m.cfg.MailboxBytesMax-w.m.cfg.SendBytesMax) / int64(max(2, len(w.order)))
	return min(w.sendWindow()/2, spare*2/3)
}

func (w *worker) hasRoom(p *peer) bool { return p.sent.cache-p.acked.cache < w.sendWindow() }

func (g *Group) linkTo(replica uint64) *link {
	for _, l := range g.links {
		if l.to == replica {
			return l
		}
	}
	return nil
}

// sendAppend sends an append, or holds it back. link.held then stands for all entries from that append to link.last.
func (w *worker) sendAppend(g *Group, p *peer, m *raftpb.Message) {
	l := g.linkTo(m.To)
	if l == nil || l.peer != p {
		// A partition without records needs no link.
		if len(m.Entries) == 0 || m.Index == 0 && !g.isBacklog(1, backlogBegins) {
			p.queue(g, m, false)
			return
		}
		g.links = slices.DeleteFunc(g.links, func(l *link) bool { return l.to == m.To || g.nodeOf(l.to) == 0 })
		l = &link{group: g, peer: p, to: m.To}
		g.links = append(g.links, l)
	}
	continues := l.held != nil && l.held.Term == m.Term && uint64(l.last) == m.Index
	l.last = ids.LogIndex(m.Index) + ids.LogIndex(len(m.Entries))
	l.next = l.last + 1
	waitsForBacklog := !continues && l.classify(ids.LogIndex(m.Index)+1) && p.backlog.mustWait(w.diskWindow(), 0)
	switch {
	case continues:
		m.Index = l.held.Index
		m.LogTerm = l.held.LogTerm
		m.Entries = nil
		*l.held = *m
	case len(p.waiting) == 0 && w.hasRoom(p) && !waitsForBacklog, dataBytes(m.Entries) == 0, g.fromDisk(m):
		l.held = nil
		l.send(m)
	default:
		w.counts.held.Add(1)
		m.Entries = nil
		l.held = new(*m)
		l.wait()
	}
}

func (g *Group) fromDisk(m *raftpb.Message) bool { return !g.log.InMemory(ids.LogIndex(m.Index) + 1) }

func (p *peer) queue(g *Group, m *raftpb.Message, canWait bool) {
	lane := transport.LaneOf(m)
	if lane == transport.Bulk && !canWait {
		p.urgent = true
	}
	p.lanes[lane] = append(p.lanes[lane], transport.Envelope{Group: g.spec.Group, Message: *m})
}

func (l *link) wait() {
	queue := &l.peer.waiting
	if l.lagging {
		queue = &l.peer.backlog.waiting
	}
	if !l.queued {
		l.queued, *queue = true, append(*queue, l)
	}
}

// send queues an append and charges it to the window.
func (l *link) send(m *raftpb.Message) {
	m.Reject = l.lagging && len(m.Entries) > 0
	l.peer.queue(l.group, m, l.canWait(m))
	l.commit = m.Commit
	if len(m.Entries) == 0 {
		return
	}
	if l.group.fromDisk(m) {
		l.peer.sent.disk += transport.Size(m)
	} else {
		l.peer.sent.cache += transport.Size(m)
	}
	end, n := m.Index+uint64(len(m.Entries)), min(len(l.marks), marksMax-1)
	for n > 0 && l.marks[n-1].index >= end { // Raft sends these entries again
		n--
	}
	backlog := int64(0)
	switch {
	case !m.Reject:
	case n < len(l.marks) && l.marks[n].index == end && l.marks[n].backlog > l.peer.backlog.acked:
		backlog = l.marks[n].backlog // the follower keeps only the first copy
	default:
		backlog = l.peer.backlog.charge(transport.Size(m))
	}
	l.marks = append(l.marks[:n], mark{end, l.peer.sent, backlog})
}

// refund opens the send window after a follower's response to an append.
func (g *Group) refund(m *raftpb.Message) {
	l := g.linkTo(m.From)
	if l == nil {
		return
	}
	l.rewound = false
	n := 0
	for n < len(l.marks) && l.marks[n].index <= m.Index {
		n++
	}
	if m.Reject { // the index is that of the entry before the rejected append
		n = min(n+1, len(l.marks))
	}
	if n > 0 {
		p, sent := l.peer, l.marks[n-1].sent
		p.acked = volume{max(p.acked.cache, sent.cache), max(p.acked.disk, sent.disk)}
		p.silent, p.probe = 0, false
		p.backlog.refund(l.marks[:n])
		l.marks = slices.Delete(l.marks, 0, n)
	}
}

// tickPeers schedules the probes.
func (w *worker) tickPeers() {
	for _, node := range w.order {
		p := w.peers[node]
		p.backlog.silent++
		if p.sent != p.acked {
			p.silent++
			p.probe = p.probe || p.silent%probeTicks == 0
		}
	}
}

// sendHeld gives the room in each send window to the waiting links, one message at a time. The groups must have no
// uncollected messages: an append that follows entries which resumeLink gives up would leave a gap at the follower.
func (w *worker) sendHeld() {
	for _, node := range w.order {
		p := w.peers[node]
		for w.resumeFirst(p, &p.waiting) || w.resumeFirstLagging(p) {
		}
	}
}

// resumeFirstLagging is resumeFirst for the links that lag, which also need room in the window for backlogs.
func (w *worker) resumeFirstLagging(p *peer) bool {
	b := &p.backlog
	return len(b.waiting) > 0 && b.hasRoom(w.diskWindow(), 0) && w.resumeFirst(p, &b.waiting)
}

// resumeFirst resumes the first link of a queue, and reports whether the send window allowed that.
func (w *worker) resumeFirst(p *peer, queue *[]*link) bool {
	if len(*queue) == 0 {
		return false
	}
	l := (*queue)[0]
	maySend := p.probe || w.hasRoom(p) && !l.wouldResend()
	if !maySend {
		return false
	}
	(*queue)[0] = nil
	*queue = (*queue)[1:]
	l.queued = false
	w.resumeLink(l)
	return true
}

// wouldResend reports whether the link must switch to the disk while its earlier appends are still in flight. Raft
// would send these entries again, and the acknowledgement of the first copy would refund the second copy too.
func (l *link) wouldResend() bool {
	return l.held != nil && l.followsInFlight(l.held) && l.group.fromDisk(l.held)
}

// followsInFlight reports whether an append comes after appends that may still be on their way. If Raft has gone back
// behind these appends, it has given them up, and the response to an empty probe would not refund them.
func (l *link) followsInFlight(m *raftpb.Message) bool {
	return l.inFlight() && l.marks[len(l.marks)-1].index <= m.Index
}

// inFlight reports whether an append of the link may still be on its way. A lost append keeps its mark, but the
// acknowledgement of any later append covers that mark.
func (l *link) inFlight() bool {
	return len(l.marks) > 0 && l.marks[len(l.marks)-1].sent.exceeds(l.peer.acked)
}

// resumeLink sends the next message of a link's held entries. A leader never replaces entries within its term, so the
// log still has the entries that Raft has sent.
func (w *worker) resumeLink(l *link) {
	g, held := l.group, l.held
	l.held = nil
	if held == nil || g.rep.Err() != nil || !g.stillLeads(held) {
		return
	}
	w.touch(g)
	lo := ids.LogIndex(held.Index) + 1
	switch {
	case l.classify(lo) && !l.peer.backlog.hasRoom(w.diskWindow(), 0):
		l.held = held
		l.wait()
		return
	case g.log.InMemory(lo):
	case l.followsInFlight(held) && l.peer.silent < silentTicks:
		// This is a probe. The response to an empty append usually tells whether the earlier appends are lost.
		l.send(held)
		l.peer.probe, l.held = false, held
		l.wait()
		return
	default: // the follower must catch up from the disk
		g.rep.Unreachable(ids.ReplicaID(l.to))
		l.last = lo - 1
		l.next = lo
		l.rewound = true
		return
	}
	m := *held
	m.Entries = g.log.cached(g.log.find(lo), lo, l.last+1, g.rep.MessageBytesMax())
	l.send(&m)
	l.peer.probe = false
	if end := &m.Entries[len(m.Entries)-1]; end.Index < uint64(l.last) {
		held.Index, held.LogTerm = end.Index, end.Term
		l.held = held
		l.wait()
	}
}

// stillLeads reports whether the group's replica is still the leader that created the append m.
func (g *Group) stillLeads(m *raftpb.Message) bool {
	role := g.rep.Role()
	return role.State == replica.Leader && uint64(role.Term) == m.Term && uint64(g.Replica()) == m.From
}

// Prefetched implements replica.Prefetcher. Raft does not say for which follower it asks, but the index tells. If it
// gets no entries, it asks again after the follower's next acknowledgement or heartbeat.
func (c *catchUp) Prefetched(lo, hi ids.LogIndex, bytesMax int64) ([]raftpb.Entry, error) {
	blocked := false
	for _, l := range c.links {
		if l.next != lo {
			continue
		}
		if blocked = !l.hasRoomForDisk(); !blocked {
			entries, err := c.buffered(lo, hi, bytesMax)
			l.next, l.peer.promised = lo+ids.LogIndex(len(entries)), l.peer.promised+dataBytes(entries)
			l.peer.probe = l.peer.probe && len(entries) == 0
			return entries, err
		}
	}
	if blocked {
		c.w.keepWindows((*Group)(c), lo)
		return nil, nil
	}
	return c.buffered(lo, hi, bytesMax)
}

func (l *link) hasRoomForDisk() bool {
	p, window := l.peer, l.group.w.diskWindow()
	if !l.inFlight() && l.next == l.last+1 { // the groups that are already sending must not take all the room
		window += window / 2
	}
	// The links that wait with entries from memory have the smaller backlogs, and come first.
	if l.classify(l.next) && p.backlog.mustWait(window, p.promised) {
		return false
	}
	if l.held != nil || l.rewound {
		return false
	}
	fits := p.sent.disk+p.promised-p.acked.disk <= window
	mayProbe := p.probe && p.silent >= silentTicks
	return fits || mayProbe
}

// uncommitted sums up the groups of a worker that have proposed bytes and not yet applied them.
type uncommitted struct{ groups, bytes int64 }

// uncommittedMax returns how many uncommitted bytes g may have: what the other groups leave, but at least an equal
// share. A group that has lost its majority therefore cannot stop other groups.
func (w *worker) uncommittedMax(g *Group) int64 {
	if !g.flowControlled() || g.rep.Sole() {
		return 0
	}
	limit := max(uncommittedBytesMin, w.m.cfg.Replica.InflightBytesMax, min(w.m.cfg.SendBytesMax, w.tail.limit()/4))
	share := max(limit-w.uncommitted.bytes+g.uncommitted, limit/(w.uncommitted.groups+1))
	if least := min(limit, w.sendWindow()) / idlePeerShare; share < least && g.hasIdleMajority(least) {
		return least // many groups behind a slow peer must not shrink the share of a group that does not need that peer
	}
	return share
}

// hasIdleMajority reports whether g can commit with followers whose nodes owe less than the given bytes.
func (g *Group) hasIdleMajority(bytes int64) bool {
	idle, voters := 0, g.Members().Voters
	for _, l := range g.links {
		if !slices.Contains(voters, ids.ReplicaID(l.to)) { // a learner, or a replica that was removed
			continue
		}
		if p := l.peer; p.sent.cache+p.sent.disk-p.acked.cache-p.acked.disk < bytes && l.held == nil && !l.lagging {
			idle++
		}
	}
	return 1+idle >= ids.Majority(len(voters))
}

// setUncommitted updates a group's part of the sum.
func (w *worker) setUncommitted(g *Group, bytes int64) {
	w.uncommitted.groups += min(bytes, 1) - min(g.uncommitted, 1)
	w.uncommitted.bytes += bytes - g.uncommitted
	g.uncommitted = bytes
}
