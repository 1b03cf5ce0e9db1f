package leadership

import (
	"context"
	"sync/atomic"

	"dyno/internal/problem"
)

// Registration registers the node in the metadata again, so that the node is no longer marked as draining.
// membership.Manager implements this interface.
type Registration interface {
	Reregister(context.Context) error
	// Registrations returns the number of completed calls of Reregister, by any caller.
	Registrations() uint64
}

// DiskWatcher moves partition leaderships off a node whose disk is full.
//
// A node with a full disk serves reads, but accepts no records from clients or from other leaders. It still accepts
// metadata entries. If it has to install a metadata snapshot, it needs a few hundred KB of disk space.
//
// The watcher marks the node as draining and transfers its leaderships, so a partition stays available if a majority
// of its replicas have space. Once the disk has had space for roomRounds rounds, the node registers again. Until then
// it gets no leadership and no new replica. If no other replica can take over, the node keeps leading and answers
// Produce with KAFKA_STORAGE_ERROR.
type DiskWatcher struct {
	Transfers atomic.Int64 // leadership transfers that were requested; any goroutine may read it

	cfg          *Config
	registration Registration
	// markedAt is the node's registration count at the time it was marked as draining. A later registration clears the
	// mark.
	markedAt uint64
	marked   bool
	rounds   int // consecutive checks at which the disk was not full
}

const roomRounds = 5

func (d *DiskWatcher) check(ctx context.Context) {
	var failed error
	defer func() { problem.Attempt(d.cfg.Log, problem.TaskFailing, "register after a full disk", failed) }()
	registrations := d.registration.Registrations()
	d.marked = d.marked && d.markedAt == registrations
	if !d.cfg.DiskFull() {
		d.rounds++
		// A mark whose request timed out may still be committed later.
		self, known := d.cfg.Meta.Image().Broker(d.cfg.Meta.Node)
		markCommitted := known && self.Draining && !self.Fenced
		draining := d.marked || markCommitted
		if !draining || d.rounds < roomRounds || d.cfg.Life.DrainPhase() != nil {
			return
		}
		d.marked = false // a registration that fails may still be committed later
		if err := d.registration.Reregister(ctx); err != nil {
			failed = err
			d.cfg.Log.Warn("the disk has room again, but the node could not register; retrying", "err", err)
			return
		}
		d.cfg.Log.Info("the disk has room again: the node accepts leaderships")
		return
	}
	d.rounds = 0
	if !d.marked {
		d.cfg.Health.Announce() // until the leaders know, they accept records that cannot commit
		// A full WAL may delay applying the record on this node, so do not wait until it is applied here.
		if err := fenceSelf(ctx, d.cfg, true, d.cfg.Meta.ChangeNoWait); err != nil {
			d.cfg.Log.Warn("the disk is full, and the node could not be marked as draining; retrying", "err", err)
		} else {
			d.marked, d.markedAt = true, registrations
		}
	}
	if pending, err := transferAll(ctx, d.cfg); err == nil && pending > 0 {
		d.Transfers.Add(int64(pending))
		d.cfg.Log.Warn("the disk is full: transferring leaderships", "groups", pending)
	}
}
