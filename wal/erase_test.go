package wal_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/iosched"
	"dyno/wal"
	"dyno/wal/vfs"
)

// eraseFreeFiles erases the pool's files. It needs the simulated clock.
func (m *sorter) eraseFreeFiles() {
	m.l.EraseSpares(true)
	must(m.t, m.l.FreeReusable(0))
	<-time.After(time.Second)
	if done, err := m.l.SparesErased(); !done || err != nil {
		m.t.Fatalf("the spares are not erased: %v", err)
	}
	m.l.EraseSpares(false)
}

// checkErased looks for the entries of a stream in all files. It needs the simulated clock.
func (m *sorter) checkErased(stream uint64) error {
	synctest.Wait() // the pool renames its files
	names, err := m.mem.List("/wal")
	must(m.t, err)
	for _, name := range names {
		f, err := m.mem.Open("/wal/" + name)
		must(m.t, err)
		size, _ := f.Size()
		content := make([]byte, size)
		_, _ = f.ReadAt(content, 0)
		if f.Close(); bytes.Contains(content, fmt.Appendf(nil, "stream %d ", stream)) {
			return fmt.Errorf("%s holds an entry of the deleted stream %d", name, stream)
		}
	}
	return nil
}

// Erasing leaves no deleted byte in a sorted file, or in its original, which waits for reuse.
func TestEraseSorted(t *testing.T) {
	for _, punches := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			m := smallSorter(t)
			m.setPlan(func(c vfs.Call) (f vfs.Fault) {
				if c.Op == vfs.OpPunch && !punches {
					f.Err = syscall.EOPNOTSUPP
				}
				return f
			})
			must(t, m.sort())
			for _, owner := range []uint64{2, 3, 1} {
				m.drop(owner)
				must(t, m.trim(m.l.EraseShared))
				m.eraseFreeFiles()
				must(t, errors.Join(m.checkErased(owner), m.check()))
				m.mend(false)
			}
		})
	}
}

// EraseShared reads a segment without deleted entries in a few reads, and leaves its file whole.
func TestEraseLeavesCleanSegment(t *testing.T) {
	s := &sharer{}
	disk := vfs.NewFaulty(vfs.NewMem(1), nil)
	s.l = mustOpen(t, small(disk, "/wal"))
	for range 16 { // each frame leaves a gap
		must(t, do(s.l, entry(1, s.last+1, 1, 3750), wal.Record{Stream: 1, Kind: wal.KindState, Term: 1}))
		s.last++
	}
	_, err := s.l.Seal()
	must(t, errors.Join(err, s.shareSealed(), s.l.Close()))
	var reads atomic.Int64
	s.l = mustOpen(t, small(vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
		if c.Name == firstShared && c.Op == vfs.OpRead {
			reads.Add(1)
		} else if c.Name == firstShared && (c.Op == vfs.OpWrite || c.Op == vfs.OpPunch) {
			t.Errorf("EraseShared makes the call %+v", c)
		}
		return vfs.Fault{}
	}), "/wal"))
	if must(t, s.trim(s.l.EraseShared, 1, 1)); reads.Load() > 2 {
		t.Errorf("%d reads", reads.Load())
	}
}

// EraseShared finds the smallest entry that it promises to erase, and reads none of the smaller gaps.
func TestEraseReadsOnlyLargeGaps(t *testing.T) {
	s, disk := &sharer{}, vfs.NewMem(1)
	var read atomic.Int64
	s.l = mustOpen(t, small(vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
		if c.Name == firstShared && c.Op == vfs.OpRead {
			read.Add(c.Len)
		}
		return vfs.Fault{}
	}), "/wal"))
	const smallest = 56
	must(t, do(s.l, entry(1, 1, 1, 3000), entry(1, 2, 1, smallest), entry(1, 3, 1, 3000)))
	for s.last = 3; s.last < 13; s.last += 2 { // the header of each frame leaves a gap, and so does each hard state
		must(t, do(s.l, entry(1, s.last+1, 1, 3001), wal.Record{Stream: 1, Kind: wal.KindState, Term: 1},
			entry(1, s.last+2, 1, 3001)))
	}
	_, err := s.l.Seal()
	must(t, errors.Join(err, s.shareSealed()))
	deleted := s.kept[1].Extent
	s.kept = slices.Delete(s.kept, 1, 2)
	read.Store(0)
	if must(t, s.trim(s.l.EraseShared, 1, 1)); read.Load() > 2*4096 {
		t.Errorf("%d bytes were read, want the page of the deleted entry and the last page", read.Load())
	}
	left, err := s.l.ReadShared(1, []wal.Extent{deleted})
	if must(t, err); !bytes.Equal(left[0].Data, make([]byte, smallest)) {
		t.Errorf("the deleted entry still holds %q", left[0].Data)
	}
}

// EraseShared does not read the pages that it has punched.
func TestEraseSkipsHoles(t *testing.T) { synctest.Test(t, eraseSkipsHoles) }

func eraseSkipsHoles(t *testing.T) {
	m := smallSorter(t)
	var read atomic.Int64
	m.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpRead {
			read.Add(c.Len)
		}
		return vfs.Fault{}
	})
	m.live = m.live[:1]
	if must(t, m.trim(m.l.EraseShared)); read.Load() > 2*4096 {
		t.Errorf("%d bytes were read", read.Load())
	}
	must(t, errors.Join(m.checkErased(2), m.check()))
}

// overload lets commits take the whole disk until the test ends.
func (m *sorter) overload() {
	m.disk.Start()
	go func() {
		for ctx := m.t.Context(); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			m.disk.Begin(iosched.Commit, sorterDiskBytes/100, 1).End()
		}
	}()
	m.t.Cleanup(func() { m.disk.Close(); time.Sleep(10 * time.Millisecond) })
	time.Sleep(200 * time.Millisecond)
}

func largeSorter(t *testing.T) *sorter {
	return newSorter(t, 1<<20, func(i int) (uint64, int) { return uint64(i%3 + 1), 20_000 })
}

// An erasure does not wait for a sort that gets almost no disk time.
func TestEraseBesideStarvedSort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, sorted := largeSorter(t), make(chan error, 1)
		m.overload()
		live := m.owned()
		go func() { sorted <- m.sortAs(iosched.Sort, live) }()
		time.Sleep(8 * time.Second) // a part of the copy is written
		if !strings.Contains(m.mem.Tree(), ".packed.tmp") {
			t.Fatalf("no sort is in progress:\n%s", m.mem.Tree())
		}
		m.drop(1)
		began := time.Now()
		must(t, errors.Join(m.trim(m.l.EraseShared), m.checkErased(1)))
		if err := <-sorted; time.Since(began) > 2*time.Second || !errors.Is(err, context.Canceled) {
			t.Errorf("the erasure took %v, and the sort returned %v", time.Since(began), err)
		}
	})
}

// The zeros for a spare file wait for the scheduler in pieces. Meanwhile the log continues in other files.
func TestSparesAreErasedInPieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := largeSorter(t)
		m.l.EraseSpares(true)
		must(t, do(m.l, entries(7, 1, 21, 1, 20_000)...))
		sealed, err := m.l.Seal()
		must(t, errors.Join(err, do(m.l, wal.Record{Stream: 7, Kind: wal.KindRemove})))
		m.overload()
		m.setPlan(func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpWrite && c.Len > 64<<10 {
				t.Errorf("a write has %d bytes", c.Len)
			}
			return vfs.Fault{}
		})
		_, err = m.l.ReleaseThrough(sealed)
		must(t, err)
		began := time.Now()
		for range 4 {
			time.Sleep(10 * time.Millisecond)
			_, err = m.l.Seal()
			must(t, err)
		}
		if done, _ := m.l.SparesErased(); done || time.Since(began) > 100*time.Millisecond {
			t.Errorf("four new segments took %v; the spares are erased: %v", time.Since(began), done)
		}
		m.eraseFreeFiles()
		if must(t, m.checkErased(7)); m.disk.Stats().Classes[iosched.Reclaim].Bytes < 400_000 {
			t.Errorf("the scheduler has counted %+v", m.disk.Stats().Classes[iosched.Reclaim])
		}
	})
}

// On a full disk, a released file is the only file for the next segment, and is erased before it is used.
func TestSparesAreErasedOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := smallSorter(t)
		m.eraseFreeFiles()
		m.mem.SetRoom(0)
		m.l.EraseSpares(true)
		for stream := uint64(10); stream < 15; stream++ {
			must(t, do(m.l, entries(stream, 1, 5, 1, 10_000)...))
			must(t, do(m.l, wal.Record{Stream: stream, Kind: wal.KindRemove}))
			sealed, err := m.l.Seal()
			must(t, err)
			_, err = m.l.ReleaseThrough(sealed)
			must(t, err)
			synctest.Wait() // the disk is full until the pool has taken the released file
		}
		m.eraseFreeFiles()
		must(t, m.checkErased(13))
	})
}
