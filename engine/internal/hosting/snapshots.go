package hosting

import (
	"encoding/binary"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/store"
)

// snapshots implements multiraft.Snapshots for a partition.
//
// The snapshot of a partition is small. It holds only the position where the files begin and the result of
// Partition.State. The leader then sends the batches from its files and its WAL as ordinary Raft entries, under Raft's
// flow control. Streaming whole files instead would need separate flow control and a separate proof of crash safety.
type snapshots struct{ r *Replica }

// offsetBytes is the size of the first field of a snapshot: the first offset in the partition's files.
const offsetBytes = 8

// Take implements multiraft.Snapshots.
func (s snapshots) Take() (replica.Snapshot, error) {
	before, _ := s.r.Files.Bounds()
	state := binary.LittleEndian.AppendUint64(nil, uint64(before.End))
	return replica.Snapshot{Index: before.Index, Term: before.Term, State: append(state, s.r.State()...)}, nil
}

// Install implements multiraft.Snapshots. A snapshot that replaces records frees space, so it may use the reserve.
func (s snapshots) Install(snap replica.Snapshot) error {
	if s.r.Bytes() == 0 {
		return s.install(snap)
	}
	return s.r.manager.cfg.Storage.WithReserve(func() error { return s.install(snap) })
}

func (s snapshots) install(snap replica.Snapshot) error {
	end, err := snapshotOffset(snap.State)
	if err != nil {
		return err
	}
	s.r.FileLock.Lock()
	defer s.r.FileLock.Unlock()
	if s.r.Removed() {
		return replica.ErrStopped
	}
	if err := s.r.Files.Discard(); err != nil {
		return InstallError(err)
	}
	return InstallError(s.r.Files.TruncateAll(store.Boundary{Index: snap.Index, Term: snap.Term, End: end},
		snap.Members.Pack(snap.State[offsetBytes:])))
}

func snapshotOffset(state []byte) (ids.Offset, error) {
	if len(state) < offsetBytes {
		return 0, fmt.Errorf("%w: snapshot state of %d bytes is too short", replica.ErrDamaged, len(state))
	}
	return ids.Offset(binary.LittleEndian.Uint64(state)), nil
}

// StateMachine adapts a partition to its Raft group. Before restoring a snapshot, it strips the offset at the start of
// the snapshot, which is needed only to reset the partition's files.
type StateMachine struct{ *Replica }

// Restore implements replica.StateMachine.
func (m StateMachine) Restore(state []byte) error {
	if _, err := snapshotOffset(state); err != nil {
		return err
	}
	return m.Partition.Restore(state[offsetBytes:])
}
