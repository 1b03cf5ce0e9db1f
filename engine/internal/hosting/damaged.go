package hosting

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/store"
	"dyno/internal/mutant"
	"dyno/internal/sleep"
	"dyno/wal"
)

// Damaged is a replica that is closed until its data has been repaired. It neither votes nor acknowledges entries, as
// if its node were down, while the node's other replicas keep serving clients. Its entries stay in the WAL.
type Damaged struct {
	Spec
	Cause error
	// Before describes the files as they were when the replica was closed. It is nil if the replica never opened.
	Before *Checkpoint

	id ids.ReplicaID // guarded by Manager.mu

	files   sleep.Mutex // held while the replica's data is changed or deleted
	removed bool        // guarded by files

	// reopen is set when the replica may be opened again. It holds what is left of the entries without a good copy.
	reopen atomic.Pointer[[]wal.Record]
}

// Checkpoint holds what the files of a replica need apart from the entries.
type Checkpoint struct {
	Start store.Boundary // the position before the first entry
	State []byte         // see Replica.CheckpointState
	At    ids.LogIndex   // State includes at least the entries up to this index
}

// Checkpoint describes the replica's files without reading them.
func (r *Replica) Checkpoint() *Checkpoint {
	start, _ := r.Files.Bounds()
	at := r.Group.Status().Applied
	return &Checkpoint{start, r.CheckpointState(), at}
}

// ErrRemoved is returned for an attempt to repair a replica that was removed.
var ErrRemoved = errors.New("the replica was removed")

// Change calls the callback, which may change the replica's files and its WAL stream. The replica is not removed while
// the callback runs.
func (d *Damaged) Change(change func() error) error {
	d.files.Lock()
	defer d.files.Unlock()
	if d.removed {
		return ErrRemoved
	}
	return change()
}

// Reopen allows the replica to be opened again. The argument lists, in order, the committed batches that are still
// damaged, but whose headers can be applied.
func (d *Damaged) Reopen(remains []wal.Record) { d.reopen.Store(&remains) }

// MayReopen reports whether Reopen was called.
func (d *Damaged) MayReopen() bool { return d.reopen.Load() != nil }

// MarkDamaged records that the replica described by s is closed because its data is damaged.
func (m *Manager) MarkDamaged(s Spec, cause error, before *Checkpoint) {
	d := &Damaged{Spec: s, Cause: cause, Before: before, id: s.Placement.On(m.cfg.Node), files: sleep.NewMutex()}
	m.mu.Lock()
	m.damaged[s.Placement.Group] = d
	m.mu.Unlock()
	m.cfg.report(s.Placement.Group, cause)
}

// Damaged returns the group's closed replica, or nil.
func (m *Manager) Damaged(g ids.GroupID) *Damaged {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.damaged[g]
}

// IsDamaged reports whether the group's replica is closed because it is damaged.
func (m *Manager) IsDamaged(g ids.GroupID) bool { return m.Damaged(g) != nil }

// DamagedID returns the id of the group's closed replica, or 0 if there is none.
func (m *Manager) DamagedID(g ids.GroupID) ids.ReplicaID {
	m.mu.Lock()
	defer m.mu.Unlock()
	if d := m.damaged[g]; d != nil {
		return d.id
	}
	return 0
}

// RenewDamaged gives the group's closed replica the id that a forced recovery has assigned to it.
func (m *Manager) RenewDamaged(g ids.GroupID, id ids.ReplicaID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.damaged[g].id = id
}

// DamagedCount returns the number of replicas that are closed because they are damaged.
func (m *Manager) DamagedCount() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return int64(len(m.damaged))
}

// RemoveDamaged deletes the data of each closed replica for which the first callback returns true. If a deletion fails,
// RemoveDamaged passes the error to the second callback.
func (m *Manager) RemoveDamaged(unwanted func(ids.GroupID, ids.ReplicaID) bool, failed func(ids.TopicID, error)) {
	for g, d := range m.damaged { // only this goroutine changes the map
		if !unwanted(g, d.id) {
			continue
		}
		d.files.Lock()
		d.removed = true
		d.files.Unlock()
		err := m.cfg.Storage.RemoveStream(g)
		if err == nil {
			err = m.cfg.Storage.RemoveFiles(d.Topic, d.Number)
		}
		if err != nil {
			failed(d.Topic, fmt.Errorf("cannot remove a damaged replica: %w", err))
			continue
		}
		m.mu.Lock()
		delete(m.damaged, g)
		m.mu.Unlock()
	}
}

// ReportDamage passes an error from reading or writing the replica's data to Config.OnDamage. It does not block.
func (r *Replica) ReportDamage(err error) { r.manager.cfg.report(r.group, err) }

// unreadable reports damage that keeps a peer from catching up. The peer waits for the repair, and the replica runs on.
func (r *Replica) unreadable(err error) bool {
	if IsDamage(err) {
		r.ReportDamage(err)
	}
	return IsDamage(err)
}

func (c *Config) report(g ids.GroupID, err error) {
	if c.OnDamage != nil {
		c.OnDamage(g, err)
	}
}

// RequestClose asks the goroutine that opens replicas to call CloseDamaged.
func (r *Replica) RequestClose(cause error) { r.closeCause.Store(&cause) }

// CloseCause returns why the replica must be closed for a repair, or nil. Either a repair has requested it, or Raft has
// stopped because it could not read an entry that it had to apply.
func (r *Replica) CloseCause() error {
	if cause := r.closeCause.Load(); cause != nil {
		return *cause
	}
	if err := r.Group.Status().Damage; IsDamage(err) {
		return err
	}
	return nil
}

// CloseDamaged stops a replica without deleting its data, and marks it as damaged.
func (m *Manager) CloseDamaged(r *Replica, s Spec) error {
	cause := r.CloseCause()
	return m.closeReplica(r, func() { m.MarkDamaged(s, cause, r.Checkpoint()) })
}

// CloseReplica stops a replica without deleting its data, and forgets the replica.
func (m *Manager) CloseReplica(r *Replica) error { return m.closeReplica(r, func() {}) }

// closeReplica calls the callback when the replica is closed, but Get still returns it.
func (m *Manager) closeReplica(r *Replica, closed func()) error {
	r.removed.Store(true)
	r.ReleaseBudget()
	m.Directory.Remove(r.Topic, r.Number)
	if err := m.cfg.CloseGroup(context.Background(), r.Group.ID()); err != nil {
		return fmt.Errorf("cannot close replica %s-%d: %w", r.Name, r.Number, err)
	}
	r.FileLock.Lock()
	_ = r.Files.Close() // nothing that was synced depends on the result
	r.FileLock.Unlock()
	closed()
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.byGroup, r.Group.ID())
	return nil
}

// checkLog returns an error the first time that it is called for a group whose WAL stream was found damaged at startup.
// The replica must not vote or acknowledge on the strength of entries that it has lost.
func (m *Manager) checkLog(g ids.GroupID) error {
	run, found := m.damagedAtStart[g]
	if !found || mutant.OpenUnrepaired.On() {
		return nil
	}
	delete(m.damagedAtStart, g)
	return fmt.Errorf("%w: entry %d is damaged in the WAL", wal.ErrCorrupt, run.First)
}

// remainsReadBytes limits one read of the entries that precede a damaged entry.
const remainsReadBytes = 4 << 20

// heads returns the function that supplies a group's committed entries to the state machine while the group opens. If
// an entry is among the given remains, the function returns that damaged entry.
func (m *Manager) heads(opening *Replica, remains []wal.Record) func(lo, hi ids.LogIndex) []wal.Record {
	log, g := m.cfg.Storage.WAL, opening.group
	return func(lo, hi ids.LogIndex) []wal.Record {
		m.cfg.OnReplay(opening, false)
		for i, r := range remains {
			if r.Index == uint64(lo) {
				return remains[i : i+1]
			} else if r.Index > uint64(lo) { // if this read fails, the group repeats the read and reports the error
				list, _ := log.Read(uint64(g), uint64(lo), min(r.Index, uint64(hi)), remainsReadBytes)
				return list
			}
		}
		if list := log.Heads(uint64(g), uint64(lo), uint64(hi)); len(list) > 0 {
			return list
		}
		if at := slices.Index(m.cfg.StartOrder, uint64(g)); at >= 0 {
			log.LoadHeads(uint64(lo), m.cfg.StartOrder[at:])
		}
		return log.Heads(uint64(g), uint64(lo), uint64(hi))
	}
}
