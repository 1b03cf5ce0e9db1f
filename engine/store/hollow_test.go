package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"dyno/engine/ids"
	"dyno/wal/vfs"
)

// remainsOf returns a batch's header as a batch of its own.
func remainsOf(b []byte) []byte {
	base, term := ids.Offset(binary.BigEndian.Uint64(b)), ids.Term(binary.BigEndian.Uint32(b[posEpoch:]))
	return makeBatch(base, term, int(lastDelta(b))+1, batchMS(b), 0)
}

// mixedNode returns a node whose only log has many files with copied batches, references and other entries.
func mixedNode(t testing.TB, rng *rand.Rand) *sharedNode {
	n := newSharedNode(t, 1)
	n.logs[0].SetFileLimits(40<<10, 0)
	for i := range 60 {
		n.write(0, []int{0, 2, 3, 1, 1, 1, 1, 1}[rng.IntN(8)], i%20 == 0, 100+rng.IntN(9000))
	}
	n.must(n.offload(func() bool { return rng.IntN(2) == 0 }))
	return n
}

// hollowSome seals a log, and frees the chosen batches of one of its files. It returns the model of the result.
func hollowSome(l *Log, m *model, index ids.LogIndex, chosen func(ids.LogIndex) bool) (*model, error) {
	f, after := l.view.Load().at(index), m.clone()
	for i, e := range after.entries {
		if e.isBatch() && chosen(e.Index) && e.Index >= f.id.first && e.Index <= f.sum.last {
			after.entries[i].Data = remainsOf(e.Data)
		}
	}
	if err := l.Seal(m.state); err != nil {
		return after, err
	}
	_, err := l.Hollow(index, Hollowing{Remains: remainsOf,
		Covers: func(index ids.LogIndex, _, _ ids.Offset) bool { return chosen(index) }})
	return after, err
}

// stored returns the content of all files of a disk.
func stored(t testing.TB, mem *vfs.Mem, dir string) (all []byte) {
	names, _ := mem.List(dir)
	for _, name := range names {
		f, err := mem.Open(dir + "/" + name)
		if err != nil {
			continue // the WAL has renamed the file
		}
		size, _ := f.Size()
		b := make([]byte, size)
		_, _ = f.ReadAt(b, 0)
		if all = append(all, b...); f.Close() != nil {
			t.Fatal(name)
		}
	}
	return all
}

// Hollow entries keep their place, their files merge, and no byte of their batches stays in any file.
func TestHollow(t *testing.T) {
	for seed := range uint64(12) {
		rng := rand.New(rand.NewPCG(seed, 0))
		n := mixedNode(t, rng)
		if seed%3 == 0 {
			n.setPlan(cannotPunch)
		}
		for step := 0; step < 12 || slices.ContainsFunc(n.models[0].batches(), isLong); step++ {
			k := ids.LogIndex(1 + rng.IntN(3))
			after, err := hollowSome(n.logs[0], n.models[0], 1+ids.LogIndex(rng.IntN(60)),
				func(index ids.LogIndex) bool { return index%k == 0 })
			if n.models[0] = after; step%4 == 3 {
				n.restart(1)
			}
			n.must(errors.Join(err, n.collect(step%2 == 0), n.check(0)))
		}
		_, err := n.shared.Erase(1<<60, map[uint64]int64{})
		if files := n.logs[0].Files(); len(files) > 3 || files[0].Bytes != 0 || n.space() > 0 || err != nil {
			t.Errorf("seed %d: %d bytes are shared, and the files are %+v: %v", seed, n.space(), files, err)
		}
		if bytes.Contains(stored(t, n.mem, "/parts/0"), []byte{100, 101, 102, 103, 104, 105}) {
			t.Errorf("seed %d: the files still hold records", seed)
		}
	}
}

// Usage has the exact space of data files with holes, also after a restart.
func TestUsageOfHollowFiles(t *testing.T) {
	for seed := range uint64(12) {
		rng := rand.New(rand.NewPCG(seed, 0))
		n := mixedNode(t, rng)
		for step := range 8 {
			k := ids.LogIndex(2 + rng.IntN(3))
			after, err := hollowSome(n.logs[0], n.models[0], 1+ids.LogIndex(rng.IntN(60)),
				func(index ids.LogIndex) bool { return index%k == 0 })
			if n.models[0] = after; step%3 == 2 {
				n.restart(1)
			}
			n.must(err)
			var space, batches int64
			for _, f := range n.logs[0].view.Load().files {
				data, err := n.mem.Open(f.key.path + logSuffix)
				n.must(err)
				taken, err := vfs.Space(data)
				n.must(errors.Join(err, data.Close()))
				space, batches = space+taken, batches+f.sum.localBytes
			}
			if u := n.logs[0].Usage(); u.DataBytes != batches || u.DataBytes+u.RimBytes != space {
				t.Fatalf("seed %d, step %d: %+v, but batches of %d bytes take %d", seed, step, u, batches, space)
			}
		}
	}
}

func isLong(batch []byte) bool { return len(batch) > batchHeaderBytes }

// Erase leaves only the batches that a log refers to in the shared segments, and does its work only once.
func TestEraseShared(t *testing.T) {
	for _, plan := range []vfs.Plan{cannotPunch, func(vfs.Call) vfs.Fault { return vfs.Fault{} }} {
		n, erased, refers := newSharedNode(t, 1), map[uint64]int64{}, 0
		n.setPlan(plan)
		for range 8 { // each batch has a body of its own
			n.write(0, 1, false, 80)
		}
		n.must(n.offload(func() bool { refers++; return refers%2 == 0 }))
		more, err := n.shared.Erase(1<<60, erased)
		n.restart(1)
		left := stored(t, n.mem, "/wal")
		for i, b := range n.models[0].batches() {
			if found := bytes.Contains(left, b[batchHeaderBytes:]); found != (i%2 == 1) || more || err != nil {
				t.Errorf("batch %d is in the WAL's files: %t; more: %t; %v", i, found, more, err)
			}
		}
		n.setPlan(func(c vfs.Call) vfs.Fault {
			if strings.HasSuffix(c.Name, ".shared") && (c.Op == vfs.OpWrite || c.Op == vfs.OpPunch) {
				t.Errorf("a second call does %+v", c)
			}
			return vfs.Fault{}
		})
		_, err = n.shared.Erase(1<<60, erased)
		n.must(errors.Join(err, n.check(0)))
	}
}

// cutDuringHollow cuts the power at each disk call of Hollow, and again during the recovery. All batches must then be
// intact, or all chosen batches must be hollow.
func cutDuringHollow(t *testing.T) error {
	for seed := range uint64(4) {
		n := mixedNode(t, rand.New(rand.NewPCG(seed, 1)))
		n.must(n.wal.Close())
		for cut, ended := int64(1), false; !ended; cut++ {
			c := &sharedNode{t: t, mem: n.mem.PowerCut(seed), logs: make([]*Log, 1), models: slices.Clone(n.models)}
			c.start(1)
			before, after := c.models[0], c.models[0]
			err := c.cutAfter(cut, func() (err error) {
				after, err = hollowSome(c.logs[0], before, 25+ids.LogIndex(seed%2)*35,
					func(index ids.LogIndex) bool { return seed < 2 || index%2 == 0 })
				return err
			})
			ended = err == nil
			_ = c.cutAfter(cut%9, func() error {
				_, err := Open(Options{FS: c.disk, Dir: "/parts/0", Shared: c.shared})
				return err
			})
			l, err := Open(Options{FS: c.disk, Dir: "/parts/0", Shared: c.shared})
			if err == nil {
				if err = after.check(l); err != nil && !ended {
					err = before.check(l)
				}
			}
			if err = errors.Join(err, c.wal.Close()); err != nil {
				return fmt.Errorf("seed %d, cut at call %d: %w", seed, cut, err)
			}
		}
	}
	return nil
}

// cutAfter runs the callback until it has made the given number of calls on the log's files. It then cuts the power and
// opens the WAL again.
func (n *sharedNode) cutAfter(calls int64, run func() error) error {
	var after *vfs.Mem
	seed := uint64(calls)
	n.setPlan(func(c vfs.Call) vfs.Fault {
		if !strings.HasPrefix(c.Name, "/parts") || c.Op == vfs.OpRead {
			return vfs.Fault{}
		} else if calls--; calls > 0 {
			return vfs.Fault{}
		} else if after == nil {
			after = n.mem.PowerCut(seed)
		}
		return vfs.Fault{Err: vfs.ErrPowerCut}
	})
	err := run()
	if n.plan.Store(nil); after == nil {
		after = n.mem.PowerCut(seed)
	}
	_ = n.wal.Close() // its disk has no power
	n.mem = after
	n.start(0)
	return err
}

func TestPowerCutDuringHollow(t *testing.T) {
	if err := cutDuringHollow(t); err != nil {
		t.Fatal(err)
	}
}

// A read returns a batch or its remains, whenever Hollow changes the file.
func TestReadDuringHollow(t *testing.T) {
	n := mixedNode(t, rand.New(rand.NewPCG(1, 2)))
	l, m := n.logs[0], n.models[0]
	var done atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done.Store(true)
	readers.Go(func() {
		for i := 0; !done.Load(); i++ {
			e := m.entries[i%len(m.entries)]
			got, err := l.ReadEntry(e.Index)
			v, verifyErr := l.Verify(e.Index, e.Index+1, 1)
			if err != nil || verifyErr != nil || len(v.Damaged) > 0 ||
				!bytes.Equal(got, e.Data) && !bytes.Equal(got, remainsOf(e.Data)) {
				t.Errorf("entry %d has %d bytes: %v, %v, %v", e.Index, len(got), err, verifyErr, v.Damaged)
				return
			}
		}
	})
	for _, e := range m.entries {
		_, err := hollowSome(l, m, e.Index, func(index ids.LogIndex) bool { return index == e.Index })
		n.must(errors.Join(err, n.collect(true)))
	}
}

// While Hollow syncs a new index, the batches of that file cannot be located. A caller of Collect must not spin then.
func TestCollectDuringHollow(t *testing.T) {
	n := newSharedNode(t, 1)
	l, m := n.logs[0], n.models[0]
	l.SetFileLimits(1<<30, 0)
	n.fill(2*trimsMax, 16<<10)
	after, err := hollowSome(l, m, 1, func(index ids.LogIndex) bool { return index%2 == 0 })
	n.must(err)
	calls := 0
	n.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpSyncDir && c.Name == l.opt.Dir && l.view.Load().files[0].key.replaced.Load() {
			calls++
			n.must(n.collect(false))
		}
		return vfs.Fault{}
	})
	n.models[0], err = hollowSome(l, after, 1, func(index ids.LogIndex) bool { return index%4 == 1 })
	blocked := n.space()
	n.must(errors.Join(err, n.collect(false), n.check(0)))
	if calls == 0 || n.space() > blocked*3/4 {
		t.Errorf("after %d calls during Hollow, the segments went from %d to %d bytes", calls, blocked, n.space())
	}
}

// A damaged batch stops Hollow, because its header cannot be trusted, unless the caller supplies its remains.
func TestHollowDamagedBatch(t *testing.T) {
	n := newSharedNode(t, 1)
	n.write(0, 1, false, 5000)
	n.must(errors.Join(n.offload(func() bool { return false }), n.logs[0].Seal(nil)))
	n.flip(n.logs[0].view.Load().files[0].key.path+logSuffix, 45)
	h := Hollowing{Covers: func(ids.LogIndex, ids.Offset, ids.Offset) bool { return true }, Remains: remainsOf}
	if _, err := n.logs[0].Hollow(1, h); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("Hollow returns %v", err)
	}
	e := &n.models[0].entries[0]
	e.Data = remainsOf(e.Data)
	h.Known = map[ids.LogIndex][]byte{1: e.Data}
	_, err := n.logs[0].Hollow(1, h)
	n.must(errors.Join(err, n.check(0)))
}
