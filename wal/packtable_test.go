package wal_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/iosched"
	"dyno/wal"
	"dyno/wal/vfs"
)

func (m *sorter) mend(want bool) {
	m.t.Helper()
	if mended, err := m.l.View(iosched.Scrub, 0).MendTable(1); mended != want || err != nil {
		m.t.Fatalf("MendTable returned %v, %v; want %v", mended, err, want)
	}
}

func (m *sorter) truncate(size int64) {
	f, err := m.mem.Open(firstPacked)
	must(m.t, err)
	must(m.t, errors.Join(f.Truncate(size), f.Close()))
}

// Damage to one copy of a sorted table loses nothing, and MendTable repairs it.
func TestSortedTableHasTwoCopies(t *testing.T) {
	synctest.Test(t, testTwoCopies)
}

func testTwoCopies(t *testing.T) {
	m := smallSorter(t)
	must(t, m.sort())
	m.mend(false)
	size, err := m.mem.Stat(firstPacked)
	must(t, err)
	// The positions are in the magic, the checksum, the count, a block, two rows, the padding and the trailer.
	for _, pos := range []int64{0, 9, 12, 15, 30, 100, 400, 3000, 4093} {
		for _, table := range []int64{0, size - 4096} {
			flip(m.mem, firstPacked, table+pos, 1)
			must(t, m.check())
			m.mend(true)
			m.mend(false)
		}
	}
	flip(m.mem, firstPacked, 100, 1)
	flip(m.mem, firstPacked, size-4096+400, 1) // the other copy of another block
	must(t, m.check())
	m.mend(true)
	m.truncate(size - 4096)
	must(t, m.check())
	m.mend(true)
	m.mend(false)
	m.setPlan(func(c vfs.Call) (f vfs.Fault) {
		if c.Op == vfs.OpRead && c.Name == firstPacked && c.Off < 4096 {
			f.Err = syscall.EIO
		}
		return f
	})
	must(t, m.check())
}

// If both copies of some rows are damaged, only their owner loses entries. The other owners can still repair theirs.
func TestSortedTableLosesOneBlock(t *testing.T) {
	m := smallSorter(t)
	must(t, m.sort())
	size, err := m.mem.Stat(firstPacked)
	must(t, err)
	flip(m.mem, firstPacked, 100, 1)
	flip(m.mem, firstPacked, size-4096+100, 1)
	lost := m.live[0]
	m.drop(1)
	if err := m.read(1, lost); !errors.Is(err, wal.ErrCorrupt) {
		t.Errorf("got %v, want ErrCorrupt", err)
	}
	must(t, m.check())
	m.damage(m.live[0])
	must(t, errors.Join(m.restore(m.live[0]), m.check()))
}

// The repair of entries whose rows are lost keeps the entries of the other streams, even if it fails at any call.
func TestRestoreOfLostRowsKeepsOtherStreams(t *testing.T) {
	for _, powerCut := range []bool{false, true} {
		for at, reached := int64(1), true; reached && !t.Failed(); at++ {
			synctest.Test(t, func(t *testing.T) {
				m := smallSorter(t)
				must(t, m.sort())
				size, err := m.mem.Stat(firstPacked)
				must(t, err)
				flip(m.mem, firstPacked, 100, 1)
				flip(m.mem, firstPacked, size-4096+100, 1)
				lost := m.live[0]
				m.drop(1)
				synctest.Wait()
				var calls atomic.Int64
				m.setPlan(func(vfs.Call) (f vfs.Fault) {
					if hit := calls.Add(1) == at; hit && powerCut {
						m.mem.Freeze()
					} else if hit {
						f.Err = syscall.ENOSPC
					}
					return f
				})
				err = m.restore(lost)
				if reached = calls.Load() >= at; !reached {
					must(t, err)
				}
				if m.plan.Store(nil); !powerCut {
					err = m.restore(lost)
					must(t, errors.Join(err, m.check()))
				}
				if err == nil {
					m.live = slices.Insert(m.live, 0, lost)
				}
				m.reopen(m.mem.Crash(uint64(at)))
				if err := m.check(); err != nil {
					t.Errorf("call %d, power cut %t: %v\n%s", at, powerCut, err, m.mem.Tree())
				}
			})
		}
	}
}

// An erasure reaches the end of a sorted file that has lost its second table.
func TestEraseTruncatedSortedFile(t *testing.T) {
	m := smallSorter(t)
	must(t, m.sort())
	size, err := m.mem.Stat(firstPacked)
	must(t, err)
	m.truncate(size - 4096)
	m.drop(3)
	must(t, errors.Join(m.trim(m.l.EraseShared), m.check()))
	f, err := m.mem.Open(firstPacked)
	must(t, err)
	defer f.Close()
	lastPage := make([]byte, 4096)
	if _, err := f.ReadAt(lastPage, size-2*4096); err != nil || len(bytes.Trim(lastPage, "\x00")) > 0 {
		t.Error("the last entry of the deleted stream remains:", err)
	}
}

// A call that stops a sort does not wait for the sort's next turn on a busy disk.
func TestSortStopsAtOnceOnBusyDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := smallSorter(t)
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		wg.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				m.disk.Begin(iosched.Commit, sorterDiskBytes/100, 1).End()
			}
		})
		time.Sleep(2 * time.Second)
		wg.Go(func() {
			if err := m.sort(); !errors.Is(err, context.Canceled) {
				t.Errorf("the sort returned %v", err)
			}
		})
		time.Sleep(400 * time.Millisecond)
		start := time.Now()
		must(t, m.restore(m.live[0]))
		if took := time.Since(start); took > 50*time.Millisecond {
			t.Errorf("the repair took %v", took)
		}
	})
}

// A truncated sorted file reports damage, and RestoreShared brings all entries back.
func TestSortedFileTruncated(t *testing.T) {
	for _, size := range []int64{0, 2, 200, 4096, 20_000} {
		m := smallSorter(t)
		must(t, m.sort())
		m.truncate(size)
		if err := m.read(0, m.live...); !errors.Is(err, wal.ErrCorrupt) {
			t.Errorf("%d bytes: got %v, want ErrCorrupt", size, err)
		}
		for _, e := range m.live {
			must(t, m.restore(e))
		}
		must(t, errors.Join(m.check(), m.trim(m.l.EraseShared), m.check()))
	}
}

func TestFormatRisesWithSorting(t *testing.T) {
	m := smallSorter(t)
	for _, step := range []struct {
		do   func() error
		want string
	}{
		{func() error { return m.trim(m.l.Pack) }, "format 2:"},
		{func() error { _, _ = m.l.View(iosched.Sort, 0).Sort(t.Context(), 2, nil, 0); return nil }, "format 2:"},
		{m.sort, "format 3:"},
	} {
		var out strings.Builder
		must(t, errors.Join(step.do(), wal.Dump(&out, m.mem.Crash(1), "/wal", wal.DumpOptions{})))
		if !strings.Contains(out.String(), step.want) {
			t.Errorf("want %q in:\n%s", step.want, out.String())
		}
	}
}

// The plain table is written and read as the releases before sorting do it.
func TestPlainTableFormat(t *testing.T) {
	m := smallSorter(t)
	m.live = m.live[:2]
	must(t, errors.Join(m.trim(m.l.Pack), m.check()))
	m.mend(false)
	f, err := m.mem.Open(firstPacked)
	must(t, err)
	defer f.Close()
	got := make([]byte, 4096+2001)
	_, err = f.ReadAt(got, 0)
	must(t, err)
	want := slices.Concat([]byte("dyno-pak"), got[8:12], []byte{2, 0, 0, 0, 128, 0, 0, 0, 232, 3, 0, 0, 152, 4, 0, 0,
		233, 3, 0, 0}, make([]byte, 4096-32), m.live[0].data, m.live[1].data)
	if !bytes.Equal(got, want) {
		t.Errorf("the file begins with %v", got[:40])
	}
}
