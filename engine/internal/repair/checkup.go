package repair

import (
	"context"
	"maps"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/internal/mutant"
)

// checkupExpiry is how long a checkup is kept after the last call of Complete. The result of an older checkup says too
// little about the disk.
const checkupExpiry = time.Minute

// checkup is the verification and repair of a whole replica, before a move deletes other replicas of its partition.
type checkup struct {
	open   *hosting.Replica
	move   ids.LogIndex
	asked  time.Time
	queued bool // the files have been listed, and all entries have been passed to the group's job
}

// Complete reports whether a replica holds an intact copy of every entry that is intact on any replica. The first call
// for a move starts to read and repair the whole replica. Complete does not block, so call it until it returns true.
func (r *Repairer) Complete(open *hosting.Replica, move ids.LogIndex) bool {
	if mutant.UncheckedShrink.On() {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	g := open.Group.ID()
	c := r.checkups[g]
	if c == nil || c.open != open || c.move != move {
		c = &checkup{open: open, move: move}
		r.checkups[g] = c
		r.wakeWatch.Notify()
	}
	c.asked = time.Now()
	q := r.queue[g]
	settled := q == nil || q.onlyLost && !q.hasReports()
	return c.queued && settled && open.CloseCause() == nil
}

// startCheckups passes the new checkups to the jobs. It looks for deleted files first, because a deleted file stays
// readable while it is open.
func (r *Repairer) startCheckups(ctx context.Context) error {
	list := r.newCheckups()
	if len(list) == 0 {
		return nil
	}
	var replicas []*hosting.Replica
	for _, c := range list {
		replicas = append(replicas, c.open)
	}
	if err := r.checkFiles(ctx, replicas); err != nil || ctx.Err() != nil {
		return err
	}
	for _, c := range list {
		info, _ := r.storage.Load().WAL.Info(uint64(c.open.Group.ID()))
		r.update(c.open.Group.ID(), func(q *queued) bool {
			q.reported = addSpan(q.reported, span{1, ids.LogIndex(info.Last) + 1})
			q.unlocated, c.queued = true, true
			return true
		})
	}
	return nil
}

// newCheckups deletes the expired checkups, and returns the checkups that have not started.
func (r *Repairer) newCheckups() (list []*checkup) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range slices.Sorted(maps.Keys(r.checkups)) {
		if c := r.checkups[g]; time.Since(c.asked) > checkupExpiry {
			delete(r.checkups, g)
		} else if !c.queued {
			list = append(list, c)
		}
	}
	return list
}
