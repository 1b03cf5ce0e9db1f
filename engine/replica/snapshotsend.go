package replica

import (
	"encoding/binary"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"dyno/internal/mutant"
)

// A leader sends a snapshot when a follower needs entries that the leader has deleted:
//
//  1. On the leader, Raft calls storage.Snapshot, which encodes the result of Config.Take. Raft puts it into a MsgSnap,
//     which the owner sends in a separate traffic class (transport.Lane).
//  2. On the follower, Step and Process add the snapshot to Output.Snapshots. The replica is paused from then on.
//  3. The follower's owner makes the snapshot's state durable and calls Installed.
//  4. Installed calls StateMachine.Restore and resets the log. The reset is written in the same append as the state
//     that Raft wants stored with the snapshot.
//  5. Once that append is durable, Stored sends the acknowledgement.
//
// Steps 2 to 4 are in snapshotinstall.go. If the follower crashes after it has stored the snapshot but before the log
// reset is durable, the log is reset at the next start.
//
// The snapshot carries the leader's newest membership, which may come from an entry after the snapshot's index. It also
// carries the index of that entry. When the follower later applies entries, it skips the membership changes up to that
// index.

// Snapshot returns the snapshot that Raft sends to a follower that needs deleted entries. If no suitable snapshot is
// available, or the limiter does not allow sending, it returns raft.ErrSnapshotTemporarilyUnavailable and Raft retries
// later.
func (s *storage) Snapshot() (raftpb.Snapshot, error) {
	if s.take == nil || s.limiter != nil && !s.limiter.Allow() {
		return raftpb.Snapshot{}, raft.ErrSnapshotTemporarilyUnavailable
	}
	snap, err := s.take()
	if err != nil || snap.Index == 0 || snap.Index+1 < s.log.First() {
		return raftpb.Snapshot{}, raft.ErrSnapshotTemporarilyUnavailable
	}
	if mutant.SnapHigh.On() {
		snap.Index++
	}
	if s.limiter != nil {
		s.limiter.Sent(int64(len(snap.State)))
	}
	return s.encodeSnapshot(&snap), nil
}

const confAtBytes = 8

// encodeSnapshot converts snap to Raft's type and attaches the current membership and its index.
func (s *storage) encodeSnapshot(snap *Snapshot) raftpb.Snapshot {
	data := binary.LittleEndian.AppendUint64(make([]byte, 0, confAtBytes+len(snap.State)), uint64(s.confAt))
	return raftpb.Snapshot{
		Data:     append(data, snap.State...),
		Metadata: raftpb.SnapshotMetadata{Index: uint64(snap.Index), Term: uint64(snap.Term), ConfState: s.conf},
	}
}

// retrySnapshots makes Raft resend all unacknowledged snapshots by reporting them as failed, because a snapshot or its
// acknowledgement may have been lost. It is called on every tick but acts only once per SnapshotTicks ticks.
func (r *Replica) retrySnapshots() {
	if r.role.State != Leader || r.lastContact.now%uint64(r.cfg.SnapshotTicks) != 0 {
		return
	}
	var late []uint64
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if pr.State == tracker.StateSnapshot {
			late = append(late, id)
		}
	})
	for _, id := range late {
		r.node.ReportSnapshot(id, raft.SnapshotFailure)
	}
}
