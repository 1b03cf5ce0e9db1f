package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/replica"
)

// Waking a sleeping worker also wakes a thread, which is a large part of a single record's cost. A goroutine that
// brings the end of a sync or an acknowledgement to an idle worker therefore borrows the worker, and runs the drain
// itself. Work that arrives meanwhile waits in the mailbox, and wakes the worker's own goroutine afterwards. A worker
// is rarely idle under load, so that goroutine then runs nearly all drains.
//
// The borrowers are the log's flusher and the readers of the control lanes. Other partitions and the heartbeats depend
// on these goroutines, so a borrower must not wait for the disk:
//
//   - It handles only groups that need nothing but the entries in memory.
//   - It never calls Log.Submit, which can wait for the flusher. It leaves any records to the worker's goroutine.

// isIdle reports whether the worker has no work left over, so that it can be borrowed.
func (w *worker) isIdle() bool {
	if w.closing || w.behind || w.pollTicker != nil {
		return false
	}
	for _, node := range w.order {
		if p := w.peers[node]; len(p.waiting)+len(p.backlog.waiting) > 0 {
			return false
		}
	}
	return len(w.deferred)+len(w.unstepped)+len(w.backlog.messages) == 0
}

// mayReadDisk reports whether the group may need older entries than those in memory, to apply them or for a follower.
// A group without flow control has no links that would tell.
func (g *Group) mayReadDisk() bool {
	if !g.flowControlled() || !g.log.InMemory(g.rep.Applied()+1) {
		return true
	}
	lags := func(l *link) bool { return !g.log.InMemory(l.next) }
	return g.rep.Role().State == replica.Leader && slices.ContainsFunc(g.links, lags)
}

// tryComplete handles a completed append on the caller's goroutine, and reports whether it could.
func (w *worker) tryComplete(b *batch) bool {
	if b.err != nil || !w.box.borrow() {
		return false
	}
	if len(b.calls) > 0 || slices.ContainsFunc(b.stored, func(s storedFor) bool { return s.group.mayReadDisk() }) {
		w.release()
		return false
	}
	w.in.done = append(w.in.done, b)
	w.drainBorrowed()
	return true
}

// tryAcknowledge handles a follower's acknowledgement on the caller's goroutine, and reports whether it could.
func (w *worker) tryAcknowledge(g *Group, m *raftpb.Message) bool {
	if m.Type != raftpb.MsgAppResp || m.Reject || !w.box.borrow() {
		return false
	}
	if g.mayReadDisk() {
		w.release()
		return false
	}
	w.in.messages = append(w.in.messages, message{g, *m})
	w.drainBorrowed()
	return true
}

func (w *worker) drainBorrowed() {
	w.borrowed = true
	w.pass()
	w.borrowed = false
	if len(w.out.Records) > 0 {
		w.box.wakeUp()
	}
	w.release()
}

// release ends a pass over the mailbox. The caller must not touch the worker afterwards, unless it is the worker's
// goroutine and has been woken again.
func (w *worker) release() {
	w.box.endPass(len(w.inflight) > 0 && !w.m.cfg.Scheduler.Sparse(), w.isIdle())
}
