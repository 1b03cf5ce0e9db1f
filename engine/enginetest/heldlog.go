package enginetest

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"dyno/engine/multiraft"
	"dyno/wal"
	"dyno/wal/vfs"
)

// errDown is returned by a node that has lost power or was killed.
var errDown = errors.New("the node is down")

// power simulates the power supply of a node's disks, from the node's start until it stops. After power.cut, every
// change to the disks fails. Disk syncs block from a call of power.hold until power.release.
type power struct {
	noHoles bool // the file system cannot punch holes; see Config.NoHoles

	mu   sync.Mutex
	off  bool
	hang chan struct{} // closed to unblock disk syncs; nil while syncs are not blocked
}

// plan implements vfs.Plan.
func (p *power) plan(c vfs.Call) vfs.Fault {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch c.Op {
	case vfs.OpOpen, vfs.OpList, vfs.OpStat, vfs.OpLock, vfs.OpFree, vfs.OpRead:
		return vfs.Fault{}
	}
	switch {
	case p.off:
		return vfs.Fault{Err: vfs.ErrPowerCut}
	case c.Op == vfs.OpPunch && p.noHoles:
		return vfs.Fault{Err: errors.ErrUnsupported}
	case c.Op == vfs.OpDatasync && p.hang != nil:
		return vfs.Fault{Wait: p.hang}
	}
	return vfs.Fault{}
}

func (p *power) hold() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hang = make(chan struct{})
}

// cut simulates a power cut: every later change to the disks fails. A sync that is already blocked stays blocked.
func (p *power) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.off = true
}

func (p *power) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hang != nil {
		close(p.hang)
		p.hang = nil
	}
}

// recycling delays the recycling of released segments until all other goroutines are blocked. The log recycles segments
// on its own goroutine while the offloader works in the same directory. Without the delay, the scheduler would
// determine the order of their file system calls, and thus which data survives a power cut.
type recycling struct {
	on   atomic.Bool   // set while the node is up
	turn chan struct{} // unbuffered; a goroutine waits here before it recycles a segment
}

// plan returns the vfs.Plan that injects faults into the log's disk. The plan delays the recycling of a segment by
// blocking the Stat call with which recycling begins.
func (r *recycling) plan(next vfs.Plan) vfs.Plan {
	return func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpStat && r.on.Load() {
			return vfs.Fault{Wait: r.turn}
		}
		return next(c)
	}
}

// finish lets all waiting segments be recycled. Call it only while all other goroutines are blocked.
func (r *recycling) finish() {
	for {
		select {
		case r.turn <- struct{}{}:
			synctest.Wait()
		default:
			return
		}
	}
}

// HeldLog wraps the WAL of a multiraft.Manager and holds back its appends until Pass submits them, one at a time and in
// order. As in production, Raft messages then reach the peers before the corresponding append is synced, and new Raft
// proposals accumulate meanwhile. Which records share a sync does not depend on the Go scheduler. All methods other
// than Submit go directly to the WAL.
type HeldLog struct {
	*wal.Log

	mu   sync.Mutex
	held []*wal.Append // guarded by mu
}

var _ multiraft.Log = (*HeldLog)(nil)

// Submit implements multiraft.Log.
func (s *HeldLog) Submit(a *wal.Append) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = append(s.held, a)
	return nil
}

// Pass submits the oldest held append to the log and reports whether there was one.
func (s *HeldLog) Pass() bool {
	a := s.next()
	if a != nil {
		s.pass(a)
	}
	return a != nil
}

// waiting returns the number of appends that are being held back.
func (s *HeldLog) waiting() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.held)
}

// next removes and returns the oldest held append, or nil if there is none.
func (s *HeldLog) next() *wal.Append {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.held) == 0 {
		return nil
	}
	a := s.held[0]
	s.held = slices.Delete(s.held, 0, 1)
	return a
}

// pass submits an append to the log, which completes the append on another goroutine.
func (s *HeldLog) pass(a *wal.Append) {
	if err := s.Log.Submit(a); err != nil {
		a.Done(err)
	}
}

// heldLog is a Node's WAL wrapper. It holds back appends like HeldLog, and fails all appends once the node is down.
type heldLog struct {
	HeldLog
	c    *Cluster
	dead error // if set, every append fails with this error; guarded by mu
	full atomic.Bool
}

// Full implements multiraft.Log. It reports whether the log was full when the cluster was last idle. The log detects a
// full disk on its own goroutine, concurrently with the worker that calls Full, and a simulation must not depend on
// which goroutine runs first.
func (s *heldLog) Full() bool { return s.full.Load() }

// Stalled implements multiraft.Log. It returns 0 because simulated time says nothing about the disk's speed.
func (s *heldLog) Stalled() time.Duration { return 0 }

// sampleFull records whether the log is full. It is called while the cluster is idle.
func (s *heldLog) sampleFull() { s.full.Store(s.Log.Full()) }

// Submit implements multiraft.Log.
func (s *heldLog) Submit(a *wal.Append) error {
	s.c.recordChanges(a.Records)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead != nil {
		return s.dead
	}
	s.held = append(s.held, a)
	return nil
}

// refuse makes all later appends fail with err.
func (s *heldLog) refuse(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dead = err
}

// drop fails all appends that are being held back. heldLog.refuse must have been called first.
func (s *heldLog) drop() {
	for a := s.next(); a != nil; a = s.next() {
		a.Done(s.dead)
	}
}

// holds reports whether the node has stored the entry durably. An entry that was truncated from the front of the log
// counts as stored, because the log drops an entry only when the partition's files contain it or a snapshot covers it.
func (s *heldLog) holds(stream, index, term uint64) bool {
	got, err := s.Term(stream, index)
	return err == nil && got == term || errors.Is(err, wal.ErrCompacted)
}
