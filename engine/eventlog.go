package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/leadership"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/problem"
	"dyno/wal"
)

// wakeups holds the signals that wake the control loops after an event. The signals are created before the loops start.
type wakeups struct {
	reconciler, recheck, groups, transactions, offloader, fullPeers lifecycle.Signal

	leadership *leadership.Pending
}

func newWakeups() wakeups {
	return wakeups{
		lifecycle.NewSignal(), lifecycle.NewSignal(), lifecycle.NewSignal(), lifecycle.NewSignal(),
		lifecycle.NewSignal(), lifecycle.NewSignal(), leadership.NewPending(),
	}
}

// metadataChanged is called after every change of the metadata. It must not block.
func (n *Node) metadataChanged(_ *metadata.Image, changes []metadata.Change) {
	n.meta.ReleaseOldImage()
	n.wake.fullPeers.Notify()
	n.wake.reconciler.Notify()
	for _, c := range changes { // a reassignment may be ready for its next step
		switch c.Kind {
		case metadata.MetaReplicasSet:
			n.wake.leadership.AddAll()
		case metadata.ReplicasSet:
			for i := range c.Topic.Partitions {
				n.wake.leadership.Add(c.Topic.Partitions[i].Group)
			}
		}
	}
}

// groupEvents receives the events of the Raft workers. It notifies the loops that visit only what has changed, because
// the queue may drop an event. It does not block.
type groupEvents struct {
	wake  wakeups
	queue *events.Queue
}

// Event implements events.Listener.
func (l groupEvents) Event(e events.Event) {
	switch e := e.(type) {
	case events.ReplicaDamaged:
		l.wake.recheck.Notify() // closes the replica, if a repair can help or its log conflicts
	case events.BecameLeader:
		l.wake.leadership.Add(e.Group)
	}
	l.queue.Event(e)
}

// eventLog logs events, wakes the loops that react to them, and passes them to Config.Listener. It runs on the
// goroutine of the node's event queue.
type eventLog struct {
	log      *slog.Logger
	dir      *datadir.Dir
	life     *lifecycle.State
	wake     wakeups
	listener events.Listener // may be nil
}

func (l eventLog) logDiskFull(err error) {
	if inodes := l.dir.ScarceInodes(); inodes.UsedUp() {
		l.log.Error("no free inodes: produce is refused, and reads continue; delete files or topics",
			"inodes", inodes.Total, "err", err)
		return
	}
	l.log.Error("disk full: produce is refused, and reads continue; free some space", "err", err)
}

// Event implements events.Listener.
func (l eventLog) Event(e events.Event) {
	switch e := e.(type) {
	case events.ReplicaDamaged:
		l.log.Error("replica damaged", "group", e.Group, "replica", e.Replica, "err", e.Err)
		if e.Group == ids.MetadataGroup {
			l.metadataStopped(e.Err)
		}
	case events.ReplicaRolledBack:
		problem.Note(l.log, problem.FilesLost, fmt.Sprint("group ", e.Group), errReplicaRolledBack)
	case events.BecameLeader:
		l.wake.groups.Notify()
		l.wake.transactions.Notify()
		l.log.Debug("became the leader", "group", e.Group, "term", e.Term)
	case events.LogFailed:
		l.log.Error("log failed", "err", e.Err)
	case events.DiskFull:
		l.wake.leadership.AddAll()
		l.wake.offloader.Notify()
		l.logDiskFull(e.Err)
	case events.DiskRoom:
		l.log.Info("disk has room again: produce is accepted")
	case events.NodeSilent:
		l.log.Warn("a node has stopped answering", "peer", e.Peer, "for", e.For)
	case events.NodeHeard:
		l.log.Info("a node is answering again", "peer", e.Peer)
	case events.SnapshotSent:
		l.log.Info("sent a snapshot to a replica that needs deleted entries",
			"group", e.Group, "peer", e.Peer, "index", e.Index, "bytes", e.Bytes)
	case events.SyncStalled:
		l.log.Warn("a sync of the WAL is taking longer than a second")
	case events.Muted:
		l.log.Error("the disk does not respond: stopping heartbeats so that other nodes take over", "for", e.For)
	case events.MemberChanged:
		l.log.Info("gossip reports a node as "+e.State, "peer", e.Node, "at", e.Peer)
	case walEvent:
		level := slog.LevelInfo
		if e.Err != nil {
			level = slog.LevelWarn
		}
		l.log.Log(context.Background(), level, e.Text, "event", e.Kind, "err", e.Err)
	default:
		l.log.Debug(e.Name(), slog.Any("event", e))
	}
	if l.listener != nil {
		l.listener.Event(e)
	}
}

// metadataStopped handles the error with which the metadata replica has stopped. A start fails at once, because the
// node cannot apply its own registration without that replica.
func (l eventLog) metadataStopped(err error) {
	if errors.Is(err, replica.ErrConflict) {
		problem.Raise(l.log, problem.LogsConflict, "the metadata", err)
		err = withConflictAdvice(err)
	}
	switch {
	case errors.Is(err, metadata.ErrNewer): // this binary does not support the cluster level
		l.life.Fail(err)
	case l.life.Serving(): // the partitions keep running
	case hosting.IsDamage(err):
		l.life.Fail(fmt.Errorf("%w: %w", errMetadataUnreadable, err))
	default:
		l.life.Fail(err)
	}
}

// walEvent wraps a WAL notification for which no specific event type exists.
type walEvent struct{ wal.Notice }

// Name implements events.Event.
func (e walEvent) Name() string { return "wal_" + e.Kind }

// walNotices returns a function that turns the notices of the WAL into events. The function never blocks.
func walNotices(queue *events.Queue) func(wal.Notice) {
	return func(w wal.Notice) {
		switch w.Kind {
		case "disk_full":
			queue.Event(events.DiskFull{Err: w.Err})
		case "disk_room":
			queue.Event(events.DiskRoom{})
		case "sync_stall":
			queue.Event(events.SyncStalled{})
		case "failed":
			queue.Event(events.LogFailed{Err: w.Err})
		default:
			queue.Event(walEvent{w})
		}
	}
}
