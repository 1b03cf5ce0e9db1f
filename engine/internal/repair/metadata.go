package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
	"dyno/internal/sleep"
	"dyno/wal"
)

// metadataName stands for the metadata group where a topic's name is expected. No topic can have this name.
const metadataName = "(metadata)"

// proofTimeout is how long a node waits before it gives up a damaged entry of the metadata that no other node has. The
// other nodes may be electing a leader, whose first commit proves that the entry is not needed.
const proofTimeout = 15 * time.Second

func (r *Repairer) metadataTarget() *target {
	t := &target{group: ids.MetadataGroup, name: metadataName, stopped: !r.Meta.IsOpen()}
	if r.Client != nil {
		t.others = r.Meta.OtherNodes()
	}
	t.stable = len(t.others) == 0 // before the metadata is loaded, the members of a cluster are not known for sure
	return t
}

// Metadata repairs the log and the snapshot of the metadata before they are loaded. It waits for the nodes that may
// have good copies. It returns an error that wraps wal.ErrCorrupt if no node has them.
func (r *Repairer) Metadata(ctx context.Context) error {
	log := r.storage.Load().WAL
	t := r.metadataTarget()
	j := &job{}
	for _, run := range log.Damaged() {
		if ids.GroupID(run.Stream) == ids.MetadataGroup {
			j.left = append(j.left, flaw{span: span{ids.LogIndex(run.First), ids.LogIndex(run.Last) + 1}})
		}
	}
	if err := r.Meta.CheckSnapshot(log); errors.Is(err, wal.ErrCorrupt) {
		j.needsRebuild(err)
	} else if err != nil {
		return err
	}
	lostSince := time.Now()
	for logged := false; len(j.left) > 0 || j.rebuild != nil; logged = true {
		if err := r.repairMetadata(ctx, j, t); err != nil {
			return fmt.Errorf("cannot repair the metadata: %w", err)
		}
		damage := j.describe(t, time.Now(), nil)
		if len(damage) == 0 {
			r.Log.Warn("repaired the damaged metadata with good copies; check the disk")
			r.noteRepair(t, cmp.Or(j.rebuildCause, errEntriesReplaced))
			break
		}
		if damage[0].State != Lost {
			lostSince = time.Now()
		} else if len(t.others) == 0 || time.Since(lostSince) > proofTimeout {
			return fmt.Errorf("%w: the metadata is damaged: %s", wal.ErrCorrupt, damage[0].Reason)
		}
		r.Life.SetProgress("the metadata is damaged; waiting for a node that has a good copy: %s", damage[0].Reason)
		if !logged {
			r.Log.Warn("the metadata is damaged; waiting for a node that has a good copy", "reason", damage[0].Reason)
		}
		if !sleep.For(ctx, pauseMin) {
			return fmt.Errorf("%w: the metadata is damaged: %s", lifecycle.ErrNotReady, damage[0].Reason)
		}
	}
	return nil
}

// repairMetadata makes one attempt to fetch the damaged entries and, if necessary, a snapshot.
func (r *Repairer) repairMetadata(ctx context.Context, j *job, t *target) (err error) {
	for _, f := range j.left {
		j.todo = addSpan(j.todo, f.span)
	}
	for len(j.todo) > 0 && err == nil {
		_, err = r.turn(ctx, j, t)
	}
	if err != nil || j.rebuild == nil {
		return err
	}
	s := r.storage.Load()
	info, _ := s.WAL.Info(uint64(ids.MetadataGroup))
	a, err := r.ask(ctx, t, admin.Copy{Checkpoint: true}, func(c *admin.Copied) error {
		if len(c.State) == 0 || c.StateAt < j.startAfter || uint64(c.StateAt)+1 < info.First {
			return errNoCopy
		}
		term, err := r.Meta.ImportSnapshot(c.State)
		if err != nil {
			return err
		}
		return s.SkipTo(ids.MetadataGroup, c.StateAt, term)
	})
	if a != nil {
		j.rebuild.state, j.rebuild.reason = a.outcome(j.rebuildCause.Error())
	}
	if a != nil || err != nil {
		return err
	}
	j.rebuild = nil
	j.left = []flaw{{span: span{j.startAfter + 1, ids.LogIndex(info.Last) + 2}}}
	return r.repairMetadata(ctx, j, t) // entries after the snapshot may be damaged too
}
