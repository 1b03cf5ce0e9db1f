package multiraft

import (
	"errors"
	"time"

	"dyno/engine/events"
	"dyno/engine/replica"
)

// installRetryInterval is the delay before retrying a snapshot installation that failed because the disk was full.
const installRetryInterval = time.Second

var errNoSnapshots = errors.New("the group does not support snapshots")

// installSnapshot makes a snapshot of g durable and reports the result to g's worker. It uses a separate goroutine
// because it writes files. It retries while the disk is full, because the replica cannot continue without the snapshot.
func (m *Manager) installSnapshot(g *Group, s replica.Snapshot) {
	m.background.Go(func() {
		err := errNoSnapshots
		if g.spec.Snapshots != nil {
			err = g.spec.Snapshots.Install(s)
		}
		for errors.Is(err, replica.ErrDiskFull) && m.sleep(installRetryInterval) {
			err = g.spec.Snapshots.Install(s)
		}
		if errors.Is(err, replica.ErrDiskFull) || errors.Is(err, replica.ErrStopped) {
			return // the manager is closing or the group was removed
		}
		g.w.box.call(func() {
			g.rep.Installed(err, &g.w.out)
			g.w.collect(g)
			g.w.touch(g)
			if g.rep.Err() == nil {
				m.cfg.Listener.Event(events.SnapshotApplied{Group: g.spec.Group, Index: s.Index,
					Bytes: int64(len(s.State))})
			}
		})
	})
}

// sleep waits for d. It returns false if the manager starts closing first.
func (m *Manager) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-m.closing:
		return false
	}
}
