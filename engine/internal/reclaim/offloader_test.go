package reclaim

import (
	"errors"
	"path"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dyno/engine/internal/hosting"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/store"
	"dyno/wal"
	"dyno/wal/vfs"
)

// fixture is a node whose offloader and retention run only when the test calls them.
type fixture struct {
	*hostingtest.Node
	mem       *vfs.Mem
	plan      atomic.Pointer[func(vfs.Call) vfs.Fault] // nil: no faults
	offloader *Offloader
	retention *Retention
}

// newFixture starts a node whose WAL is far below its budget.
func newFixture(t *testing.T, segmentBytes int64) *fixture {
	return startFixture(t, vfs.NewMem(1), segmentBytes)
}

// startFixture is like newFixture, but uses a given disk, which may already contain data.
func startFixture(t testing.TB, mem *vfs.Mem, segmentBytes int64) *fixture {
	f := &fixture{mem: mem}
	f.Node = hostingtest.Start(t, vfs.NewFaulty(f.mem, func(c vfs.Call) vfs.Fault {
		if plan := f.plan.Load(); plan != nil {
			return (*plan)(c)
		}
		return vfs.Fault{}
	}), segmentBytes)
	f.offloader = NewOffloader(Config{
		WAL: f.Storage.WAL, SegmentBytes: segmentBytes, BudgetBytes: 2 << 30, Replicas: f.Manager,
		Shared: f.Storage.Shared,
	})
	f.retention = NewRetention(f.Manager, f.Raft, f.Storage.Logger)
	return f
}

// inject lets plan choose the fault of every disk call, until stop is called.
func (f *fixture) inject(plan func(vfs.Call) vfs.Fault) (stop func()) {
	f.plan.Store(&plan)
	return func() { f.plan.Store(nil) }
}

// exceedBudget lowers the budget so that a round has to empty one segment.
func (f *fixture) exceedBudget() { f.offloader.cfg.BudgetBytes = f.Storage.WAL.Size() - 1 }

func inWAL(c vfs.Call) bool { return path.Dir(c.Name) == hostingtest.WALDir }

// A segment is read once, however many partitions have entries in it. The memory for reading it is
// freed when the WAL has been within its budget for a while.
func TestSegmentIsReadOnce(t *testing.T) {
	const partitions = 6
	f := newFixture(t, 1<<20)
	f.offloader.cfg.MayShare = func() bool { return false }
	for p := range partitions {
		f.Host(hostingtest.Spec(p))
	}
	for range 4 {
		for _, r := range f.List() {
			f.Fill(r, 6, 10_000)
		}
	}
	seg, ok := f.Storage.WAL.Oldest()
	if !ok || len(seg.Runs) != partitions {
		t.Fatalf("want a sealed segment with entries of all partitions: %v, %+v", ok, seg)
	}
	var read atomic.Int64
	stop := f.inject(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpRead && inWAL(c) {
			read.Add(c.Len)
		}
		return vfs.Fault{}
	})
	o := f.offloader
	f.exceedBudget()
	if err := o.Round(t.Context()); err != nil {
		t.Fatal(err)
	}
	stop()
	if n := o.Stats().Segments; n != 1 || read.Load() == 0 || read.Load() > seg.Bytes+64<<10 {
		t.Errorf("emptied %d segments and read %d bytes, want 1 and %d", n, read.Load(), seg.Bytes)
	}
	for _, r := range f.List() {
		f.Verify(r, 0, 24)
	}
	for _, c := range []struct {
		after time.Duration
		kept  bool
	}{{imageKeep - time.Second, true}, {imageKeep + time.Second, false}} {
		o.freeImage(o.imageUsed.Add(c.after))
		if o.imageUsed.IsZero() == c.kept {
			t.Errorf("%s after its use: memory kept %v", c.after, !c.kept)
		}
	}
}

// A segment that is too large for the memory limit is offloaded without a copy in memory.
func TestLargeSegmentIsNotCached(t *testing.T) {
	f := newFixture(t, 64<<10)
	r := f.Host(hostingtest.Spec(0))
	f.Fill(r, 100, 1000)
	f.offloader.cfg.ImageBytesMax = 32 << 10
	f.exceedBudget()
	must(t, f.offloader.Round(t.Context()))
	if f.offloader.Stats().Entries == 0 || !f.offloader.imageUsed.IsZero() {
		t.Errorf("%+v, segment cached at %v", f.offloader.Stats(), f.offloader.imageUsed)
	}
	f.Verify(r, 0, 100)
}

// Closed files fail a round, unless their replica is being removed.
func TestRemovedReplicaIsNoFailure(t *testing.T) {
	f := newFixture(t, 64<<10)
	r := f.Host(hostingtest.Spec(0))
	f.Fill(r, 10, 10_000)
	if err := r.Files.Close(); err != nil {
		t.Fatal(err)
	}
	f.exceedBudget()
	if err := f.offloader.Round(t.Context()); !errors.Is(err, store.ErrClosed) {
		t.Errorf("offload to closed files: %v", err)
	}
	if err := f.Raft.Close(); err != nil { // the removal stops at its first step, so the entries stay
		t.Fatal(err)
	}
	if err := f.Remove(r); err == nil || !r.Removed() {
		t.Fatalf("want a removal that has begun and failed: %v", err)
	}
	if err := f.offloader.Round(t.Context()); err != nil {
		t.Errorf("offload of a removed replica: %v", err)
	}
	if err := f.retention.Enforce(t.Context(), r); err != nil {
		t.Errorf("retention of a removed replica: %v", err)
	}
}

// An offload that fails half way leaves nothing staged: retention works, and the next offload
// succeeds.
func TestOffloadFailsHalfWay(t *testing.T) {
	f := newFixture(t, 2<<20)
	r := f.Host(hostingtest.Spec(0))
	f.Fill(r, 300, 10_000)
	last := r.Group.Status().Applied
	var wrote atomic.Bool
	stop := f.inject(func(c vfs.Call) vfs.Fault {
		switch {
		case c.Op == vfs.OpWrite && !inWAL(c):
			wrote.Store(true)
		case c.Op == vfs.OpRead && inWAL(c) && wrote.Load():
			return vfs.Fault{Err: syscall.EIO}
		}
		return vfs.Fault{}
	})
	if err := f.offloader.Offload(r, last); !errors.Is(err, wal.ErrCorrupt) || !wrote.Load() {
		t.Fatalf("offload: %v, after a write: %v", err, wrote.Load())
	}
	stop()
	if err := f.retention.Enforce(t.Context(), r); err != nil {
		t.Errorf("retention after a failed offload: %v", err)
	}
	if err := f.offloader.Offload(r, last); err != nil || r.Files.Last() != last {
		t.Fatalf("the next offload: %v, the files end at %d, want %d", err, r.Files.Last(), last)
	}
	f.Verify(r, 0, 300)
}

// A full disk during a checkpoint fails the offload, but not the files: the offload succeeds when
// there is room again.
func TestOffloadOnFullDisk(t *testing.T) {
	f := newFixture(t, 1<<20)
	r := f.Host(hostingtest.Spec(0))
	f.Fill(r, 20, 10_000)
	last := r.Group.Status().Applied
	var writes atomic.Int64
	f.inject(func(c vfs.Call) vfs.Fault {
		// The first write to the index file has the entries, the second has the checkpoint record.
		if c.Op == vfs.OpWrite && path.Ext(c.Name) == ".idx" && writes.Add(1) == 2 {
			return vfs.Fault{Err: syscall.ENOSPC}
		}
		return vfs.Fault{}
	})
	if err := f.offloader.Offload(r, last); !hosting.IsDiskFull(err) || errors.Is(err, store.ErrFailed) {
		t.Fatalf("offload on a full disk: %v", err)
	}
	if err := f.retention.Enforce(t.Context(), r); err != nil {
		t.Errorf("retention after an offload without room: %v", err)
	}
	if err := f.offloader.Offload(r, last); err != nil {
		t.Fatalf("offload with room again: %v", err)
	}
	f.Verify(r, 0, 20)
}

// A segment that stays live after it was emptied is eventually reported.
func TestStillLive(t *testing.T) {
	o := &Offloader{}
	for _, seq := range []uint64{1, 1, 2} {
		if err := o.stillLive(seq, wal.ErrLive); err != nil {
			t.Errorf("segment %d at first: %v", seq, err)
		}
	}
	o.liveSince = o.liveSince.Add(-liveMax)
	if err := o.stillLive(2, wal.ErrLive); !errors.Is(err, wal.ErrLive) {
		t.Errorf("the same segment later: %v", err)
	}
	if err := o.stillLive(3, wal.ErrLive); err != nil {
		t.Errorf("another segment: %v", err)
	}
}
