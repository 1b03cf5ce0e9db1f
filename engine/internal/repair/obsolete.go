package repair

import (
	"fmt"
	"slices"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/store"
)

// No consumer needs an obsolete entry, but a leader sends its log without gaps. If no good copy of such an entry
// exists, it therefore stops each replica that lacks it. Only the front of a log can be dropped, so the entry leaves
// the log in two steps:
//
//  1. If needed records precede the entry, compaction moves them to the end of the log; see Repairer.Obstacle.
//  2. A rebuild makes the files begin after the entry. A replica that lacks the entry then receives a snapshot.
//
// A hollow entry cannot take the entry's place, because other replicas would apply a header that nothing confirms.

// Obstacle returns the end of the damaged, obsolete entries that must leave a replica's log, as a log index and as an
// offset. Both are 0 if there is no such entry. It implements reclaim.CleanerConfig.Obstacle.
func (r *Repairer) Obstacle(g ids.GroupID) (before ids.LogIndex, below ids.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if q := r.queue[g]; q != nil {
		return q.obstacle.Hi, q.obstacle.end
	}
	return 0, 0
}

// lastObstacle returns the last flaw that is obsolete and unwanted, or the zero value.
func (j *job) lastObstacle(t *target) flaw {
	for _, f := range slices.Backward(j.left) {
		if f.unwanted && t.expired(f) {
			return f
		}
	}
	return flaw{}
}

// unwanted reports whether a damaged entry without a good copy is worth a rebuild once it is obsolete. That is so if
// another replica waits for the entry. It is also so in a compacted partition, which could neither delete nor erase the
// entry in any other way.
func (t *target) unwanted(f flaw, a *answers) bool {
	if t.open == nil {
		return false
	}
	lacks := func(c admin.Copied) bool { return c.Committed < f.Lo }
	awaited := !t.stable || slices.ContainsFunc(a.peers, lacks)
	return awaited || a.silent == nil && t.open.Settings().Compact
}

// dropDeleted starts a rebuild that begins after a damaged entry, if another replica has deleted that entry.
func (j *job) dropDeleted(t *target, f flaw, a *answers) bool {
	withoutRecords := t.open != nil && f.to < 0 // a command, or a batch below the log start
	unneeded := t.stopped || withoutRecords || t.expired(f)
	if !unneeded || a.deleted() < f.Lo {
		return false
	}
	j.needsRebuild(fmt.Errorf("entry %d is damaged, and other replicas have already deleted it", f.Lo))
	j.startAfter = max(j.startAfter, f.Lo)
	return true
}

// dropObsolete is called after a pass. It starts one rebuild that begins after all obstacles, once no needed record
// precedes them. It waits while later damage is in the WAL, with which the replica might not open again.
func (r *Repairer) dropObsolete(j *job, t *target) {
	last := j.lastObstacle(t)
	if !last.unwanted || j.rebuild != nil {
		return
	}
	start, ok := r.obsoletePrefix(t, last)
	if !ok || j.left[len(j.left)-1].Hi-1 > max(start.Index, t.open.Files.Last()) {
		return
	}
	j.needsRebuild(fmt.Errorf("the obsolete entry %d is damaged, which stops a new replica", last.Hi-1))
	j.ownStart, j.startAfter = start, max(j.startAfter, start.Index)
	for ; len(j.left) > 0 && j.left[0].Hi-1 <= start.Index; j.left = j.left[1:] {
		j.later = addSpan(j.later, j.left[0].span)
	}
}

// obsoletePrefix returns the end of a prefix of the log that includes a flaw and is wholly obsolete. It returns false
// if there is no such prefix.
func (r *Repairer) obsoletePrefix(t *target, f flaw) (store.Boundary, bool) {
	o, index := t.open.Obsolete(), f.Hi-1
	if o.Version.Revision > t.open.Shown() { // the records that replace the prefix have not reached enough sites
		return store.Boundary{}, false
	}
	if f.cold {
		offset, keep := o.Front()
		term, err := t.open.Files.Term(index)
		return store.Boundary{Index: index, Term: term, End: f.end}, err == nil && f.end <= offset && index < keep
	}
	last, end, ok := t.open.Expired()
	term, err := r.storage.Load().WAL.Term(uint64(t.group), uint64(last))
	return store.Boundary{Index: last, Term: ids.Term(term), End: end}, ok && err == nil && index <= last
}
