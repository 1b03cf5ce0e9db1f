package multiraft

import (
	"time"

	"dyno/engine/ids"
)

// heldAfter is how long the disk must have been full before a leader's entries may use Config.HeldBytes. By then the
// leader has learned of the full disk, and refuses records that only this node could commit. Such records would take
// the space that the leader needs to free the disk.
const heldAfter = 2 * time.Second

// essentialDrains is the spare space that only essential groups may use, in units of Config.DrainBytesMax.
const essentialDrains = 4

// usesReserve reports whether a leader's entries of the given size are allowed into the log's reserved space when the
// disk is full. The metadata group's entries are always allowed, because a starting node waits for them and because
// deleting a topic frees space. A new leader's empty first entry is always allowed, because the group cannot serve
// reads without it. Other entries first use the spare bytes, of which the last essentialDrains * DrainBytesMax
// are kept for essential groups. Then they share an allowance, which equals the worker's share of DrainBytesMax and is
// renewed each time the disk becomes full. This allowance lets record deletions commit even if all disks are full.
func (w *worker) usesReserve(g *Group, size int64) bool {
	if g.spec.Group == ids.MetadataGroup || size == 0 {
		return true
	}
	if g.spec.Essential {
		return size <= w.spare
	}
	spare := w.spare - essentialDrains*w.m.cfg.DrainBytesMax
	if size <= spare-w.held ||
		size <= spare && g.spec.FreesSpace != nil && g.spec.FreesSpace() && time.Since(w.fullSince) >= heldAfter {
		return true
	}
	if w.reserveUsed+size > w.out.ProposeMax {
		return false
	}
	w.reserveUsed += size
	return true
}
