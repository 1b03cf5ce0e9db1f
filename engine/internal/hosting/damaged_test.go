package hosting_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/store"
	"dyno/wal/vfs"
)

// The removal of a damaged replica waits for a repair step, which may itself wait for a timer of the WAL.
func TestRemovalWaitsForRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := hostingtest.Start(t, vfs.NewMem(1), segmentBytes), hostingtest.Spec(0)
		n.MarkDamaged(s, store.ErrCorrupt, nil)
		damaged, start := n.Damaged(s.Placement.Group), time.Now()
		repaired := make(chan error, 1)
		go func() { repaired <- damaged.Change(func() error { <-time.After(time.Second); return nil }) }()
		synctest.Wait()
		every := func(ids.GroupID, ids.ReplicaID) bool { return true }
		n.RemoveDamaged(every, func(_ ids.TopicID, err error) { t.Error(err) })
		if waited := time.Since(start); waited != time.Second {
			t.Errorf("the removal waited for %v, want 1s", waited)
		}
		if err := <-repaired; err != nil {
			t.Errorf("the repair step before the removal returned %v", err)
		}
		if err := damaged.Change(func() error { return nil }); !errors.Is(err, hosting.ErrRemoved) {
			t.Errorf("a repair step after the removal returned %v", err)
		}
	})
}
