package multiraft

import (
	"cmp"
	"math"
	"slices"

	"dyno/engine/ids"
)

// If the disk is slower than the producers, a pass accepts only some proposals; see Config.DrainBytesMax. The groups
// then take turns by start-time fair queueing. Otherwise one overloaded partition would use up every pass, and the
// other groups of its worker would never write. The worker owns all state in this file.

// lightShare divides the WAL's backlog to give the uncommitted bytes that each group may always have. A group thus gets
// that share of the disk even if the appends of other leaders keep the backlog long.
const lightShare = 8

// limitForDisk lowers a group's limit on its uncommitted bytes, in which 0 means no limit. Every record waits for the
// WAL's whole backlog, so a heavy group may only fill the backlog that keeps the disk busy. Its other proposals wait in
// its own queue, until its next append is complete.
func (w *worker) limitForDisk(g *Group, limit int64) int64 {
	backlog := w.m.cfg.Scheduler.QueueBytes()
	if backlog == 0 || g.spec.Group == ids.MetadataGroup || g.spec.Essential {
		return limit
	}
	queued := w.m.queued.Load()
	room := backlog - queued - w.out.Proposed
	return min(cmp.Or(limit, math.MaxInt64), max(g.uncommitted+room, max(backlog, queued)/lightShare))
}

// noteTurn records that a group has proposed some bytes. A group saves up no credit while it is idle.
func (w *worker) noteTurn(g *Group, bytes int64) {
	if bytes > 0 {
		w.virtualTime = max(w.virtualTime, g.nextTurn)
		g.nextTurn = w.virtualTime + bytes
	}
}

// orderTurns makes the pass begin with the groups that have recently proposed the fewest bytes.
func (w *worker) orderTurns() {
	slices.SortStableFunc(w.touched, func(a, b *Group) int { return cmp.Compare(a.nextTurn, b.nextTurn) })
}
