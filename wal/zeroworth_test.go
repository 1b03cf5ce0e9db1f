package wal_test

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"dyno/wal"
	"dyno/wal/vfs"
)

// speeds are a disk's write rates for one request size, in MB/s: to previously written space, to unwritten space, and
// for zeros.
type speeds struct{ written, allocated, zeros float64 }

// timed is a disk that serves one request at a time, at the configured speeds.
type timed struct {
	vfs.FS
	speeds
	turn  chan struct{}
	files map[string]*int64 // length of the written prefix, by file name
}

func newTimed(s speeds) *timed {
	return &timed{FS: vfs.NewMem(1), speeds: s, turn: make(chan struct{}, 1), files: map[string]*int64{}}
}

func (d *timed) takes(n int64, speed float64) {
	d.turn <- struct{}{}
	time.Sleep(time.Duration(float64(n) / speed * 1e3))
	<-d.turn
}

func (d *timed) open(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	d.turn <- struct{}{}
	defer func() { <-d.turn }()
	if d.files[name] == nil {
		d.files[name] = new(int64)
	}
	return &timedFile{f, d, d.files[name]}, nil
}

func (d *timed) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	return d.open(name, f, err)
}

func (d *timed) Open(name string) (vfs.File, error) {
	f, err := d.FS.Open(name)
	return d.open(name, f, err)
}

func (d *timed) Rename(from, to string) error {
	d.turn <- struct{}{}
	d.files[to] = d.files[from]
	<-d.turn
	return d.FS.Rename(from, to)
}

type timedFile struct {
	vfs.File
	disk    *timed
	written *int64
}

// WriteAside simulates zero-filling, its only use.
func (f *timedFile) WriteAside(p []byte, off int64) (int, error) {
	f.disk.takes(int64(len(p)), f.disk.zeros)
	*f.written = max(*f.written, off+int64(len(p)))
	return f.File.WriteAside(p, off)
}

func (f *timedFile) WriteDirect(p []byte, off int64) (int, error) {
	end := off + int64(len(p))
	speed := f.disk.written
	if end > *f.written {
		speed, *f.written = f.disk.allocated, end
	}
	f.disk.takes(int64(len(p)), speed)
	return f.File.WriteDirect(p, off)
}

// TestLongZeroPolicy checks that under a disk-bound load, the log uses the zero-filling mode that is faster for its
// frame size.
func TestLongZeroPolicy(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("uses many seconds of CPU time; make test-slow runs it")
	}
	const segment, segments, payload = 4 << 20, 60, 8 << 10
	for name, c := range map[string]struct {
		speeds
		frame int
		best  wal.Space
	}{
		"large frames where zeros cost as much":    {speeds{301, 249, 308}, 1 << 20, wal.SpaceAllocated},
		"middling frames where zeros cost as much": {speeds{311, 211, 302}, 256 << 10, wal.SpaceAllocated},
		"small frames, which zeros hardly hold up": {speeds{35, 18, 376}, 8 << 10, wal.SpaceWritten},
	} {
		t.Run(name, func(t *testing.T) {
			took := func(space wal.Space) (d time.Duration) {
				synctest.Test(t, func(t *testing.T) {
					l := mustOpen(t,
						wal.Options{FS: newTimed(c.speeds), Dir: "/wal", SegmentBytes: segment, Space: space})
					time.Sleep(time.Second)
					began := time.Now()
					n := uint64(c.frame / payload)
					for i := uint64(1); i < segments*segment/payload; i += n {
						must(t, do(l, entries(1, i, i+n, 1, payload)...))
					}
					d = time.Since(began)
					must(t, l.Close())
				})
				return d
			}
			auto, best := took(wal.SpaceAuto), took(c.best)
			if auto > best*5/4 {
				t.Errorf("auto took %v, the better fixed mode took %v", auto, best)
			}
		})
	}
}

// The disk is idle between the frames, but only small frames gain enough from zeros.
func TestNoZerosForLargeFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, next := mustOpen(t, wal.Options{FS: vfs.NewMem(1), Dir: "/wal", SegmentBytes: 1 << 20}), uint64(1)
		zerosDuring := func(frames, size int) int64 {
			before := l.Stats().ZeroBytes
			for range frames {
				must(t, do(l, entries(1, next, next+1, 1, size)...))
				next++
				time.Sleep(30 * time.Millisecond) // on the bubble's clock
			}
			return l.Stats().ZeroBytes - before
		}
		zerosDuring(400, 16<<10)
		if n := zerosDuring(400, 16<<10); n != 0 {
			t.Errorf("%d bytes of zeros were written beside large frames, want none", n)
		}
		before := l.Stats().ZeroBytes
		if time.Sleep(time.Second); l.Stats().ZeroBytes-before < 3<<20 {
			t.Error("the pool's segments were not zero-filled in a pause")
		}
		zerosDuring(400, 16<<10)
		if n := zerosDuring(200, 100); n < 3<<20 {
			t.Errorf("%d bytes of zeros were written after the frames became small, want the pool's three segments", n)
		}
		must(t, l.Close())
	})
}

func TestZerosBetweenBurstsOfALightLoad(t *testing.T) {
	for rate, want := range map[int64]bool{10e6: true, 30e6: false} {
		for _, every := range []int64{1, 5} {
			if got := wal.ZerosBetweenBursts(rate*every, time.Duration(every)*time.Second); got != want {
				t.Errorf("%d bytes/s in a burst every %d s: zeros are %v, want %v", rate, every, got, want)
			}
		}
	}
}
