package store

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"dyno/engine/ids"
	"dyno/internal/indexcache"
	"dyno/wal"
	"dyno/wal/vfs"
)

// These tests check that memory, disk use and work follow the live entries, and not the history.

// checkpointOften appends small batches with a large state, in many checkpoints and a few files. It returns the size of
// the batches.
func checkpointOften(t *testing.T, l *Log, m *model) (bytes int64) {
	m.state = make([]byte, 30_000)
	for range 100 {
		if err := errors.Join(l.Append([]Entry{m.next(1, false, 1, 1, 1000)}), l.Checkpoint(m.state)); err != nil {
			t.Fatal(err)
		}
		bytes += 1000
	}
	m.staged = 0
	return bytes
}

// indexesAreSmall checks that the indexes hold little more than three copies of the state.
func indexesAreSmall(t *testing.T, mem *vfs.Mem, l *Log, m *model) error {
	var size int64
	for _, f := range l.view.Load().files {
		bytes, err := mem.Stat(f.indexName())
		if err != nil {
			t.Fatal(err)
		}
		size += bytes
	}
	if size > 4*int64(len(m.state)) || size != l.Usage().IndexBytes {
		return fmt.Errorf("the indexes have %d bytes for a state of %d bytes: %+v", size, len(m.state), l.Usage())
	}
	return m.check(l)
}

// checkpointsReplaceEachOther: the indexes do not keep a copy of the state for each checkpoint.
func checkpointsReplaceEachOther(t *testing.T) error {
	mem, m := vfs.NewMem(1), &model{}
	l := mustOpen(t, mem, 20_000)
	checkpointOften(t, l, m)
	return indexesAreSmall(t, mem, l, m)
}

// oldCheckpointsAreFreed: Shrink frees the checkpoints that an older dyno has left, with little free space.
func oldCheckpointsAreFreed(t *testing.T) error {
	mem, m := vfs.NewMem(1), &model{}
	older := vfs.NewFaulty(mem, func(c vfs.Call) vfs.Fault {
		if strings.HasSuffix(c.Name, unfinishedSuffix) {
			return vfs.Fault{Err: syscall.ENOSPC}
		}
		return vfs.Fault{}
	})
	checkpointOften(t, mustOpen(t, older, 20_000), m)
	l := mustOpen(t, mem, 20_000)
	if indexesAreSmall(t, mem, l, m) == nil {
		t.Fatal("the indexes are small from the start")
	}
	mem.SetRoom(int64(len(stored(t, mem, "p"))) + 8<<10)
	if _, err := l.Shrink(0, false); err != nil {
		return err
	}
	return indexesAreSmall(t, mem, mustOpen(t, mem, 20_000), m)
}

// expiredPartIsFreed: the space of a file's expired entries returns although the file has later entries.
func expiredPartIsFreed(t *testing.T) error {
	for _, refer := range []bool{true, false} {
		n := newSharedNode(t, 1)
		n.logs[0].SetFileLimits(1<<30, 0)
		for range 100 {
			n.write(0, 1, false, 16_000)
		}
		n.must(n.offload(func() bool { return refer }))
		n.must(errors.Join(n.shrinkTo(0, 70*3), n.collect(true)))
		data, err := n.mem.Open(n.logs[0].view.Load().files[0].key.path + logSuffix)
		n.must(err)
		local, err := vfs.Space(data)
		n.must(errors.Join(err, data.Close()))
		if used := local + n.shared.Stats().SpaceBytes; used > 35*16_000 {
			return fmt.Errorf("%d bytes hold 30 batches of 16,000 bytes", used)
		}
		n.restart(1)
		n.must(n.check(0))
	}
	return nil
}

// A log that keeps dropping the first entries of its only file uses bounded space, with and without holes.
func TestShrinkingFileStaysBounded(t *testing.T) {
	const fileBytes, batchBytes = 1 << 20, 10_001
	for limit, plan := range map[int64]vfs.Plan{3 * batchBytes: nil, fileBytes + batchBytes: cannotPunch} {
		n := newSharedNode(t, 1)
		if plan != nil {
			n.setPlan(plan)
		}
		l, m := n.logs[0], n.models[0]
		l.SetFileLimits(fileBytes, 0)
		for range 150 {
			n.must(errors.Join(l.Append([]Entry{m.next(1, false, 1, 1, batchBytes)}), l.Checkpoint(nil)))
			n.must(n.shrinkTo(0, m.last().End-1))
			data, err := n.mem.Open(l.view.Load().tail().key.path + logSuffix)
			n.must(err)
			space, err := vfs.Space(data)
			n.must(errors.Join(err, data.Close()))
			if space > limit {
				t.Fatalf("one batch takes %d bytes, want at most %d", space, limit)
			}
		}
	}
}

// Collect ends although its copies bring the dead space so close to the bound for waiting that one segment decides.
func TestCollectEndsAtTheIdleBound(t *testing.T) {
	n := newSharedNode(t, 2)
	n.shared.Sorting = &Sorting{Allowed: func() bool { return true }, LowOnSpace: func() bool { return false },
		BufferBytes: func() int64 { return 1 << 20 }}
	for range 3100 {
		n.write(0, 1, false, 1300)
		n.write(1, 1, false, 2600)
	}
	n.must(n.offload(func() bool { return true }))
	n.expire(1, 1)
	n.must(n.collect(false))
}

// age writes segments in which partition 0 is busy and expires at once, and each other partition has one small batch.
func (n *sharedNode) age(segments int) {
	for range segments {
		for p := range n.logs {
			n.write(p, 1, false, []int{100_000, 70}[min(p, 1)])
		}
		n.must(n.offload(func() bool { return true }))
		n.expire(0, 1)
		n.must(n.collect(false))
	}
}

func testBounds() *SharedBounds {
	return &SharedBounds{MergeBytes: testSegmentBytes / 8, MayMerge: func() bool { return true },
		DeadBytesMax: func() int64 { return 4 * testSegmentBytes }}
}

// remainsAreMerged: quiet partitions do not keep a file and memory for each segment that a busy partition has filled.
func remainsAreMerged(t *testing.T) error {
	n := newSharedNode(t, 4)
	n.shared.Bounds = testBounds()
	const segments = 2*mergeSegmentsMin + 10
	n.age(segments)
	files, usage := len(n.wal.Shared()), n.logs[1].Usage()
	if files > 20 || usage.IndexBytes > segments*100 || usage.HeapBytes > 1500 {
		return fmt.Errorf("%d segments are left, and a quiet partition has %+v", files, usage)
	}
	n.restart(4)
	return n.check(0, 1, 2, 3)
}

// pressureFollowsDeadSpace: the pressure rises with new and expired segments although Collect has not seen them, and
// falls when Collect has freed their space.
func pressureFollowsDeadSpace(t *testing.T) error {
	n := newSharedNode(t, 4)
	n.shared.Bounds = testBounds()
	n.fill(1, 6000)
	n.must(n.collect(false))
	n.fill(8, 6000)
	before := n.shared.Pressure()
	for p := range 3 {
		n.expire(p, 1)
	}
	expired := n.shared.Pressure()
	n.must(n.collect(false))
	if after := n.shared.Pressure(); before != 0 || expired != 1 || after != 0 {
		return fmt.Errorf("the pressure is %v, then %v after retention, and %v after Collect", before, expired, after)
	}
	return nil
}

// ageGuarantees are scenarios, each with the mutant that must make it fail.
var ageGuarantees = map[string]struct {
	run    func(*testing.T) error
	mutant string
}{
	"checkpoints":     {checkpointsReplaceEachOther, "keep-checkpoints"},
	"old checkpoints": {oldCheckpointsAreFreed, "keep-checkpoints"},
	"expired part":    {expiredPartIsFreed, "keep-expired"},
	"remains":         {remainsAreMerged, "never-merge"},
	"back-pressure":   {pressureFollowsDeadSpace, "no-back-pressure"},
}

func TestAgeGuarantees(t *testing.T) {
	for name, g := range ageGuarantees {
		t.Run(name, func(t *testing.T) {
			if err := g.run(t); err != nil {
				t.Error(err)
			}
		})
	}
}

// Collect and Sort do as much work for a new segment among many segments as among few. The allocated bytes stand for
// the work, because every list of all segments allocates.
func TestNewSegmentCostsTheSame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSharedNode(t, 1)
		n.shared.Sorting = &Sorting{Allowed: func() bool { return true }, LowOnSpace: func() bool { return false }}
		n.logs[0].SetFileLimits(1<<20, 0)
		cost := func(segments int) uint64 {
			least := uint64(1 << 60) // a map or a slice grows now and then
			for range segments {
				n.write(0, 1, false, 235_000)
				n.must(n.offload(func() bool { return true }))
				n.models[0].before, n.models[0].entries = n.models[0].last(), nil
				synctest.Wait()
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				_, err := n.shared.Sort(t.Context())
				n.must(errors.Join(err, n.collect(false)))
				runtime.ReadMemStats(&after)
				least = min(least, after.TotalAlloc-before.TotalAlloc)
			}
			return least
		}
		cost(10)
		few := cost(10)
		cost(170)
		if many := cost(10); many > few*3/2 {
			t.Errorf("a new segment allocates %d bytes among 20 segments, and %d bytes among 200", few, many)
		}
	})
}

// referenceMany gives a log one small batch in each of many segments, which do not exist.
func referenceMany(t *testing.T, l *Log, batches int) {
	refs := make([]Ref, batches)
	for i := range refs {
		at := wal.Place{Index: uint64(i + 1), Term: 1, Segment: uint64(i + 1), Extent: wal.Extent{Pos: 128, Bytes: 70}}
		refs[i] = Ref{at, ids.Offset(i), ids.Offset(i + 1), int64(i)}
	}
	if err := errors.Join(l.Refer(refs), l.Checkpoint(nil)); err != nil {
		t.Fatal(err)
	}
}

// A log with a large index needs little memory, and Open reads only a part of the index.
func TestIndexesStayOnTheDisk(t *testing.T) {
	const batches = 50_000
	n := newSharedNode(t, 1)
	n.logs[0].SetFileLimits(1<<30, 0)
	referenceMany(t, n.logs[0], batches)
	n.restart(0)
	var read atomic.Int64
	n.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpRead && strings.HasSuffix(c.Name, idxSuffix) {
			read.Add(c.Len)
		}
		return vfs.Fault{}
	})
	indexes := indexcache.New(8 << 10)
	l, err := Open(Options{FS: n.disk, Dir: "/parts/0", Shared: n.shared, Indexes: indexes, Cache: NewCache(1)})
	n.must(err)
	if u := l.Usage(); u.HeapBytes > batches/4 || read.Load() > u.IndexBytes/4 {
		t.Errorf("Open has read %d bytes for %+v", read.Load(), u)
	}
	lookUp := func(index ids.LogIndex) {
		n.must(l.withItems(0, index, index+1, 1, func(_ *file, _ reader, items []item) error {
			if items[0].segment != uint64(index) {
				t.Errorf("entry %d is %+v", index, items[0])
			}
			return nil
		}))
	}
	for index := ids.LogIndex(1); index <= batches; index += 997 {
		lookUp(index)
	}
	if s := indexes.Stats(); s.Bytes > s.BudgetBytes || s.Evictions == 0 {
		t.Errorf("after reading all files, the cache has %+v", s)
	}
	lookUp(1)
	read.Store(0)
	lookUp(batches) // closes the first file
	lookUp(2000)
	if read.Load() > 2*blockBytesMax {
		t.Errorf("two lookups have read %d bytes", read.Load())
	}
	n.must(l.Close())
	if indexes.Stats().Bytes > 0 {
		t.Errorf("after Close, the cache has %+v", indexes.Stats())
	}
}

// The scrub verifies a segment with more batches than it may hold in memory.
func TestScrubListsBatchesInParts(t *testing.T) {
	const batches = 2*scrubBatchesMax + 5
	n := newSharedNode(t, 1)
	n.logs[0].SetFileLimits(1<<30, 0)
	refs := make([]Ref, batches)
	for i := range refs {
		backwards := wal.Extent{Pos: int64(batches-i) * 70, Bytes: 70}
		at := wal.Place{Index: uint64(i + 1), Term: 1, Segment: 1, Extent: backwards}
		refs[i] = Ref{at, ids.Offset(i), ids.Offset(i + 1), 0}
	}
	n.must(errors.Join(n.logs[0].Refer(refs), n.logs[0].Checkpoint(nil)))
	var after storedBatch
	for more := true; more; {
		var part []storedBatch
		part, more = n.shared.references([]uint64{1}).firstBatches([]uint64{1}, &after)
		if len(part) > scrubBatchesMax {
			t.Fatalf("%d batches are in memory", len(part))
		}
		for _, b := range part {
			if b.pos != after.pos+70 {
				t.Fatalf("position %d follows %d", b.pos, after.pos)
			}
			after = b
		}
	}
	if after.pos != batches*70 {
		t.Errorf("the last batch is at %d, want %d", after.pos, batches*70)
	}
}
