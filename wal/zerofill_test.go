package wal_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dyno/wal"
	"dyno/wal/vfs"
)

// auto returns options for a log with small segments and SpaceAuto.
func auto(fs vfs.FS, dir string) wal.Options {
	o := small(fs, dir)
	o.Space = wal.SpaceAuto
	return o
}

// TestRecordsWaitForZeros checks that the flusher takes a segment that is being zero-filled only after the current
// write of zeros completes, so that zeros cannot overwrite a record. It must not wait for the whole segment to be
// filled.
func TestRecordsWaitForZeros(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segment = 4 << 20
		release, first := make(chan struct{}), "/wal/0000000000000001.wal"
		var writes atomic.Int64
		fsys := vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
			if c.Op != vfs.OpWrite || c.Name != first {
				return vfs.Fault{}
			}
			switch writes.Add(1) {
			case 2:
				return vfs.Fault{Wait: release}
			case 3:
				if c.Off != 0 {
					t.Errorf("zeros at %d come before the record", c.Off)
				}
			}
			return vfs.Fault{}
		})
		o := auto(fsys, "/wal")
		o.SegmentBytes = segment
		l := mustOpen(t, o)
		time.Sleep(time.Second) // the second piece is in flight
		done := make(chan error, 1)
		must(t, l.Submit(&wal.Append{Records: entries(1, 1, 2, 1, 1000), Sync: true,
			Done: func(err error) { done <- err }}))
		synctest.Wait()
		if n := writes.Load(); n != 2 || len(done) != 0 {
			t.Errorf("%d writes to the segment while zeros are in flight, %d acknowledgements", n, len(done))
		}
		close(release)
		must(t, <-done)
		time.Sleep(time.Second)
		if s := l.Stats(); s.SegmentsMade != 3 {
			t.Errorf("%d segments are zeroed after an idle second, want the one in use, the next and the spare",
				s.SegmentsMade)
		}
		wantEntries(t, l, 1, 1, 2, 1, 1000)
		must(t, l.Close())
	})
}

// recordsBeforeZeros is the number of entries that writeBeforeZeros appends.
const recordsBeforeZeros = 300

// writeBeforeZeros appends entries while the segment is being zero-filled, and closes the log when it is idle. It
// returns the options that open the log again. It must run in a synctest bubble.
func writeBeforeZeros(t *testing.T) wal.Options {
	m := vfs.NewMem(1)
	o := auto(vfs.NewFaulty(m, func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpWrite && c.Len >= 256<<10 {
			time.Sleep(10 * time.Millisecond) // the records come before most of the zeros
		}
		return vfs.Fault{}
	}), "/wal")
	o.SegmentBytes, o.WriteBytesMax = 4<<20, 1<<20 // many large frames would stop the zero-filling
	l := mustOpen(t, o)
	must(t, do(l, entries(1, 1, recordsBeforeZeros, 1, 9000)...))
	time.Sleep(time.Second)
	if s := l.Stats(); s.SegmentsMade != 3 {
		t.Errorf("%d segments are zeroed, want 3", s.SegmentsMade)
	}
	must(t, l.Close())
	o.FS = m
	return o
}

// TestZerosBehindTheEnd checks that an idle log zero-fills its segment only after the end of its records.
func TestZerosBehindTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := mustOpen(t, writeBeforeZeros(t))
		wantEntries(t, l, 1, 1, recordsBeforeZeros, 1, 9000)
		must(t, l.Close())
	})
}

// unreserved is a file system that does not reserve space: either Allocate does nothing, or the space it reserved is
// missing when it is needed.
type unreserved struct {
	vfs.FS
	says bool // Allocate claims to have reserved the space
}

type unreservedFile struct {
	vfs.File
	says bool
}

func (u unreserved) Create(name string) (vfs.File, error) {
	f, err := u.FS.Create(name)
	return unreservedFile{f, u.says}, err
}

func (f unreservedFile) Allocate(_, n int64) error {
	if f.says {
		return f.Truncate(n)
	}
	return nil
}

// TestNothingReserved uses a file system that cannot preallocate. Each segment must be zero-filled before use,
// zero-filling rather than a record must hit the full disk, and each notice must be sent once.
func TestNothingReserved(t *testing.T) {
	m := vfs.NewMem(1)
	told := map[string]int{}
	o := auto(unreserved{FS: m}, "/wal")
	var full atomic.Bool
	o.Notice = func(n wal.Notice) {
		if n.Kind == "no_reserve" {
			told[n.Kind]++ // only on the pool's goroutine
		}
		if n.Kind == "disk_full" {
			full.Store(true)
		}
	}
	m.SetRoom(6 * o.SegmentBytes)
	l := mustOpen(t, o)
	var err error
	i := uint64(1)
	for ; err == nil; i++ {
		err = do(l, entry(1, i, 1, 9000))
	}
	if !errors.Is(err, wal.ErrDiskFull) || l.Err() != nil || !full.Load() {
		t.Errorf("%v, %v", err, l.Err())
	}
	if s := l.Stats(); s.AllocatedBytes != 0 || s.SegmentsMade == 0 {
		t.Errorf("%d bytes went to unwritten space", s.AllocatedBytes)
	}
	wantEntries(t, l, 1, 1, i-1, 1, 9000)
	must(t, l.Close())
	if told["no_reserve"] != 1 {
		t.Errorf("notices %v, want each once", told)
	}
}

// TestReserveBroken checks that running out of reserved space during zero-filling counts as a full disk, is reported
// once, and loses no data.
func TestReserveBroken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		fsys := vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
			if full.Load() && c.Op == vfs.OpWrite && (c.Off > 0 || strings.Contains(c.Name, "spare")) {
				return vfs.Fault{Err: syscall.ENOSPC}
			}
			return vfs.Fault{}
		})
		full.Store(true)
		o := auto(unreserved{fsys, true}, "/wal")
		var told atomic.Int64
		o.Notice = func(n wal.Notice) {
			if n.Kind == "disk_full" {
				told.Add(1)
			}
		}
		l := mustOpen(t, o)
		time.Sleep(time.Second / 2)
		if err := do(l, entry(1, 1, 1, 100)); !errors.Is(err, wal.ErrDiskFull) {
			t.Errorf("an entry: %v", err)
		}
		time.Sleep(5 * time.Second)
		if n := told.Load(); n != 1 {
			t.Errorf("a disk that stays full was reported %d times", n)
		}
		full.Store(false)
		time.Sleep(2 * time.Second) // the pool retries
		must(t, do(l, entry(1, 1, 1, 100)))
		must(t, l.Close())
	})
}

// slowZeros returns a disk that takes 10 ms per write of zeros, and also applies plan.
func slowZeros(plan vfs.Plan) vfs.FS {
	return vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpWrite && c.Len >= zeroPiece {
			time.Sleep(10 * time.Millisecond)
		}
		return plan(c)
	})
}

const zeroPiece = 256 << 10

// TestNeedlessZeros checks that zero-filling past the end of an idle log is optional. Running out of space for it is
// not a failure, but a disk that hangs during it counts as stalled.
func TestNeedlessZeros(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full, hangs atomic.Bool
		release := make(chan struct{})
		o := auto(slowZeros(func(c vfs.Call) vfs.Fault {
			switch {
			case full.Load() && c.Op == vfs.OpWrite && c.Len >= zeroPiece:
				return vfs.Fault{Err: syscall.ENOSPC}
			case hangs.Load():
				return vfs.Fault{Wait: release}
			}
			return vfs.Fault{}
		}), "/wal")
		o.SegmentBytes = 4 << 20
		l := mustOpen(t, o)
		must(t, do(l, entry(1, 1, 1, 100)))
		time.Sleep(5 * time.Millisecond) // zero-filling past the end is in progress
		hangs.Store(true)
		time.Sleep(10 * time.Second)
		if s := l.Stalled(); s < 9*time.Second {
			t.Errorf("a disk that hangs for 10 s: stalled for %v", s)
		}
		hangs.Store(false)
		full.Store(true)
		close(release)
		time.Sleep(time.Second)
		must(t, l.Err())
		must(t, do(l, entry(1, 2, 1, 100)))
		must(t, l.Close())
	})
}

// TestAllocatedNowhere checks that segments are zero-filled regardless of Options.Space if the file system cannot
// reserve space.
func TestAllocatedNowhere(t *testing.T) {
	o := auto(unreserved{FS: vfs.NewMem(1)}, "/wal")
	o.Space = wal.SpaceAllocated
	l := mustOpen(t, o)
	must(t, do(l, entry(1, 1, 1, 100)))
	must(t, l.Close())
}

// TestReserveSurvives checks that the reserve survives a power cut on a full disk, even if all other free space is used
// up in the meantime.
func TestReserveSurvives(t *testing.T) {
	for seed := range uint64(30) {
		m := vfs.NewMem(seed)
		o := auto(m, "/wal")
		o.Space = wal.Space(seed % 3)
		m.SetRoom(5*o.SegmentBytes + 1000)
		l := mustOpen(t, o)
		var err error
		for i := uint64(1); err == nil; i++ {
			err = do(l, entry(1, i, 1, 9000))
		}
		cut := m.PowerCut(seed)
		_ = l.Close() // its disk is gone
		cut.SetRoom(0)
		o.FS = cut
		l = mustOpen(t, o)
		done := make(chan error, 1)
		must(t, l.Submit(&wal.Append{Records: []wal.Record{{Stream: 2, Kind: wal.KindState, Term: 1}}, Sync: true,
			Reserve: true, Done: func(err error) { done <- err }}))
		if err := <-done; err != nil {
			t.Errorf("%v, seed %d: %v", o.Space, seed, err)
		}
		must(t, l.Close())
	}
}

// TestSpaceIsTold checks that the first frame of a segment records whether its space was zero-filled or only allocated.
func TestSpaceIsTold(t *testing.T) {
	for space, want := range map[wal.Space]string{wal.SpaceAllocated: "of allocated space",
		wal.SpaceWritten: "of written space"} {
		m := vfs.NewMem(1)
		o := auto(m, "/wal")
		o.Space = space
		l := mustOpen(t, o)
		must(t, do(l, entry(1, 1, 1, 100)))
		must(t, l.Close())
		if out, err := dump(t, m); err != nil || !strings.Contains(out, want) {
			t.Errorf("%v: %v\n%s", space, err, out)
		}
	}
	var s wal.Space
	if err := s.UnmarshalText([]byte("allocated")); err != nil || s != wal.SpaceAllocated {
		t.Errorf("%v, %v", s, err)
	}
	if err := s.UnmarshalText([]byte("new")); err == nil {
		t.Error("an unknown space was accepted")
	}
}
