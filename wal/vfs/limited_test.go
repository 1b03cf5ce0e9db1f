package vfs_test

import (
	"errors"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"dyno/internal/iosched"
	"dyno/internal/simdisk"
	"dyno/wal/vfs"
)

func TestLimited(t *testing.T) {
	const ms, mib, page = time.Millisecond, 1 << 20, vfs.DirectAlign
	synctest.Test(t, func(t *testing.T) {
		limits := simdisk.Limits{BytesPerSecond: 100 * mib, OpsPerSecond: 1000, OpTime: 5 * ms, CacheBytes: mib}
		disk := simdisk.New(limits)
		f, err := vfs.Limited(vfs.NewMem(1), disk).Create("file")
		if err != nil {
			t.Fatal(err)
		}
		p := vfs.Aligned(mib)
		check := func(_ int, err error) {
			if err != nil {
				t.Error(err)
			}
		}
		takes := func(what string, want time.Duration, ops int64, do func()) {
			t.Helper()
			before, start := disk.Counters(), time.Now()
			do()
			c := disk.Counters()
			if took, n := time.Since(start), c.Reads+c.Writes-before.Reads-before.Writes; took != want || n != ops {
				t.Errorf("%s took %v and %d operations, want %v and %d", what, took, n, want, ops)
			}
		}
		takes("a large write", 15*ms, 4, func() { check(f.WriteDirect(p, 0)) })
		takes("a sync of new space", 12*ms, 2, func() { check(0, f.Datasync()) })
		takes("a sync of old space", 6*ms, 1, func() { check(f.WriteAt(p[:10], 0)); check(0, f.Datasync()) })
		takes("a read and a write", 25*ms, 8, func() {
			var wg sync.WaitGroup
			wg.Go(func() { check(f.WriteDirect(vfs.Aligned(mib), mib)) })
			check(f.ReadDirect(p, 0))
			wg.Wait()
		})
		takes("a batch of small reads", 7*ms, 2, func() {
			reads := []vfs.DirectRead{{P: p[:page]}, {P: p[page : 2*page], Off: mib}}
			check(0, errors.Join(vfs.ReadBatch(f, reads), reads[0].Err, reads[1].Err))
		})
		takes("a load", 0, 4, func() { vfs.Load(f, mib, 2*mib) })
		takes("a read during the load", 15*ms, 0, func() { check(f.ReadAt(p, mib)) })
		takes("a cached read", 0, 0, func() { check(f.ReadAt(p, mib)) })
		if !vfs.Uncached(f, 0) || vfs.Uncached(f, mib) {
			t.Error("the cache has not replaced its oldest page")
		}
		limits.OpsPerSecond = 100
		disk.SetLimits(limits)
		takes("a read under a lower limit", 15*ms, 1, func() { check(f.ReadAt(p[:1], 0)) })
	})
}

// Files that are written back together share one commit of the journal, and pay the scheduler about what they cost.
func TestWriteBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := simdisk.New(simdisk.Limits{BytesPerSecond: 20e6, OpTime: time.Millisecond, CacheBytes: 1 << 20})
		turns := iosched.New(iosched.Limits{})
		fsys := vfs.Scheduled(vfs.Limited(vfs.NewMem(1), disk), turns, iosched.Checkpoint)
		files := make([]vfs.File, 8)
		for i := range files {
			var err error
			if files[i], err = fsys.Create(strconv.Itoa(i)); err == nil {
				_, err = files[i].WriteAt([]byte("index"), 0)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		vfs.WriteBack(files)
		for _, f := range slices.Backward(files) {
			if err := f.Datasync(); err != nil {
				t.Fatal(err)
			}
		}
		did, paid := disk.Counters(), turns.Stats().Classes[iosched.Checkpoint].Bytes
		if did.Writes != 8+2 || paid < did.WrittenBytes || paid > did.WrittenBytes*4/3 {
			t.Errorf("%d writes of %d bytes, and %d bytes are paid for; want one write for each file and two for the "+
				"journal", did.Writes, did.WrittenBytes, paid)
		}
	})
}

// Small buffered writes pay for their pages, and leave at most a piece to the sync.
func TestScatteredWritesArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, writes = 20e6, 1000
		disk := simdisk.New(simdisk.Limits{BytesPerSecond: limit, CacheBytes: 64 << 20})
		turns := iosched.New(iosched.Limits{BytesPerSecond: limit})
		f, err := vfs.Scheduled(vfs.Limited(vfs.NewMem(1), disk), turns, iosched.Sort).Create("file")
		for i := int64(0); i < writes && err == nil; i++ {
			_, err = f.WriteAt([]byte("ab"), i*vfs.DirectAlign+100)
		}
		start := time.Now()
		if err != nil || f.Datasync() != nil {
			t.Fatal("cannot write the file:", err)
		}
		took, paid := time.Since(start), turns.Stats().Classes[iosched.Sort].Bytes
		if took > 10*time.Millisecond || paid < writes*vfs.DirectAlign {
			t.Errorf("the sync took %v, and %d bytes are paid for", took, paid)
		}
	})
}

// Beside commits, Load leaves only a short queue on the disk, even if the scheduler admits twice the disk's limit.
func TestLoadLeavesAShortQueue(t *testing.T) {
	for _, size := range []int64{1 << 20, 5<<20 + 1, 8 << 20} {
		synctest.Test(t, func(t *testing.T) {
			const limit = 20e6
			disk := simdisk.New(simdisk.Limits{BytesPerSecond: limit, CacheBytes: 64 << 20})
			f, err := vfs.Limited(vfs.NewMem(1), disk).Create("file")
			if err != nil || f.Truncate(size) != nil {
				t.Fatal("cannot create the file:", err)
			}
			turns := iosched.New(iosched.Limits{BytesPerSecond: 2 * limit})
			defer turns.Close()
			turns.Start()
			turns.Begin(iosched.Commit, 1, 1).End()
			for off := int64(0); off < size; off += 256 << 10 { // the bound holds across calls and views
				vfs.Load(vfs.ScheduledFile(f, turns, iosched.Consumer), off, min(256<<10, size-off))
			}
			start := time.Now()
			if err := vfs.Limited(vfs.NewMem(1), disk).SyncDir("."); err != nil {
				t.Fatal(err)
			}
			if queue := time.Since(start); queue > 20*time.Millisecond || vfs.Uncached(f, size-1) {
				t.Errorf("after a load of %d bytes, the disk has a queue of %v, and the end is uncached: %t",
					size, queue, vfs.Uncached(f, size-1))
			}
		})
	}
}

// Load brings a whole range of a real file into the page cache, although the kernel shortens each piece of advice.
func TestLoadIsComplete(t *testing.T) {
	const size = 16 << 20
	f, err := vfs.OS().Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, size), 0); errors.Join(err, f.Datasync()) != nil {
		t.Fatal("cannot write the file:", err)
	}
	if vfs.Advise(f, vfs.DontNeed, 0, 0); !vfs.Uncached(f, size-1) {
		t.Skip("the file system keeps its files in memory")
	}
	if !vfs.Load(f, 0, size) {
		t.Error("Load reports that nothing was missing")
	}
	if errors.Is(unix.Cachestat(math.MaxInt32, &unix.CachestatRange{}, &unix.Cachestat_t{}, 0), unix.EBADF) {
		for off := int64(0); off < size; off += size / 16 { // only cachestat(2) counts the pages that are being read
			if vfs.Uncached(f, off) {
				t.Fatalf("byte %d is not being loaded", off)
			}
		}
	}
}
