package wal_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"dyno/internal/iosched"
	"dyno/wal"
	"dyno/wal/vfs"
)

const (
	firstShared = "/wal/0000000000000001.shared"
	firstPacked = "/wal/0000000000000001.packed"
)

// sorter has a log whose segment 1 is shared and released, and holds the interleaved entries of several streams.
type sorter struct {
	t     *testing.T
	mem   *vfs.Mem
	plan  atomic.Pointer[vfs.Plan]
	bytes int64 // the size of a segment
	l     *wal.Log
	disk  *iosched.Scheduler
	live  []ownedEntry // in the order of the segment
	last  uint64       // the last entry of fillerStream
}

type ownedEntry struct {
	wal.Extent
	owner uint64
	data  []byte
}

const fillerStream, sorterDiskBytes = 1 << 20, 20e6

var fillerData = bytes.Repeat([]byte{0xF1}, 33<<10) // one entry fits into a small segment

// newSorter fills most of a segment. The callback returns the stream and the size of each entry.
func newSorter(t *testing.T, segmentBytes int64, next func(i int) (stream uint64, size int)) *sorter {
	m := &sorter{t: t, mem: vfs.NewMem(1), bytes: segmentBytes}
	m.open()
	var records, removals []wal.Record
	last := map[uint64]uint64{}
	for room := int(segmentBytes * 7 / 8); ; {
		stream, size := next(len(records))
		if room -= size + 56; room < 0 {
			break
		}
		if last[stream]++; last[stream] == 1 {
			removals = append(removals, wal.Record{Stream: stream, Kind: wal.KindRemove})
		}
		r := entry(stream, last[stream], 1, size)
		r.Data = r.Data[:size]
		records = append(records, r)
	}
	must(t, do(m.l, records...))
	for _, r := range records {
		at, err := m.l.Places(r.Stream, r.Index, r.Index+1)
		must(t, err)
		m.live = append(m.live, ownedEntry{at[0].Extent, r.Stream, r.Data})
	}
	_, err := m.l.Seal()
	must(t, errors.Join(err, m.l.Share(1), do(m.l, removals...)))
	_, err = m.l.ReleaseThrough(1)
	must(t, err)
	return m
}

// smallSorter has about 50 entries of three streams.
func smallSorter(t *testing.T) *sorter {
	return newSorter(t, 64<<10, func(i int) (uint64, int) { return uint64(i%3 + 1), 1000 + i })
}

func (m *sorter) open() {
	o := small(vfs.NewFaulty(m.mem, func(c vfs.Call) vfs.Fault {
		if plan := m.plan.Load(); plan != nil {
			return (*plan)(c)
		}
		return vfs.Fault{}
	}), "/wal")
	m.disk = iosched.New(iosched.Limits{BytesPerSecond: sorterDiskBytes})
	o.SegmentBytes, o.Space, o.Scheduler = m.bytes, wal.SpaceAllocated, m.disk
	m.l = mustOpen(m.t, o)
}

func (m *sorter) setPlan(plan vfs.Plan) { m.plan.Store(&plan) }

// reopen continues on the given remains of the disk.
func (m *sorter) reopen(disk *vfs.Mem) {
	m.l.Close()
	m.plan.Store(nil)
	m.mem = disk
	m.open()
}

func (m *sorter) extents() (out []wal.Extent) {
	for _, e := range m.live {
		out = append(out, e.Extent)
	}
	return out
}

// owned lists each extent by itself, so that Sort has to merge the lists of an owner.
func (m *sorter) owned() (out []wal.Owned) {
	for _, e := range m.live {
		out = append(out, wal.Owned{Owner: e.owner, Extents: []wal.Extent{e.Extent}})
	}
	return out
}

func (m *sorter) sortAs(class iosched.Class, live []wal.Owned) error {
	_, err := m.l.View(class, 0).Sort(context.Background(), 1, live, 0)
	return err
}

func (m *sorter) sort() error { return m.sortAs(iosched.Sort, m.owned()) }

func (m *sorter) trim(how func(uint64, []wal.Extent) (int64, error)) error {
	_, err := how(1, m.extents())
	return err
}

// drop deletes the entries of a stream.
func (m *sorter) drop(owner uint64) {
	m.live = slices.DeleteFunc(m.live, func(e ownedEntry) bool { return e.owner == owner })
}

// read compares entries with the result of both ways to read them.
func (m *sorter) read(owner uint64, want ...ownedEntry) error {
	var extents []wal.Extent
	for _, e := range want {
		extents = append(extents, e.Extent)
	}
	v := m.l.View(iosched.Consumer, owner)
	pieces, err := v.ReadShared(1, extents)
	if err != nil {
		return err
	}
	var cached [][]byte
	err = v.ReadSharedInto(1, extents, nil, func(n int) []byte { return make([]byte, n) }, func(b []byte) error {
		cached = append(cached, b)
		return nil
	})
	for i := 0; i < len(want) && err == nil; i++ {
		if !bytes.Equal(pieces[i].Data, want[i].data) || !bytes.Equal(cached[i], want[i].data) {
			err = fmt.Errorf("extent %v of stream %d has the wrong content in %s", want[i].Extent, want[i].owner,
				pieces[i].File)
		}
	}
	return err
}

// check reads all live entries: without an owner, with their owner, in part, and with a wrong owner.
func (m *sorter) check() error {
	byOwner := map[uint64][]ownedEntry{}
	for _, e := range m.live {
		byOwner[e.owner] = append(byOwner[e.owner], e)
	}
	err := m.read(0, m.live...)
	for owner, own := range byOwner {
		err = errors.Join(err, m.read(owner, own...), m.read(owner, own[len(own)*2/3:]...))
		if owner <= 3 {
			err = errors.Join(err, m.read(owner+1, own[len(own)/2]))
		}
	}
	return err
}

// overwriteFreeFiles writes enough to use each file of the pool as a segment.
func (m *sorter) overwriteFreeFiles() error {
	info, _ := m.l.Info(fillerStream)
	if info.Last < m.last {
		return fmt.Errorf("the log ends at entry %d, but %d was acknowledged", info.Last, m.last)
	}
	for index := info.Last + 1; index <= info.Last+4; index++ {
		filler := wal.Record{Stream: fillerStream, Kind: wal.KindEntry, Index: index, Term: 1, Data: fillerData}
		if err := do(m.l, filler); err != nil {
			return err
		}
		m.last = index
	}
	return nil
}

// TestSortKeepsExtents applies random series of operations to generated segments.
func TestSortKeepsExtents(t *testing.T) {
	for seed, shape := range []struct {
		segmentBytes    int64
		owners, sizeMax int
	}{
		{64 << 10, 1, 3000}, {64 << 10, 5, 9000}, {64 << 10, 4, 3}, // some entries are empty
		{256 << 10, 3, 80},    // an owner has several blocks
		{128 << 10, 200, 100}, // the list of blocks has several pages
		{3 << 20, 4, 200_000}, // the buffer is smaller than the file
		{4 << 20, 2, 1500_000},
	} {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(uint64(seed), 0))
			m := newSorter(t, shape.segmentBytes, func(int) (uint64, int) {
				return 1 + rng.Uint64N(uint64(shape.owners)), rng.IntN(shape.sizeMax)
			})
			others := []func(uint64, []wal.Extent) (int64, error){m.l.Punch, m.l.EraseShared, m.l.Pack}
			for step := range 6 {
				m.live = slices.DeleteFunc(m.live, func(ownedEntry) bool { return rng.IntN(12) == 0 })
				var err error
				if (step+seed)%2 == 0 {
					err = m.sort()
				} else {
					err = m.trim(others[(step/2+seed)%3])
				}
				if err = errors.Join(err, m.check()); err != nil {
					t.Fatalf("%+v, step %d: %v", shape, step, err)
				}
			}
			m.reopen(m.mem.PowerCut(1))
			must(t, m.check())
			m.live = nil
			must(t, errors.Join(m.sort(), m.trim(m.l.EraseShared), m.l.Discard(1)))
		})
	}
}

// sortTwice sorts a segment, sorts its sorted file again, and reuses its original file.
func (m *sorter) sortTwice() error {
	if err := m.sort(); err != nil {
		return err
	}
	m.drop(2)
	if err := m.sort(); err != nil {
		return err
	}
	return m.overwriteFreeFiles()
}

// failSortEverywhere runs sortTwice once for each of its calls that change a file with the given prefix. The first
// callback injects the fault from that call on, and the second callback checks the result.
func failSortEverywhere(
	t *testing.T, prefix string, inject func(*sorter, vfs.Call) vfs.Fault, check func(*sorter, error) error,
) {
	for at, reached := int64(1), true; reached && !t.Failed(); at++ {
		synctest.Test(t, func(t *testing.T) {
			m := smallSorter(t)
			synctest.Wait()
			var calls atomic.Int64
			m.setPlan(func(c vfs.Call) vfs.Fault {
				reads := c.Op == vfs.OpRead || c.Op == vfs.OpOpen || c.Op == vfs.OpStat || c.Op == vfs.OpFree
				if reads || !strings.HasPrefix(c.Name, prefix) || calls.Add(1) < at {
					return vfs.Fault{}
				}
				return inject(m, c)
			})
			err := m.sortTwice()
			synctest.Wait()
			reached = calls.Load() >= at
			if err := check(m, err); err != nil {
				t.Errorf("call %d: %v\n%s", at, err, m.mem.Tree())
			}
		})
	}
}

func TestSortPowerCut(t *testing.T) {
	seed := uint64(0)
	failSortEverywhere(t, "", func(m *sorter, _ vfs.Call) vfs.Fault {
		m.mem.Freeze()
		return vfs.Fault{}
	}, func(m *sorter, err error) error {
		if err != nil && !errors.Is(err, vfs.ErrPowerCut) {
			return err
		}
		seed++
		m.reopen(m.mem.Crash(seed))
		err = errors.Join(m.read(0, m.live...), m.overwriteFreeFiles())
		m.reopen(m.mem.PowerCut(seed))
		return errors.Join(err, m.read(0, m.live...))
	})
}

// TestSortOnFullDisk fails each call that could need space. The segment must stay readable, and must have one file.
func TestSortOnFullDisk(t *testing.T) {
	failSortEverywhere(t, "/wal/0000000000000001.", func(_ *sorter, c vfs.Call) vfs.Fault {
		if c.Op != vfs.OpRemove {
			return vfs.Fault{Err: syscall.ENOSPC}
		}
		return vfs.Fault{}
	}, func(m *sorter, err error) error {
		if err != nil && !errors.Is(err, syscall.ENOSPC) {
			return err
		}
		tree := m.mem.Tree()
		if strings.Contains(tree, ".packed.tmp") || strings.Contains(tree, ".packed") != m.l.Shared()[0].Packed {
			return fmt.Errorf("the segment is listed as %+v", m.l.Shared()[0])
		}
		m.plan.Store(nil)
		err = errors.Join(m.check(), m.sort())
		m.reopen(m.mem.PowerCut(1))
		return errors.Join(err, m.check())
	})
}

func TestSortReusesOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := smallSorter(t)
		before := m.l.Stats().SegmentsReused
		must(t, errors.Join(m.sort(), m.overwriteFreeFiles(), m.check()))
		if reused := m.l.Stats().SegmentsReused - before; reused != 1 {
			t.Errorf("%d files were reused:\n%s", reused, m.mem.Tree())
		}
	})
}

// pauseAt starts an operation, and blocks its first disk call of the given kind on the given file. The result resumes
// the operation and returns its error.
func (m *sorter) pauseAt(op vfs.Op, name string, run func() error) (resume func() error) {
	reached, gate, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	var paused atomic.Bool
	m.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == op && c.Name == name && !paused.Swap(true) {
			close(reached)
			return vfs.Fault{Wait: gate}
		}
		return vfs.Fault{}
	})
	go func() { result <- run() }()
	select {
	case <-reached:
	case err := <-result:
		m.t.Fatalf("the operation has made no call %d on %s: %v", op, name, err)
	}
	return func() error {
		close(gate)
		return <-result
	}
}

// besideSort starts a change while a sort has copied the segment, but has not replaced the segment's file yet.
func (m *sorter) besideSort(change func() error) error {
	resume, changed := m.pauseAt(vfs.OpDatasync, firstPacked+".tmp", m.sort), make(chan error, 1)
	go func() { changed <- change() }()
	synctest.Wait()
	if err := resume(); !errors.Is(err, context.Canceled) {
		return errors.Join(<-changed, fmt.Errorf("the sort returned %v", err))
	}
	return <-changed
}

func (m *sorter) damage(e ownedEntry) {
	pieces, err := m.l.ReadShared(1, []wal.Extent{e.Extent})
	must(m.t, err)
	flip(m.mem, pieces[0].File, pieces[0].Pos+e.Bytes/2, 1)
}

func (m *sorter) restore(e ownedEntry) error {
	return m.l.RestoreShared(1, []wal.Piece{{Data: e.data, Pos: e.Pos}})
}

// sortRaces are scenarios in which a sort meets another call. Each name begins with the mutant that must make the
// scenario fail, if there is one.
var sortRaces = map[string]func(*sorter) error{
	"keep-packing: discard": func(m *sorter) error {
		err := m.besideSort(func() error { return m.l.Discard(1) })
		if tree := m.mem.Tree(); len(m.l.Shared()) > 0 || strings.Contains(tree, ".packed") {
			err = errors.Join(err, fmt.Errorf("the discarded segment is back:\n%s", tree))
		}
		return err
	},
	"keep-packing: punch": func(m *sorter) error {
		return errors.Join(m.besideSort(func() error { m.drop(2); return m.trim(m.l.Punch) }), m.check())
	},
	"keep-packing: erase": func(m *sorter) error {
		err := m.besideSort(func() error { m.drop(2); return m.trim(m.l.EraseShared) })
		return errors.Join(err, m.checkErased(2), m.check())
	},
	"keep-packing: restore": func(m *sorter) error {
		m.damage(m.live[7])
		return errors.Join(m.besideSort(func() error { return m.restore(m.live[7]) }), m.check())
	},
	"reuse-open: read": func(m *sorter) error {
		resume := m.pauseAt(vfs.OpRead, firstShared, func() error { return m.read(0, m.live...) })
		return errors.Join(m.sort(), m.overwriteFreeFiles(), resume())
	},
	"pack": func(m *sorter) error {
		return errors.Join(m.besideSort(func() error { m.drop(2); return m.trim(m.l.Pack) }), m.check())
	},
	"idle work yields to a copy that frees space": func(m *sorter) error {
		resume := m.pauseAt(vfs.OpDatasync, firstPacked+".tmp", func() error { return m.trim(m.l.Pack) })
		sorted := make(chan error, 1)
		go func() { sorted <- m.sort() }()
		synctest.Wait()
		err := resume()
		if sortErr := <-sorted; !errors.Is(sortErr, context.Canceled) {
			err = errors.Join(err, fmt.Errorf("the sort returned %v", sortErr))
		}
		return errors.Join(err, m.sort(), m.check())
	},
	"someone deletes the original": func(m *sorter) error {
		resume := m.pauseAt(vfs.OpDatasync, firstPacked+".tmp", m.sort)
		return errors.Join(m.mem.Remove(firstShared), resume(), m.check())
	},
}

func runSortRace(t *testing.T, scenario func(*sorter) error) (err error) {
	synctest.Test(t, func(t *testing.T) { err = scenario(smallSorter(t)) })
	return err
}

func TestSortRaces(t *testing.T) {
	for name, scenario := range sortRaces {
		t.Run(name, func(t *testing.T) { must(t, runSortRace(t, scenario)) })
	}
}

// A damaged entry stays damaged and harms no other entry. Its repair is durable.
func TestSortWithDamagedEntry(t *testing.T) {
	for when, sort := range map[string]func(*sorter, ownedEntry) error{
		"before": func(m *sorter, e ownedEntry) error { m.damage(e); return m.sort() },
		"during": func(m *sorter, e ownedEntry) error {
			resume := m.pauseAt(vfs.OpRead, firstShared, m.sort)
			m.damage(e)
			return resume()
		},
		"after": func(m *sorter, e ownedEntry) error { defer m.damage(e); return m.sort() },
		"between two sorts": func(m *sorter, e ownedEntry) error {
			err := errors.Join(m.sort(), m.overwriteFreeFiles())
			m.damage(e)
			synctest.Wait()
			return errors.Join(err, m.sort())
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := smallSorter(t)
			bad := m.live[7]
			must(t, sort(m, bad))
			for _, e := range m.live {
				if err := m.read(e.owner, e); (err != nil) != (e.Extent == bad.Extent) {
					t.Errorf("%s: extent %v: %v", when, e.Extent, err)
				}
			}
			must(t, m.restore(bad))
			for disk, seed := m.mem.Crash, uint64(0); seed < 6; seed++ {
				if m.reopen(disk(seed)); m.check() != nil {
					t.Fatalf("%s: after a power cut: %v", when, m.check())
				}
			}
		})
	}
}

// A sort that cannot read the whole segment leaves the segment as it is.
func TestSortOfUnreadableSegment(t *testing.T) {
	m := smallSorter(t)
	m.setPlan(func(c vfs.Call) (f vfs.Fault) {
		if c.Op == vfs.OpRead && c.Name == firstShared {
			f.Err = syscall.EIO
		}
		return f
	})
	if err := m.sort(); !errors.Is(err, wal.ErrCorrupt) || strings.Contains(m.mem.Tree(), ".packed") {
		t.Errorf("got %v, and:\n%s", err, m.mem.Tree())
	}
	m.plan.Store(nil)
	must(t, m.check())
}
