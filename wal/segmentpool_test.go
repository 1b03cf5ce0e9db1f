package wal_test

import (
	"maps"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dyno/wal"
	"dyno/wal/vfs"
)

// TestNextSegmentBeforeSpare checks that the flusher does not wait for a spare to be zero-filled while another spare is
// ready. Filling a spare takes as long as writing a segment.
func TestNextSegmentBeforeSpare(t *testing.T) {
	const segment = 16 << 20
	answered := false // only on the pool's goroutine
	var (
		filling = make(chan struct{}) // the last spare is being filled
		release = make(chan struct{})
		renamed = make(chan string, 10) // spares that were renamed to segments
		early   = make(chan bool, 1)    // the third segment was named before the spare was filled
	)
	const last = "spare-00000004.tmp"
	fsys := vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
		name := path.Base(c.Name)
		switch {
		case c.Op == vfs.OpRename && strings.HasSuffix(name, ".wal"):
			renamed <- name
		case c.Op == vfs.OpWrite && name == last && c.Off == 0:
			close(filling)
			return vfs.Fault{Wait: release}
		case c.Op == vfs.OpWrite && name == last && !answered:
			answered = true
			early <- len(renamed) == 3
		}
		return vfs.Fault{}
	})
	l := mustOpen(t, wal.Options{FS: fsys, Dir: "/wal", SegmentBytes: segment, SpareSegments: 2})
	must(t, do(l, entry(1, 1, 1, 1))) // takes the first segment; the second is named
	<-filling
	for i := range uint64(4) { // takes the second segment, in too few frames to stop the zero-filling
		must(t, do(l, entry(1, 2+i, 1, segment/4)))
	}
	close(release)
	if !<-early {
		t.Errorf("segments with a name while a spare is filled: %d, want 3: there was a spare for the next one",
			len(renamed))
	}
}

// TestZerosInPieces checks that spares are filled in small pieces, which delay a commit only briefly.
func TestZerosInPieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segment = 4 << 20
		var largest, total int64
		fsys := vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
			if name := path.Base(c.Name); c.Op == vfs.OpWrite && name != "FORMAT.tmp" && name != "NEWEST" {
				largest, total = max(largest, c.Len), total+c.Len // only on the pool's goroutine
			}
			return vfs.Fault{}
		})
		l := mustOpen(t, wal.Options{FS: fsys, Dir: "/wal", SegmentBytes: segment, SpareSegments: 2})
		time.Sleep(time.Second)
		must(t, l.Close())
		if largest > 256<<10 || total != 3*segment {
			t.Errorf("%d bytes of zeros in writes of up to %d bytes, want three segments", total, largest)
		}
	})
}

// TestZerosAreSynced checks that a spare never has more than 8 MiB of unsynced zeros, and is synced when it is
// complete.
func TestZerosAreSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segment, most = 20 << 20, 8 << 20
		dirty, syncs := map[string]int64{}, map[string]int{}
		fsys := vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
			switch name := path.Base(c.Name); { // only on the pool's goroutine
			case name == "FORMAT.tmp" || name == "NEWEST":
			case c.Op == vfs.OpWrite:
				dirty[name] += c.Len
				if dirty[name] > most {
					t.Errorf("%d bytes of %s are not synced", dirty[name], name)
				}
			case c.Op == vfs.OpDatasync:
				dirty[name] = 0
				syncs[name]++
			case c.Op == vfs.OpRename && dirty[name+".tmp"] > 0:
				t.Errorf("%s is named with %d bytes that are not synced", name, dirty[name+".tmp"])
			}
			return vfs.Fault{}
		})
		l := mustOpen(t, wal.Options{FS: fsys, Dir: "/wal", SegmentBytes: segment, SpareSegments: 2})
		time.Sleep(time.Second) // until the spares are ready
		synctest.Wait()
		want := map[string]int{"0000000000000001.wal": 3, "spare-00000001.tmp": 1, "spare-00000002.tmp": 3,
			"spare-00000003.tmp": 3}
		if !maps.Equal(syncs, want) {
			t.Errorf("syncs by file: %v, want %v", syncs, want)
		}
		must(t, l.Close())
	})
}

// TestUnnamedSegmentIsTheEnd checks that ENOSPC while making the next segment's name durable fails the log instead of
// counting as a temporarily full disk, even while a spare is being filled.
func TestUnnamedSegmentIsTheEnd(t *testing.T) {
	const segment, last = 1 << 20, "spare-00000004.tmp"
	filling, release := make(chan struct{}), make(chan struct{})
	var full atomic.Bool
	fsys := vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
		switch {
		case c.Op == vfs.OpCreate && path.Base(c.Name) == last:
			close(filling)
			return vfs.Fault{Wait: release}
		case c.Op == vfs.OpSyncDir && full.Load():
			return vfs.Fault{Err: syscall.ENOSPC}
		}
		return vfs.Fault{}
	})
	l := mustOpen(t, wal.Options{FS: fsys, Dir: "/wal", SegmentBytes: segment, SpareSegments: 2})
	must(t, do(l, entry(1, 1, 1, 1)))
	<-filling
	must(t, do(l, entries(1, 2, 6, 1, segment/4)...)) // takes the second segment
	full.Store(true)
	close(release)
	<-l.Failed()
	if err := l.Err(); !strings.Contains(err.Error(), syscall.ENOSPC.Error()) {
		t.Errorf("the error does not include ENOSPC: %v", err)
	}
}

// TestReserveWaitsForTheFullDisk checks that submissions with Reserve do not get the last segment while it is unknown
// whether the disk has space for a spare. They get it once the disk is known to be full, and Full returns true before
// they have used it up.
func TestReserveWaitsForTheFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		release := make(chan struct{})
		fsys := vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpCreate && full.Load() {
				return vfs.Fault{Wait: release, Err: syscall.ENOSPC}
			}
			return vfs.Fault{}
		})
		l := mustOpen(t, small(fsys, "/wal"))
		synctest.Wait() // until the spares are ready
		full.Store(true)
		ended := make(chan error, 1)
		go func() {
			var err error
			for i := uint64(1); err == nil && !l.Full(); i++ {
				done := make(chan error, 1)
				err = l.Submit(&wal.Append{Records: []wal.Record{entry(1, i, 1, 8<<10)}, Sync: true, Reserve: true,
					Done: func(err error) { done <- err }})
				if err == nil {
					err = <-done
				}
			}
			ended <- err
		}()
		synctest.Wait() // until the flusher waits for a segment
		if l.Full() {
			t.Error("Full is true before the allocation has failed")
		}
		close(release)
		if err := <-ended; err != nil {
			t.Errorf("submission with Reserve failed: %v", err)
		}
		if !l.Full() || l.Err() != nil {
			t.Errorf("full %v, %v", l.Full(), l.Err())
		}
		must(t, l.Close())
	})
}

// A slow pool must not let the flusher fill the segment before the last one while Full is false. The room of that
// segment is needed to move the oldest entries on a full disk.
func TestFullDiskIsKnownEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		release := make(chan struct{})
		o := small(vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpCreate && full.Load() {
				return vfs.Fault{Wait: release, Err: syscall.ENOSPC}
			}
			return vfs.Fault{}
		}), "/wal")
		l := mustOpen(t, o)
		synctest.Wait() // until the spares are ready
		full.Store(true)
		ended := make(chan error, 1)
		go func() {
			var err error
			for i := uint64(1); err == nil && !l.Full(); i++ {
				err = do(l, entry(1, i, 1, 3000))
			}
			ended <- err
		}()
		synctest.Wait() // until the flusher waits for a segment
		close(release)
		must(t, <-ended)
		if room := l.Room(); room < o.SegmentBytes*3/2 {
			t.Errorf("the disk is known to be full with %d bytes of room, want one and a half segments", room)
		}
		must(t, l.Close())
	})
}

// TestNoDescriptor checks that if no file can be opened, the log waits, sends a notice, reports the stall, and resumes
// once a descriptor is available.
func TestNoDescriptor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var none atomic.Bool
		var told atomic.Int64
		o := small(vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
			if none.Load() && (c.Op == vfs.OpOpen || c.Op == vfs.OpCreate || c.Op == vfs.OpSyncDir) {
				return vfs.Fault{Err: syscall.EMFILE}
			}
			return vfs.Fault{}
		}), "/wal")
		o.Notice = func(n wal.Notice) {
			if n.Kind == "no_descriptor" {
				told.Add(1)
			}
		}
		l := mustOpen(t, o)
		synctest.Wait() // until the spares are ready
		none.Store(true)
		ended := make(chan error, 1)
		go func() {
			var err error
			for i := uint64(1); i <= 100 && err == nil; i++ {
				err = do(l, entry(1, i, 1, 8<<10))
			}
			ended <- err
		}()
		time.Sleep(5 * time.Second)
		if s := l.Stalled(); s < 4*time.Second || told.Load() != 1 {
			t.Errorf("stalled for %v, %d notices", s, told.Load())
		}
		none.Store(false)
		if err := <-ended; err != nil || l.Stalled() != 0 {
			t.Errorf("%v, stalled for %v", err, l.Stalled())
		}
		must(t, l.Close())
	})
}

// few is a file system with a small limit on open descriptors.
type few struct {
	vfs.FS
	open, most atomic.Int64
}

type fewFile struct {
	vfs.File
	d *few
}

func (f *fewFile) Close() error { f.d.open.Add(-1); return f.File.Close() }

func (d *few) with(open func() (vfs.File, error)) (vfs.File, error) {
	if d.open.Add(1) > d.most.Load() {
		d.open.Add(-1)
		return nil, syscall.EMFILE
	}
	f, err := open()
	if err != nil {
		d.open.Add(-1)
		return nil, err
	}
	return &fewFile{f, d}, nil
}

func (d *few) Create(name string) (vfs.File, error) {
	return d.with(func() (vfs.File, error) { return d.FS.Create(name) })
}

func (d *few) Open(name string) (vfs.File, error) {
	return d.with(func() (vfs.File, error) { return d.FS.Open(name) })
}

// TestFewDescriptors checks that a log that is waiting for a descriptor resumes as soon as one is free.
func TestFewDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &few{FS: vfs.NewMem(1)}
		d.most.Store(100)
		l := mustOpen(t, wal.Options{FS: d, Dir: "/wal", SegmentBytes: 1 << 20})
		must(t, do(l, entry(1, 1, 1, 100)))
		time.Sleep(time.Second)
		d.most.Store(d.open.Load())
		var written atomic.Uint64
		go func() {
			for i := uint64(2); do(l, entry(1, i, 1, 9000)) == nil; i++ {
				written.Store(i)
			}
		}()
		time.Sleep(5 * time.Second)
		before := written.Load()
		d.most.Add(1)
		time.Sleep(5 * time.Second)
		if after := written.Load(); after <= before {
			t.Errorf("%d entries with the original descriptor limit, %d with one more descriptor", before, after)
		}
		d.most.Store(1000)
		must(t, l.Close())
	})
}
