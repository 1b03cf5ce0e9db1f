package multiraft

import (
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
	"dyno/internal/iosched"
)

// A replica that catches up would append old entries, called its backlog, at the speed of the network. On a limited
// disk, the commits of the node's other groups would wait behind these appends. So a backlog pays for its disk time:
//
//  1. The leader marks an append of entries that it committed long ago. The mark is the field Reject, which Raft
//     ignores in an append, and so do nodes of older versions.
//  2. The follower's worker queues marked appends, and the later appends of the same groups, in the order of arrival.
//  3. A goroutine waits for the scheduler, one piece at a time. The worker passes the entries that are paid for to
//     Raft, and splits an append if necessary.
//
// An append overtakes the queued appends of other groups, so its acknowledgement does not cover them as flowcontrol.go
// assumes. The leader therefore has a further window for each peer, which only the responses to marked appends open.
//
// A node without current records has no latency to protect, and appends a backlog at once. The worker owns all state in
// this file.

const (
	// A follower's backlog begins with an entry of the age backlogBegins, or with an entry that has left the leader's
	// memory. It ends with an entry that is younger than backlogEnds.
	backlogBegins, backlogEnds = time.Second, 50 * time.Millisecond
	// currentFor is how long a proposal or an unmarked append makes the backlogs of a node pay.
	currentFor = 500 * time.Millisecond
	// backlogShare divides Config.MailboxBytesMax to give the limit of a worker's queue. The leaders' windows take
	// half of that limit. Beyond the limit, the oldest appends go to Raft unpaid.
	backlogShare = 2
)

// paces reports whether the node marks backlogs, and pays for them.
func (m *Manager) paces() bool { return m.cfg.Scheduler.Paces() && m.cfg.Transport != nil }

// age returns the time since an entry was appended, or the highest value if the entry is not in memory.
func (l *groupLog) age(i ids.LogIndex) time.Duration {
	if k := l.find(i); k >= 0 {
		return l.tail.now - l.runs[k].at
	}
	return math.MaxInt64
}

// isBacklog reports whether a committed entry has at least the given age. A group whose commits have stalled may need
// the follower for its majority, and has no backlog.
func (g *Group) isBacklog(i ids.LogIndex, age time.Duration) bool {
	commit := g.rep.Commit()
	if i > commit || !g.m.paces() || g.log.age(i) < age {
		return false
	}
	stalled := commit < g.log.last && g.log.age(commit+1) >= backlogBegins
	return !stalled
}

// classify updates and returns l.lagging, given the next entry to send.
func (l *link) classify(next ids.LogIndex) bool {
	age := backlogBegins
	if l.lagging {
		age = backlogEnds
	}
	l.lagging = l.group.isBacklog(next, age)
	return l.lagging
}

// HasBacklog reports whether a follower of this leader has yet to store old entries, which wait for the follower's
// disk. A transfer of the leadership to that follower would block proposals meanwhile.
func (g *Group) HasBacklog(follower ids.ReplicaID) (has bool) {
	_ = g.ask(func() error { // a stopped group has no followers
		// A link follows only appends, so it does not notice that a snapshot has ended the backlog.
		behind := func(p replica.Progress) bool { return p.ID == follower && p.Match < g.rep.Commit() }
		if l := g.linkTo(uint64(follower)); l != nil && slices.ContainsFunc(g.rep.Progress(nil), behind) {
			unsent := l.lagging && (l.held != nil || l.next <= g.rep.Commit())
			has = unsent || slices.ContainsFunc(l.marks, func(m mark) bool { return m.backlog > 0 })
		}
		return nil
	})
	return has
}

// backlogWindow is the send window for the marked appends to one peer.
type backlogWindow struct {
	sent, acked int64   // cumulative
	silent      int     // ticks since a marked append was last acknowledged, or last probed the window
	waiting     []*link // like peer.waiting, for the links that lag
}

// hasRoom reports whether the window has room. The second argument is the size of appends that are about to be sent.
func (b *backlogWindow) hasRoom(window, promised int64) bool {
	return b.sent+promised-b.acked <= window || b.silent >= silentTicks && promised == 0
}

// mustWait reports whether a new append must wait, either behind the waiting links or for room in the window.
func (b *backlogWindow) mustWait(window, promised int64) bool {
	return len(b.waiting) > 0 || !b.hasRoom(window, promised)
}

// charge returns the value of b.sent after an append.
func (b *backlogWindow) charge(bytes int64) int64 {
	if b.sent == b.acked || b.silent >= silentTicks {
		b.silent = 0
	}
	b.sent += bytes
	return b.sent
}

func (b *backlogWindow) refund(marks []mark) {
	for i := range marks {
		if marks[i].backlog > b.acked {
			b.acked, b.silent = marks[i].backlog, 0
		}
	}
}

// backlogQueue holds the appends that wait for a worker's payments.
type backlogQueue struct {
	messages []message
	bytes    int64 // the size of the messages
	credit   int64 // bytes that are paid for and not yet appended
	paying   bool  // a goroutine waits for the scheduler
}

// queuedAppends describes a group's messages in the backlogQueue.
type queuedAppends struct {
	marked            int    // the marked appends; a group without one has no messages in the queue
	count             int    // all messages
	term, after, last uint64 // of the newest append
}

// noteCurrent records that the node stores current records.
func (w *worker) noteCurrent() {
	if until := w.tail.now + currentFor; until-w.currentUntil > currentFor/16 { // all workers share the variable
		w.currentUntil = until
		w.m.currentUntil.Store(int64(until))
	}
}

func (w *worker) mustPay() bool { return w.tail.now < time.Duration(w.m.currentUntil.Load()) }

// queueBacklog queues a message if it must wait, and reports whether it did.
func (w *worker) queueBacklog(g *Group, m *raftpb.Message) bool {
	q, last := &g.queued, m.Index+uint64(len(m.Entries))
	if m.Type != raftpb.MsgApp && m.Type != raftpb.MsgTimeoutNow || !w.m.paces() { // see transport.LaneOf
		return false
	}
	if !m.Reject && len(m.Entries) > 0 && g.spec.Group != ids.MetadataGroup {
		w.noteCurrent()
	}
	if q.count == 0 && !w.beginsBacklog(g, m) {
		return false
	}
	repeatsNewest := m.Term == q.term && m.Index >= q.after && last == q.last
	switch {
	case len(m.Entries) == 0:
	case q.count > 0 && repeatsNewest: // the leader repeats a probe
		m.Index = last
		m.LogTerm = m.Entries[len(m.Entries)-1].Term
		m.Entries = nil
		m.Reject = false
	default:
		q.term = m.Term
		q.after = m.Index
		q.last = last
	}
	q.count++
	if m.Reject {
		q.marked++
	}
	w.backlog.messages = append(w.backlog.messages, message{g, *m})
	w.backlog.bytes += transport.Size(m)
	return true
}

// beginsBacklog reports whether m must wait although its group has no message in the queue.
func (w *worker) beginsBacklog(g *Group, m *raftpb.Message) bool {
	if !m.Reject || !w.mustPay() {
		return false
	}
	leavesGap := m.Index > max(uint64(g.log.last), g.queued.last) // Raft rejects such an append
	return !leavesGap
}

// spend returns how many entries of a message the credit covers, and deducts their size. Only the committed entries of
// a marked append cost anything, and only if the log lacks them.
func (b *backlogQueue) spend(g *Group, m *raftpb.Message) int {
	for i := range m.Entries {
		e := &m.Entries[i]
		isBacklog := m.Reject && e.Index <= m.Commit
		isMissing := e.Index > uint64(g.log.last)
		if isBacklog && isMissing && g.rep.Err() == nil {
			if int64(len(e.Data)) > b.credit {
				return i
			}
			b.credit -= int64(len(e.Data))
		}
	}
	return len(m.Entries)
}

// stepBacklog passes the queued entries that need not wait to Raft, and returns their size.
func (w *worker) stepBacklog() (bytes int64) {
	b := &w.backlog
	for len(b.messages) > 0 && (w.out.ProposeMax == 0 || bytes < w.out.ProposeMax) {
		g, m := b.messages[0].group, &b.messages[0].m
		n := len(m.Entries)
		if b.bytes > w.m.cfg.MailboxBytesMax/backlogShare {
			w.counts.unpaid.Add(1)
		} else if w.mustPay() {
			n = b.spend(g, m)
		}
		if n < len(m.Entries) {
			if n > 0 {
				part := *m
				part.Entries = m.Entries[:n:n]
				b.bytes -= transport.Size(m)
				m.Index = m.Entries[n-1].Index
				m.LogTerm = m.Entries[n-1].Term
				m.Entries = m.Entries[n:]
				b.bytes += transport.Size(m)
				bytes += w.stepMessage(g, &part)
			}
			w.payBacklog()
			return bytes
		}
		bytes += w.stepQueued(g, m)
		b.messages[0], b.messages = message{}, b.messages[1:]
		if g.queued.marked == 0 && g.queued.count > 0 { // otherwise a busy group would never leave the queue
			b.moveToFront(g)
		}
	}
	if len(b.messages) == 0 {
		b.messages = nil
	}
	return bytes
}

// moveToFront puts a group's messages before all others, and keeps their order.
func (b *backlogQueue) moveToFront(g *Group) {
	if !slices.ContainsFunc(b.messages[:g.queued.count], func(m message) bool { return m.group != g }) {
		return
	}
	own := make([]message, 0, len(b.messages))
	others := slices.DeleteFunc(b.messages, func(m message) bool {
		if m.group == g {
			own = append(own, m)
		}
		return m.group == g
	})
	b.messages = append(own, others...)
}

// stepQueued passes a queued message to Raft. The caller removes the message from the queue.
func (w *worker) stepQueued(g *Group, m *raftpb.Message) int64 {
	w.backlog.bytes -= transport.Size(m)
	g.queued.count--
	if m.Reject {
		g.queued.marked--
	}
	return w.stepMessage(g, m)
}

// payBacklog pays for the next piece of the queue in the background, unless a payment is in progress.
func (w *worker) payBacklog() {
	b, s := &w.backlog, w.m.cfg.Scheduler
	if b.paying || w.closing {
		return
	}
	b.paying = true
	bytes := min(b.bytes-b.credit, s.Piece(iosched.CatchUp))
	w.m.background.Go(func() {
		s.Prepay(iosched.CatchUp, bytes)
		w.box.call(func() { b.paying, b.credit = false, b.credit+bytes })
	})
}
