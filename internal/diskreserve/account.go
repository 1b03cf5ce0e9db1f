package diskreserve

import (
	"cmp"
	"time"
)

// User classifies a Raft group by the reserves that its entries may use.
type User int

// The users, in the order in which they run out of space.
const (
	Ordinary   User = iota
	Compacting      // the group's leader frees space by appending entries
	Essential       // the group stores consumer groups or transactions
	Metadata        // a starting node waits for the metadata, and deleting a topic frees space
)

// heldAfter is how long the disk must have been full before a leader's entries may use the held-back segments. By then
// the leader has learned of the full disk, and refuses records that only this node could commit. Such records would
// take the space that the leader needs to free the disk.
const heldAfter = 2 * time.Second

// Account decides which entries one Raft worker appends on a full disk. It is not safe for concurrent use.
type Account struct {
	DrainBytes     int64 // see Plan.DrainBytes
	AllowanceBytes int64 // the worker's share of DrainBytes

	spare, held int64
	fullSince   time.Time
	fullFor     time.Duration
	spent       int64 // of the allowance
}

// NoteFull begins a pass of the worker on a full disk. It takes the result of Plan.SpareBytes, and the size of the
// held-back segments.
func (a *Account) NoteFull(spare, held int64, now time.Time) {
	a.spare = spare
	a.held = held
	a.fullSince = cmp.Or(a.fullSince, now)
	a.fullFor = now.Sub(a.fullSince)
}

// NoteRoom begins a pass on a disk that is not full, which renews the allowance.
func (a *Account) NoteRoom() { a.spent, a.fullSince = 0, time.Time{} }

// Follow reports whether a follower may append its leader's entries, and charges the allowance if the entries need it.
// A new leader's empty first entry is always allowed, because the group cannot serve reads without it.
func (a *Account) Follow(u User, bytes int64) bool {
	switch {
	case u == Metadata || bytes == 0:
		return true
	case u == Essential:
		return bytes <= a.spare
	}
	limit := a.spare - essentialDrains*a.DrainBytes
	if u != Compacting || a.fullFor < heldAfter {
		limit -= a.held
	}
	if bytes <= limit {
		return true
	}
	if a.spent+bytes > a.AllowanceBytes {
		return false
	}
	a.spent += bytes
	return true
}

// HasEssentialSpace reports whether the leaders of essential groups may append their queued proposals in this pass.
func (a *Account) HasEssentialSpace() bool { return a.spare > 0 }

// FitsEssentialSpace reports whether the leader of an essential group may queue a proposal on a full disk.
func FitsEssentialSpace(bytes, spare, drainBytes int64) bool { return bytes <= min(spare, drainBytes) }
