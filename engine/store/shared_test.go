package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/wal"
	"dyno/wal/vfs"
)

const testSegmentBytes = 256 << 10

// sharedNode is a WAL and the logs of a few partitions that refer to its segments.
type sharedNode struct {
	t      testing.TB
	mem    *vfs.Mem
	disk   vfs.FS
	plan   atomic.Pointer[vfs.Plan]
	wal    *wal.Log
	shared *Shared
	logs   []*Log
	models []*model
}

func newSharedNode(t testing.TB, partitions int) *sharedNode {
	n := &sharedNode{t: t, mem: vfs.NewMem(1), logs: make([]*Log, partitions)}
	n.must(n.mem.MkdirAll("/parts"))
	for range partitions {
		n.models = append(n.models, &model{})
	}
	n.start(partitions)
	t.Cleanup(func() { n.wal.Close() })
	return n
}

func (n *sharedNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// start opens the WAL and the first few logs.
func (n *sharedNode) start(logs int) {
	n.disk = vfs.NewFaulty(n.mem, func(c vfs.Call) vfs.Fault {
		if plan := n.plan.Load(); plan != nil {
			return (*plan)(c)
		}
		return vfs.Fault{}
	})
	var err error
	n.wal, err = wal.Open(wal.Options{FS: n.disk, Dir: "/wal", SegmentBytes: testSegmentBytes,
		Space: wal.SpaceAllocated})
	n.must(err)
	n.shared, err = NewShared(n.wal, n.disk, "/parts")
	n.must(err)
	for p := range logs {
		n.open(p)
	}
}

func (n *sharedNode) open(p int) {
	var err error
	n.logs[p], err = Open(Options{FS: n.disk, Dir: fmt.Sprint("/parts/", p), FileBytes: 100 << 10, Shared: n.shared})
	n.must(err)
}

func (n *sharedNode) restart(logs int) {
	after := n.mem.PowerCut(1)
	n.wal.Close()
	n.mem = after
	n.start(logs)
}

func (n *sharedNode) setPlan(plan vfs.Plan) { n.plan.Store(&plan) }

func (n *sharedNode) submit(records ...wal.Record) {
	done := make(chan error, 1)
	n.must(n.wal.Submit(&wal.Append{Records: records, Sync: true, Done: func(err error) { done <- err }}))
	n.must(<-done)
}

// write adds an entry of a partition to the WAL; see model.next for kind.
func (n *sharedNode) write(p, kind int, termUp bool, size int) {
	e := n.models[p].next(kind, termUp, 3, int64(1000*p+len(n.models[p].entries)), size)
	n.submit(wal.Record{
		Stream: uint64(p + 1), Kind: wal.KindEntry, Type: e.Type, Index: uint64(e.Index), Term: uint64(e.Term),
		Data: e.Data,
	})
}

// fill writes batches to all partitions in turn and offloads them.
func (n *sharedNode) fill(segments, batchBytes int) {
	for i := range segments * testSegmentBytes / batchBytes {
		n.write(i%len(n.logs), 1, false, batchBytes)
	}
	n.must(n.offload(func() bool { return true }))
}

// offload puts all entries into the logs, batches by reference if refer says so, and releases their segments.
func (n *sharedNode) offload(refer func() bool) (failed error) {
	for segments := n.wal.Stats().Segments; n.wal.Stats().Segments == segments; { // seals the newest segment
		n.submit(wal.Record{Stream: 99, Kind: wal.KindEntry, Index: 1, Data: make([]byte, 8<<10)})
	}
	n.submit(wal.Record{Stream: 99, Kind: wal.KindRemove})
	var seqs []uint64
	for seg, ok := n.wal.Oldest(); ok; seg, ok = n.wal.Next(seg.Seq) {
		seqs = append(seqs, seg.Seq)
	}
	n.must(n.wal.Share(seqs...))
	for p, m := range n.models {
		for _, e := range m.entries[len(m.entries)-m.staged:] {
			if !e.isBatch() || !refer() {
				n.must(n.logs[p].Append([]Entry{e}))
				continue
			}
			at, err := n.wal.Places(uint64(p+1), uint64(e.Index), uint64(e.Index)+1)
			n.must(err)
			base := n.logs[p].Staged().End
			n.must(n.logs[p].Refer([]Ref{{at[0], base, batchEnd(e.Data, base), batchMS(e.Data)}}))
		}
		failed, m.staged = errors.Join(failed, n.logs[p].Checkpoint(nil)), 0
		n.submit(wal.Record{Stream: uint64(p + 1), Kind: wal.KindTruncateBefore, Index: uint64(m.last().Index) + 1})
	}
	_, err := n.wal.ReleaseThrough(seqs[len(seqs)-1])
	n.must(err)
	return failed
}

// expire drops the files of a partition that end at or below the given fraction of its offsets.
func (n *sharedNode) expire(p int, part float64) {
	_, err := n.logs[p].TruncateBefore(ids.Offset(part * float64(n.models[p].last().End)))
	n.must(err)
	before, _ := n.logs[p].Bounds()
	n.must(n.models[p].cutTo(before))
}

func (n *sharedNode) collect(thorough bool) (first error) {
	for range 100 {
		more, err := n.shared.Collect(thorough)
		first, thorough = cmp.Or(first, err), false
		if !more {
			return first
		}
	}
	n.t.Fatal("Collect never finishes")
	return nil
}

func (n *sharedNode) check(partitions ...int) error {
	for _, p := range partitions {
		if err := errors.Join(n.models[p].check(n.logs[p]), n.logs[p].scrub()); err != nil {
			return fmt.Errorf("partition %d: %w", p, err)
		}
	}
	return nil
}

// space returns the disk space that the shared segments use, measured on the disk.
func (n *sharedNode) space() (all int64) {
	names, err := n.mem.List("/wal")
	n.must(err)
	for _, name := range names {
		if !strings.HasSuffix(name, ".shared") && !strings.HasSuffix(name, ".packed") {
			continue
		}
		if f, err := n.mem.Open("/wal/" + name); err == nil { // the WAL may have just reused it
			space, err := vfs.Space(f)
			n.must(errors.Join(err, f.Close()))
			all += space
		}
	}
	return all
}

func cannotPunch(c vfs.Call) vfs.Fault {
	if c.Op == vfs.OpPunch {
		return vfs.Fault{Err: syscall.EOPNOTSUPP}
	}
	return vfs.Fault{}
}

// TestReferences mixes references with copied batches and other entries, across files, restarts and retention.
func TestReferences(t *testing.T) {
	for seed := range uint64(8) {
		n, rng := newSharedNode(t, 3), rand.New(rand.NewPCG(seed, 0))
		if seed%2 == 1 {
			n.setPlan(cannotPunch)
		}
		for range 4 {
			for range 150 {
				n.write(rng.IntN(3), []int{0, 1, 1, 1, 1, 2, 3}[rng.IntN(7)], rng.IntN(9) == 0, 61+rng.IntN(9000))
			}
			n.must(n.offload(func() bool { return rng.IntN(5) > 0 }))
			n.expire(rng.IntN(3), rng.Float64()*1.2)
			n.must(errors.Join(n.collect(rng.IntN(2) == 0), n.check(0, 1, 2)))
			live := n.shared.Stats().LiveBytes
			n.restart(3)
			n.must(errors.Join(n.collect(false), n.check(0, 1, 2)))
			if got := n.shared.Stats().LiveBytes; got != live || live == 0 {
				t.Fatalf("%d live bytes after a restart, %d before", got, live)
			}
		}
	}
}

// TestLongLivedPartition: one partition that keeps its records does not pin the space of the other partitions.
func TestLongLivedPartition(t *testing.T) {
	for _, c := range []struct {
		name       string
		batchBytes int
		plan       vfs.Plan
		bound      float64
		packs      bool
	}{
		{"large batches", 50_000, nil, 1.25, false},
		{"batches too small for holes", 6000, nil, 1.25, true},
		{"no holes", 50_000, cannotPunch, 2, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newSharedNode(t, 4)
			if c.plan != nil {
				n.setPlan(c.plan)
			}
			n.fill(40, c.batchBytes)
			for p := 1; p < 4; p++ {
				n.expire(p, 1)
			}
			n.must(errors.Join(n.collect(false), n.check(0, 1, 2, 3)))
			var live int64
			for _, f := range n.logs[0].Files() {
				live += f.Bytes
			}
			stats := n.shared.Stats()
			if float64(n.space()) > c.bound*float64(live) || stats.LiveBytes != live || c.packs != (stats.Packed > 0) {
				t.Errorf("%d bytes on the disk for %d live bytes: %+v", n.space(), live, stats)
			}
			n.restart(4)
			n.must(n.check(0, 1, 2, 3))
		})
	}
}

// TestUniformRetention: if all partitions expire alike, no segment gets holes, and the dead segments are reused.
func TestUniformRetention(t *testing.T) {
	n := newSharedNode(t, 2)
	n.fill(40, 25_000)
	n.expire(0, 0.10)
	n.expire(1, 0.12)
	n.must(errors.Join(n.collect(false), n.check(0, 1)))
	if stats := n.shared.Stats(); stats.Discarded < 3 || stats.Punched+stats.Packed > 0 {
		t.Errorf("%+v", stats)
	}
	before := n.wal.Stats().SegmentsReused
	n.fill(5, 25_000)
	if n.wal.Stats().SegmentsReused == 0 {
		t.Errorf("no segment was reused (%d before)", before)
	}
	n.must(n.check(0, 1))
}

// TestTrimWaitsForRetention: a segment gets no holes while retention goes through its partitions, but it gets holes
// once its live bytes have settled, or have kept falling for a long time.
func TestTrimWaitsForRetention(t *testing.T) {
	const partitions, settle = 8, 3 * time.Second
	for _, c := range []struct {
		name    string
		expired int           // number of partitions that expire, one after another
		step    time.Duration // time between two partitions
		rest    time.Duration // time before the last Collect
		holes   bool
	}{
		{"all partitions expire", partitions, time.Second, settle, false},
		{"not settled yet", 5, time.Second, settle - 1, false},
		{"settled", 5, time.Second, settle, true},
		{"never settled", 5, settleTimesMax * settle / 3, 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, now := newSharedNode(t, partitions), time.Now()
			n.shared.SettleTime, n.shared.now = settle, func() time.Time { return now }
			n.fill(10, 12_000)
			n.must(n.collect(false))
			for p := range c.expired {
				now = now.Add(c.step)
				n.expire(p, 1)
				n.must(n.collect(false))
			}
			now = now.Add(c.rest)
			n.must(errors.Join(n.collect(false), n.check(0, partitions-1)))
			if stats := n.shared.Stats(); c.holes != (stats.Punched+stats.Packed > 0) {
				t.Errorf("%+v", stats)
			}
		})
	}
}

// Compaction leaves other batches in place, so its segments do not wait for their holes.
func TestTrimDoesNotWaitForCompaction(t *testing.T) {
	const partitions = 8
	n, now := newSharedNode(t, partitions), time.Now()
	n.shared.SettleTime, n.shared.now = 3*time.Second, func() time.Time { return now }
	n.fill(10, 12_000)
	n.must(n.collect(false))
	for p := range 5 {
		last := n.models[p].last()
		_, err := n.logs[p].TruncateObsolete(last.End, last.Index+1, nil)
		before, _ := n.logs[p].Bounds()
		n.must(errors.Join(err, n.models[p].cutTo(before), n.collect(false)))
	}
	if s := n.shared.Stats(); s.Punched+s.Packed == 0 {
		t.Errorf("after compaction: %+v", s)
	}
	n.must(n.check(0, partitions-1))
}

func TestDiscardedSegmentsWaitForReuse(t *testing.T) {
	n, now := newSharedNode(t, 1), time.Now()
	n.shared.SettleTime, n.shared.now = time.Second, func() time.Time { return now }
	n.fill(20, 12_000)
	n.expire(0, 0.9)
	n.must(n.collect(false))
	waiting := n.shared.log.Reusable()
	now = now.Add(time.Second)
	n.must(n.collect(false))
	if left := n.shared.log.Reusable(); waiting == 0 || left > waiting/4 {
		t.Errorf("%d bytes awaited reuse at first, and %d after the settle time", waiting, left)
	}
}

// TestWaitingSegmentsSpareLiveSegments: dead space that waits to be trimmed is no reason to trim live segments.
func TestWaitingSegmentsSpareLiveSegments(t *testing.T) {
	n := newSharedNode(t, 2)
	n.shared.SettleTime = time.Hour
	n.fill(20, 12_000)
	n.must(n.collect(false))
	n.expire(0, 0.6)
	n.must(errors.Join(n.collect(false), n.check(0, 1)))
	if stats := n.shared.Stats(); stats.Punched+stats.Packed > 0 || 4*stats.SpaceBytes < 5*stats.LiveBytes {
		t.Errorf("%+v", stats)
	}
}

// TestRemoveFreesSpace: removing a log frees its space on a full disk, although the bound would tolerate that space.
func TestRemoveFreesSpace(t *testing.T) {
	n := newSharedNode(t, 10)
	n.fill(20, 25_000)
	n.must(n.collect(false))
	before := n.space()
	n.mem.SetRoom(0)
	n.must(n.logs[9].Remove())
	n.must(errors.Join(n.collect(false), n.check(0, 1, 8)))
	if freed, was := before-n.space(), int64(len(n.models[9].entries))*25_000; freed < was*3/4 {
		t.Errorf("%d of %d bytes were freed", freed, was)
	}
}

// TestFailedLogHoldsLittle checks that a log that failed on a full disk does not prevent freeing the space of other
// logs.
func TestFailedLogHoldsLittle(t *testing.T) {
	n := newSharedNode(t, 2)
	n.fill(10, 25_000)
	n.write(0, 1, false, 25_000)
	n.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpDatasync && strings.HasPrefix(c.Name, "/parts/0/") {
			return vfs.Fault{Err: syscall.ENOSPC}
		}
		return vfs.Fault{}
	})
	if err := n.offload(func() bool { return true }); !errors.Is(err, ErrFailed) {
		t.Fatalf("got %v, want ErrFailed", err)
	}
	before := n.space()
	n.must(errors.Join(n.logs[1].Remove(), n.collect(false)))
	if stats := n.shared.Stats(); n.space() > before*2/3 || stats.HeldBytes != testSegmentBytes {
		t.Errorf("%d of %d bytes are left: %+v", n.space(), before, stats)
	}
}

// TestPackNeedsRoom checks that if holes cannot be punched and the disk is full, the error states the space needed, and
// a later attempt succeeds.
func TestPackNeedsRoom(t *testing.T) {
	n := newSharedNode(t, 2)
	n.setPlan(cannotPunch)
	n.fill(4, 25_000)
	before := n.space()
	n.must(n.logs[1].Remove())
	n.mem.SetRoom(0)
	if err := n.collect(true); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "needs room for") {
		t.Errorf("got %v", err)
	}
	n.must(n.check(0))
	n.mem.SetRoom(1 << 40)
	n.must(errors.Join(n.collect(true), n.check(0)))
	if n.space() > before*6/10 {
		t.Errorf("%d of %d bytes are left", n.space(), before)
	}
}

func (n *sharedNode) flip(name string, pos int64) {
	f, err := n.mem.Open(name)
	n.must(err)
	var b [1]byte
	_, err = f.ReadAt(b[:], pos)
	n.must(err)
	b[0] ^= 4
	_, err = f.WriteAt(b[:], pos)
	n.must(errors.Join(err, f.Close()))
}

// TestDamagedBatchCanBeReplaced checks that the error identifies one batch and its location, even in a packed segment.
// The other batches stay readable, and a good copy repairs the log.
func TestDamagedBatchCanBeReplaced(t *testing.T) {
	for _, suffix := range []string{".shared", ".packed"} {
		n := newSharedNode(t, 2)
		n.setPlan(cannotPunch)
		n.fill(1, 25_000)
		if suffix == ".packed" {
			n.must(errors.Join(n.logs[1].Remove(), n.collect(false)))
		}
		n.flip("/wal/0000000000000001"+suffix, 60_000)
		var damage *CorruptError
		good := 0
		for _, e := range n.models[0].entries {
			if got, err := n.logs[0].Entries(e.Index, e.Index+1, 1); !errors.As(err, &damage) {
				n.must(err)
				if bytes.Equal(got[0].Data, e.Data) {
					good++
				}
			}
		}
		if good != len(n.models[0].entries)-1 || damage.End != damage.Base+3 {
			t.Fatalf("%d good batches; damage: %v", good, damage)
		}
		n.must(errors.Join(n.logs[0].Repair(n.models[0].entries[damage.Entry-1:damage.Entry]), n.check(0)))
	}
}

// TestMissingSegment: Collect reports a missing segment once, a read names it, and the other segments are served.
// Good copies bring the segment back.
func TestMissingSegment(t *testing.T) {
	n := newSharedNode(t, 1)
	n.fill(3, 25_000)
	n.must(errors.Join(n.mem.Remove("/wal/0000000000000001.shared"), n.mem.SyncDir("/wal")))
	n.restart(1)
	_, readErr := n.logs[0].ReadOffset(0, 1, true)
	for _, err := range []error{n.collect(false), readErr} {
		if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "01.shared") {
			t.Errorf("got %v", err)
		}
	}
	_, err := n.logs[0].ReadOffset(60, 1, true)
	n.must(errors.Join(err, n.collect(true)))
	files, err := n.wal.CheckFiles()
	n.must(err)
	suspect, err := n.logs[0].CheckFiles(files.Shared)
	if n.must(err); len(suspect) == 0 {
		t.Fatal("no file refers to the missing segment")
	}
	for _, e := range n.models[0].entries[suspect[0].First-1 : suspect[len(suspect)-1].Last] {
		n.must(n.logs[0].Repair([]Entry{e}))
	}
	n.restart(1)
	n.must(errors.Join(n.collect(true), n.check(0)))
}

func TestBadReferences(t *testing.T) {
	n := newSharedNode(t, 1)
	good := Ref{wal.Place{Index: 1, Term: 1, Segment: 1, Extent: wal.Extent{Pos: 128, Bytes: 100}}, 0, 3, 0}
	for i, change := range []func(*Ref){
		func(r *Ref) { r.Index = 2 }, func(r *Ref) { r.Base = 1 }, func(r *Ref) { r.End = -1 },
		func(r *Ref) { r.Bytes = 60 }, func(r *Ref) { r.Segment = 0 }, func(r *Ref) { r.Pos = -1 },
	} {
		bad := good
		change(&bad)
		if err := n.logs[0].Refer([]Ref{bad}); !errors.Is(err, ErrGap) && !errors.Is(err, ErrBadBatch) {
			t.Errorf("change %d: got %v", i, err)
		}
	}
	n.must(n.logs[0].Refer([]Ref{good}))
}

// References reach the index only at the checkpoint. Each earlier write would burden the WAL's next sync.
func TestReferencesWaitForTheCheckpoint(t *testing.T) {
	n := newSharedNode(t, 1)
	n.fill(1, 60<<10) // creates the files
	n.logs[0].fileBytes.Store(1 << 30)
	var writes atomic.Int64
	n.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpWrite && strings.HasSuffix(c.Name, idxSuffix) {
			writes.Add(1)
		}
		return vfs.Fault{}
	})
	if n.fill(3, 10<<10); writes.Load() > 2 {
		t.Errorf("%d writes of the index, want one for the references and one for the checkpoint", writes.Load())
	}
	n.restart(1)
	n.must(n.check(0))
}
