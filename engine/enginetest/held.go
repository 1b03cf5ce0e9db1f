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

// errDown is what a node that lost its power or was killed answers.
var errDown = errors.New("the node is down")

// power is the disk of one incarnation of a node: once off, every change
// fails, and while it hangs no sync ends.
type power struct {
	noHoles bool // see Config.NoHoles

	mu   sync.Mutex
	off  bool
	hang chan struct{} // closed by release; nil: syncs go through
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

// cut fails every change from now on. A sync that hangs goes on hanging.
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

// recycling delays the recycling of released segments until nothing else moves. The log recycles on a
// goroutine of its own, while the offloader continues to work in the same directory. Otherwise the
// scheduler would order their calls, and so decide what a power cut leaves.
type recycling struct {
	on   atomic.Bool   // set while the node is up
	turn chan struct{} // unbuffered
}

// plan returns the plan of the log's disk. The first call that recycles a segment is a Stat.
func (r *recycling) plan(next vfs.Plan) vfs.Plan {
	return func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpStat && r.on.Load() {
			return vfs.Fault{Wait: r.turn}
		}
		return next(c)
	}
}

// finish lets all waiting segments be recycled. Nothing may move when it is called.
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

// HeldLog is a log as a manager sees it: appends wait here until they are
// passed on, one at a time and in order. So messages of a drain arrive before its sync
// is done, as in production, what comes meanwhile gathers, and what one sync makes durable
// is not up to the scheduler. Everything else is the log's.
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

// Pass hands the oldest append to the log, and says whether there was one.
func (s *HeldLog) Pass() bool {
	a := s.next()
	if a != nil {
		s.pass(a)
	}
	return a != nil
}

// waiting counts the appends that are not passed on.
func (s *HeldLog) waiting() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.held)
}

// next takes the oldest append, nil if there is none.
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

// pass hands a to the log, which ends it on a goroutine of its own.
func (s *HeldLog) pass(a *wal.Append) {
	if err := s.Log.Submit(a); err != nil {
		a.Done(err)
	}
}

// heldLog is that of a node, which may die.
type heldLog struct {
	HeldLog
	c    *Cluster
	dead error // every append fails with it; guarded by mu
	full atomic.Bool
}

// Full implements multiraft.Log with what was so when everything stood still last:
// the log learns of a full disk on a goroutine of its own, beside the worker that
// asks, and a simulation must not depend on which is first.
func (s *heldLog) Full() bool { return s.full.Load() }

// Stalled implements multiraft.Log: the simulation's time is not the disk's.
func (s *heldLog) Stalled() time.Duration { return 0 }

// look notes whether the log is full, while nothing moves.
func (s *heldLog) look() { s.full.Store(s.Log.Full()) }

// Submit implements multiraft.Log.
func (s *heldLog) Submit(a *wal.Append) error {
	s.c.submitted(a.Records)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead != nil {
		return s.dead
	}
	s.held = append(s.held, a)
	return nil
}

// refuse fails everything from now on.
func (s *heldLog) refuse(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dead = err
}

// drop fails what is held; refuse comes first.
func (s *heldLog) drop() {
	for a := s.next(); a != nil; a = s.next() {
		a.Done(s.dead)
	}
}

// holds says whether the node has the entry durably: in the log, or cut from it,
// which happens only when the files have it or a snapshot covers it.
func (s *heldLog) holds(stream, index, term uint64) bool {
	got, err := s.Term(stream, index)
	return err == nil && got == term || errors.Is(err, wal.ErrCompacted)
}
