package simdisk_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"dyno/internal/iosched"
	"dyno/internal/simdisk"
	"dyno/wal/vfs"
)

const ms, mib = time.Millisecond, 1 << 20

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// stored returns a file system with a file of the given size, which the page cache does not hold.
func stored(t *testing.T, disk *simdisk.Disk, size int) vfs.FS {
	mem := vfs.NewMem(1)
	f, err := mem.Create("file")
	must(t, err)
	_, err = f.WriteAt(make([]byte, size), 0)
	must(t, err)
	must(t, f.Close())
	return vfs.Limited(mem, disk)
}

func TestWaitingSyncsShareAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys, start := stored(t, simdisk.New(simdisk.Limits{FlushTime: ms}), 0), time.Now()
		var syncs sync.WaitGroup
		for range 6 {
			syncs.Go(func() { _ = fsys.SyncDir(".") })
			synctest.Wait()
		}
		syncs.Wait()
		if took := time.Since(start).Round(ms / 10); took != 2*ms {
			t.Errorf("six syncs took %v, want two flushes", took)
		}
	})
}

func TestReadAhead(t *testing.T) {
	const piece, pieces = 16 << 10, 64
	for _, c := range []struct {
		name   string
		random bool
		stride int64
		reads  int64
	}{
		{"sequential", false, piece, 10}, {"advised", true, piece, pieces},
		{"scattered", false, 16 * piece, pieces + 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := simdisk.New(simdisk.Limits{OpTime: ms, CacheBytes: 64 * mib, ReadAheadBytes: 128 << 10})
			f, err := stored(t, disk, 16*mib).Open("file")
			must(t, err)
			if c.random {
				vfs.Advise(f, vfs.Random, 0, 0)
			}
			for i := range int64(pieces) {
				_, err := f.ReadAt(make([]byte, piece), i*c.stride)
				must(t, err)
			}
			if got := disk.Counters().Reads; got != c.reads {
				t.Errorf("%s: the disk has read %d times, want %d", c.name, got, c.reads)
			}
		})
	}
}

// A write waits for the discard in front of it, so the broker frees space in steps.
func TestFreeingSpace(t *testing.T) {
	punch := func(fsys vfs.FS, name string) error {
		f, err := fsys.Open(name)
		must(t, err)
		defer f.Close()
		return vfs.Punch(f, 0, 8*mib)
	}
	for name, c := range map[string]struct {
		free    func(vfs.FS, string) error
		largest int64
	}{"Remove": {vfs.FS.Remove, 8 * mib}, "RemoveLarge": {vfs.RemoveLarge, mib}, "Punch": {punch, mib}} {
		synctest.Test(t, func(t *testing.T) {
			disk := simdisk.New(simdisk.Limits{DiscardBytesPerSecond: 1000 * mib})
			var freed []int64
			disk.Observe(func(c simdisk.Call) {
				if c.Kind == simdisk.Free {
					freed = append(freed, c.Bytes)
				}
			})
			fsys := stored(t, disk, 8*mib)
			f, err := fsys.Open("file") // the model learns the file's size
			must(t, err)
			must(t, f.Close())
			start := time.Now()
			var freeing sync.WaitGroup
			freeing.Go(func() { must(t, c.free(fsys, "file")) })
			synctest.Wait()
			must(t, fsys.SyncDir("."))
			waited := time.Since(start)
			freeing.Wait()
			if want := time.Duration(c.largest/mib) * ms; waited != want || time.Since(start) != 8*ms ||
				slices.Max(freed) != c.largest {
				t.Errorf("%s has freed %v bytes in %v; a sync has waited %v, want %v", name, freed, time.Since(start),
					waited, want)
			}
		})
	}
}

func TestOpenFileKeepsItsSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := simdisk.New(simdisk.Limits{DiscardBytesPerSecond: 1000 * mib})
		fsys, start := stored(t, disk, 8*mib), time.Now()
		f, err := fsys.Open("file")
		must(t, err)
		must(t, vfs.RemoveLarge(fsys, "file"))
		if size, _ := f.Size(); size != 8*mib || time.Since(start) != 0 || disk.OpenFiles() != 1 {
			t.Errorf("after %v, the file has %d bytes, and %d files are open", time.Since(start), size,
				disk.OpenFiles())
		}
		must(t, f.Close())
		if took := time.Since(start); took != 8*ms {
			t.Errorf("closing the removed file took %v", took)
		}
	})
}

func TestCallsHaveTheClassOfTheirView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, turns := simdisk.New(simdisk.Limits{CacheBytes: mib}), iosched.New(iosched.Limits{})
		defer turns.Close()
		var calls []simdisk.Call
		disk.Observe(func(c simdisk.Call) { calls = append(calls, c) })
		f, err := vfs.Scheduled(stored(t, disk, mib), turns, iosched.Sort).Open("file")
		must(t, err)
		_, err = f.ReadDirect(vfs.Aligned(vfs.DirectAlign), 0)
		must(t, err)
		_, err = vfs.ScheduledFile(f, turns, iosched.Repair).WriteDirect(vfs.Aligned(vfs.DirectAlign), 0)
		must(t, err)
		want := []simdisk.Call{{Kind: simdisk.Lookup, Class: "sort"},
			{Kind: simdisk.Read, Class: "sort", Bytes: vfs.DirectAlign},
			{Kind: simdisk.Write, Class: "repair", Bytes: vfs.DirectAlign}}
		if !slices.Equal(calls, want) {
			t.Errorf("got %+v, want %+v", calls, want)
		}
	})
}
