package repair

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
)

// A rebuild writes new files for a partition, next to the old files. It takes each entry from the old files if they
// still have it, and otherwise from another replica. A running replica keeps running until the new files have caught
// up. It is then closed, the files are swapped, and it is opened again.

// needsRebuild records that the partition's files must be rebuilt.
func (j *job) needsRebuild(cause error) {
	if j.rebuild == nil {
		j.rebuild = &flaw{from: -1, to: -1, state: Repairing, reason: cause.Error()}
		j.rebuildCause = cause
	}
}

// abandonRebuild closes the new files. They are deleted when the partition is opened or rebuilt next.
func (j *job) abandonRebuild() {
	if j.files != nil {
		_ = j.files.Close() // the files are garbage
		j.files = nil
	}
}

// discardRebuild deletes the new files at once, so that the next attempt can use their space.
func (r *Repairer) discardRebuild(j *job, t *target) error {
	j.abandonRebuild()
	return t.change(func() error {
		empty, err := r.storage.Load().RebuildFiles(t.topic, t.number, &j.settings) // deletes the earlier files
		if err != nil {
			return err
		}
		return empty.Close()
	})
}

// rebuildSome continues a rebuild by one piece. It returns false if it cannot continue now or has finished.
func (r *Repairer) rebuildSome(ctx context.Context, j *job, t *target) (more bool, err error) {
	s := r.storage.Load()
	if err := r.checkRoom(j, t); err != nil {
		return false, err
	}
	if j.files == nil {
		err := t.change(func() (err error) {
			j.files, err = s.RebuildFiles(t.topic, t.number, &j.settings)
			return err
		})
		if err != nil {
			return false, err
		}
		j.begun = false
	}
	info, _ := s.WAL.Info(uint64(t.group))
	next, end := j.files.Last()+1, max(ids.LogIndex(info.First), j.through+1) // the WAL supplies the rest
	var a *answers
	switch {
	case !j.begun || next <= j.startAfter:
		a, err = r.beginFiles(ctx, j, t)
	case next < end:
		a, err = r.copyPiece(ctx, j, t, span{next, end})
	case t.open != nil:
		t.open.RequestClose(j.rebuildCause)
		r.Reconcile.Notify()
		return false, nil
	default:
		a, err = r.finishFiles(ctx, j, t)
	}
	if a == nil && (errors.Is(err, store.ErrFailed) || hosting.NeedsRebuild(err)) { // the new files are damaged too
		err = errors.Join(err, r.discardRebuild(j, t))
	}
	if a != nil {
		_, j.rebuild.from = j.files.End()
		j.rebuild.state, j.rebuild.reason = a.outcome(fmt.Sprintf(
			"%v; the files can be rebuilt only up to offset %d", j.rebuildCause, j.rebuild.from))
		j.rebuild.from = -1
	}
	return a == nil && err == nil && j.rebuild != nil, err
}

// spareSegments is the free disk space, in WAL segments, that a rebuild leaves for the rest of the node.
const spareSegments = 4

// checkRoom returns an error if the rebuild would fill the disk. It then deletes the new files, and the rebuild does
// not start again before much more space is free than these files had used.
func (r *Repairer) checkRoom(j *job, t *target) error {
	s := r.storage.Load()
	free, err := s.FS.Free(s.Dir)
	needed := spareSegments * s.WAL.RecordBytesMax()
	if j.files == nil && t.open != nil {
		j.roomNeeded = filesBytes(t.open.Files)
	}
	if j.files == nil {
		needed += j.roomNeeded
	}
	if err != nil || free >= needed {
		return err
	}
	if j.files != nil {
		j.roomNeeded = 2 * filesBytes(j.files)
		err = r.discardRebuild(j, t)
	}
	return errors.Join(fmt.Errorf("the rebuild needs %d MB of free disk space, and %d MB are free",
		(spareSegments*s.WAL.RecordBytesMax()+j.roomNeeded)>>20+1, free>>20), err)
}

func filesBytes(files *store.Log) (bytes int64) {
	for _, f := range files.Files() {
		bytes += f.Bytes
	}
	return bytes
}

// beginFiles makes the new files start at j.ownStart, or where the files of any replica start. All earlier entries have
// been deleted by retention or compaction, which Raft has committed.
func (r *Repairer) beginFiles(ctx context.Context, j *job, t *target) (*answers, error) {
	if j.ownStart.Index > 0 && j.ownStart.Index == j.startAfter {
		j.begun = true
		return nil, j.files.TruncateAll(j.ownStart, nil)
	}
	return r.ask(ctx, t, admin.Copy{Checkpoint: true}, func(c *admin.Copied) error {
		if c.Start == nil || c.Start.Index < j.startAfter {
			return errNoCopy
		}
		j.begun = true
		return j.files.TruncateAll(store.Boundary(*c.Start), nil)
	})
}

// badSectorTimeout is how long a rebuild waits for the disk to recover before it gives up unreadable batches.
const badSectorTimeout = time.Minute

// copyPiece appends a prefix of the entries in s to the new files.
func (r *Repairer) copyPiece(ctx context.Context, j *job, t *target, s span) (*answers, error) {
	a, err := r.ask(ctx, t, admin.Copy{From: s.Lo, To: s.Hi}, func(c *admin.Copied) error {
		var entries []store.Entry
		for _, e := range c.Entries {
			if e.Index <= c.Committed && e.Index < s.Hi {
				entries = append(entries, store.Entry(e))
			}
		}
		if len(entries) == 0 {
			return errNoCopy
		}
		return j.files.Append(entries)
	})
	if a != nil && t.deletedOnAnyReplica(s.Lo, a) {
		j.startAfter = s.Lo
		return nil, err
	}
	if a != nil && a.silent == nil && err == nil { // keep the place of each lost batch, so that the rest stays readable
		var found store.Salvaged
		found, err = store.Salvage(r.storage.Load().FileOptions(t.topic, t.number), s.Lo, s.Lo+ids.LogIndex(a.run),
			pieceBytes)
		if found.BadSector && j.unreadable.IsZero() {
			j.unreadable = time.Now()
		}
		if found.BadSector && time.Since(j.unreadable) < badSectorTimeout {
			return nil, errors.New("the disk refuses to read batches that no other replica has")
		}
		if n := ids.LogIndex(len(found.Damaged)); n > 0 {
			a, err = nil, j.files.AppendDamaged(found.Damaged)
			j.later = addSpan(j.later, span{s.Lo, s.Lo + n})
		}
	}
	if a != nil || err != nil {
		return a, err
	}
	return nil, j.files.Checkpoint(nil)
}

// deletedOnAnyReplica reports whether this replica or a replica that has answered has deleted an entry.
func (t *target) deletedOnAnyReplica(index ids.LogIndex, a *answers) bool {
	return a.deleted() >= index || t.open != nil && t.open.Files.First() > index
}

// finishFiles stores the partition's state in the new files, and replaces the old files of a closed replica.
func (r *Repairer) finishFiles(ctx context.Context, j *job, t *target) (*answers, error) {
	s := r.storage.Load()
	start, last := j.files.Bounds()
	info, _ := s.WAL.Info(uint64(t.group))
	hasEntries := last.Index > start.Index
	adjoinsWAL := info.First == uint64(last.Index)+1
	if hasEntries && adjoinsWAL && info.PrevTerm != uint64(last.Term) {
		err := fmt.Errorf("the rebuilt files end with term %d, but the WAL expects %d", last.Term, info.PrevTerm)
		return nil, errors.Join(err, r.discardRebuild(j, t))
	}
	a, err := r.ask(ctx, t, admin.Copy{Checkpoint: true}, func(c *admin.Copied) error {
		if len(c.State) == 0 || c.StateAt < last.Index {
			return errNoCopy
		}
		// Another replica may have supplied a start that results from compaction. An older state would take that start
		// for the log start.
		mayBeOlder := c.Start == nil || c.Start.Index < start.Index
		_, state, err := replica.UnpackMembers(c.State)
		if mayBeOlder && (err != nil || !partition.StateExplains(state, start.End)) {
			return errNoCopy
		}
		return j.files.Checkpoint(c.State)
	})
	if a != nil || err != nil {
		return a, err
	}
	files := j.files
	j.files = nil
	err = t.change(func() error {
		if err := files.Replace(); err != nil {
			return err
		}
		if j.through > start.Index {
			return s.SkipTo(t.group, last.Index, last.Term)
		}
		return s.SkipTo(t.group, start.Index, start.Term)
	})
	if err != nil {
		return nil, errors.Join(err, files.Close())
	}
	j.rebuild = nil
	j.unreadable = time.Time{}
	j.roomNeeded = 0
	j.ownStart = store.Boundary{}
	j.through = 0
	r.rebuilds.Add(1)
	r.noteRepair(t, j.rebuildCause)
	r.Log.Info("rebuilt the files of a partition", "topic", t.name, "partition", t.number)
	return nil, nil
}
