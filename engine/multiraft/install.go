package multiraft

import (
	"errors"
	"time"

	"dyno/engine/events"
	"dyno/engine/replica"
)

// installAgain is how soon a snapshot is tried again after a full disk.
const installAgain = time.Second

var errNoSnapshots = errors.New("the group has no place for a snapshot")

// install makes a snapshot of g durable on a goroutine of its own, because it
// writes files, and hands the outcome to g's worker. It waits while the disk is full: the
// replica cannot continue without the snapshot.
func (m *Manager) install(g *Group, s replica.Snapshot) {
	m.background.Go(func() {
		err := errNoSnapshots
		if g.spec.Snapshots != nil {
			err = g.spec.Snapshots.Install(s)
		}
		for errors.Is(err, replica.ErrDiskFull) && m.wait(installAgain) {
			err = g.spec.Snapshots.Install(s)
		}
		if errors.Is(err, replica.ErrDiskFull) || errors.Is(err, replica.ErrStopped) {
			return // the manager closes, or the group is removed
		}
		g.w.box.call(func() {
			g.rep.Installed(err, &g.w.out)
			g.w.collect(g)
			g.w.touch(g)
			if g.rep.Err() == nil {
				m.cfg.Listener.Event(events.SnapshotApplied{Group: g.spec.Group, Index: s.Index, Bytes: int64(len(s.State))})
			}
		})
	})
}

// wait lets d go by; it is false where the manager closes before.
func (m *Manager) wait(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-m.closing:
		return false
	}
}
