package replica

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/wal"
)

// This file installs a snapshot on a follower. snapshotsend.go describes the whole snapshot protocol.

// Incoming is a snapshot that a follower has received from its leader and must install.
type Incoming struct{ Snapshot }

// pendingSnapshot is the snapshot that is being installed, with the MsgStorageAppend that carried it.
type pendingSnapshot struct {
	snap Snapshot
	m    raftpb.Message
	conf raftpb.ConfState
	at   ids.LogIndex // index of the entry that produced the snapshot's membership
}

// receiveSnapshot handles a snapshot that Raft has accepted. It adds the snapshot to the output and pauses the replica
// until Installed is called.
func (r *Replica) receiveSnapshot(m *raftpb.Message, out *Output) error {
	data := m.Snapshot.Data
	if len(data) < confAtBytes {
		return fmt.Errorf("%w: group %d: cannot decode the snapshot: its data is too short (%d bytes)", ErrDamaged,
			r.cfg.Group, len(data))
	}
	meta := &m.Snapshot.Metadata
	in := &pendingSnapshot{m: *m, conf: meta.ConfState, at: ids.LogIndex(binary.LittleEndian.Uint64(data))}
	in.snap = Snapshot{
		Index: ids.LogIndex(meta.Index), Term: ids.Term(meta.Term), State: data[confAtBytes:],
		Members: membersOf(&in.conf, in.at),
	}
	r.incoming = in
	out.Snapshots = append(out.Snapshots, Incoming{in.snap})
	return nil
}

// Installed tells the replica whether the snapshot in Output.Snapshots is now durable. A non-nil err stops the replica.
func (r *Replica) Installed(err error, out *Output) {
	in := r.incoming
	if r.err != nil || in == nil {
		return
	}
	r.incoming = nil
	if err == nil {
		err = r.sm.Restore(in.snap.State)
	}
	if err == nil && r.sm.Applied() < in.snap.Index {
		err = fmt.Errorf("the restored state ends at index %d, before the snapshot's index", r.sm.Applied())
	}
	if err != nil {
		r.fail(fmt.Errorf("%w: group %d: cannot install the snapshot at index %d: %w", ErrDamaged, r.cfg.Group,
			in.snap.Index, err))
		return
	}
	stream, last := uint64(r.cfg.Group), r.store.log.Last()
	if last > in.snap.Index {
		out.Records = append(out.Records,
			wal.Record{Stream: stream, Kind: wal.KindTruncateAfter, Index: uint64(in.snap.Index)})
	}
	out.Records = append(out.Records, wal.Record{
		Stream: stream, Kind: wal.KindTruncateBefore, Index: uint64(in.snap.Index) + 1, Term: uint64(in.snap.Term),
	})
	r.store.log.Reset(in.snap.Index, in.snap.Term)
	r.applied = in.snap.Index
	r.setConf(in.conf, in.at)
	r.stats.Snapshots++
	r.append(&in.m, out)
	r.reads.applied(r.applied)
}

// setConf sets the membership, along with the index of the entry that produced it.
func (r *Replica) setConf(conf raftpb.ConfState, at ids.LogIndex) {
	r.conf = conf
	r.store.conf = conf
	r.store.confAt = at
	r.dropLease()
	r.sole = len(conf.Voters) == 1 && conf.Voters[0] == uint64(r.cfg.ID) && len(conf.VotersOutgoing) == 0
	if !r.mayLead() { // proposals may have been queued while this replica was the only voter
		r.failQueue(r.notLeader())
	}
}
