package multiraft

import (
	"cmp"
	"slices"
)

// If the disk is slower than the producers, a pass accepts only some proposals; see Config.DrainBytesMax. The groups
// then take turns by start-time fair queueing. Otherwise one overloaded partition would use up every pass, and the
// other groups of its worker would never write. The worker owns all state in this file.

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
