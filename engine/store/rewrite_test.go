package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// shrinkTo frees all entries of a partition that end at or below an offset, as far as the log finds that worth it.
func (n *sharedNode) shrinkTo(p int, offset ids.Offset) error {
	_, err := n.logs[p].TruncateBefore(offset)
	if err == nil {
		_, err = n.logs[p].Shrink(offset, true)
	}
	before, _ := n.logs[p].Bounds()
	if before.End > max(offset, n.models[p].before.End) {
		return fmt.Errorf("the log begins at %+v, beyond offset %d", before, offset)
	}
	return errors.Join(err, n.models[p].cutTo(before))
}

// moveAll moves the batches that a log has in the given segments into its data files.
func moveAll(l *Log, segments []uint64) error {
	for m := (mergedLog{Log: l, bytesMax: 60_000}); ; {
		if moved, err := m.moveSome(segments); !moved {
			return err
		}
	}
}

// someSegments returns about half of the shared segments.
func (n *sharedNode) someSegments(rng *rand.Rand) (segments []uint64) {
	for _, seg := range n.wal.Shared() {
		if rng.IntN(2) == 0 {
			segments = append(segments, seg.Seq)
		}
	}
	return segments
}

// checkTotals compares the totals that Shared has kept up to date with those of the indexes and of the WAL.
func (n *sharedNode) checkTotals() error {
	want := map[uint64]int64{}
	for _, l := range n.logs {
		for _, f := range l.view.Load().files {
			n.must(l.withFile(iosched.Repair, f, func(h reader, blocks []block) error {
				return walk(f, h, blocks, allFrames, func(it *item) bool {
					want[it.segment] += it.bytes
					return true
				})
			}))
		}
	}
	delete(want, 0)
	wantStats := SharedStats{Segments: int64(len(want))}
	for _, seg := range n.wal.Shared() {
		wantStats.SpaceBytes += seg.Space
		wantStats.LiveBytes += want[seg.Seq]
	}
	stats := n.shared.Stats()
	stats.Discarded, stats.Punched, stats.Packed = 0, 0, 0
	if !maps.Equal(n.shared.live, want) || stats != wantStats {
		return fmt.Errorf("the totals are %v and %+v, want %v and %+v", n.shared.live, stats, want, wantStats)
	}
	return nil
}

// change makes one random change to a partition.
func (n *sharedNode) change(rng *rand.Rand) error {
	p := rng.IntN(len(n.logs))
	l, m := n.logs[p], n.models[p]
	switch op := rng.IntN(8); {
	case op < 2 || len(m.entries) == 0:
		for range 40 {
			kind := []int{0, 2, 3, 1, 1, 1, 1, 1}[rng.IntN(8)]
			n.write(rng.IntN(len(n.logs)), kind, rng.IntN(15) == 0, 61+rng.IntN(9000))
		}
		for _, m := range n.models {
			m.state = nil
		}
		return n.offload(func() bool { return rng.IntN(4) > 0 })
	case op == 2:
		m.state = bytes.Repeat([]byte{byte(rng.IntN(256))}, rng.IntN(20_000))
		return errors.Join(l.Checkpoint(m.state), l.Checkpoint(m.state), l.Checkpoint(m.state))
	case op == 3:
		return n.shrinkTo(p, m.before.End+ids.Offset(rng.IntN(int(m.last().End-m.before.End)/2+1)))
	case op == 4:
		return moveAll(l, n.someSegments(rng))
	case op == 5:
		after, err := hollowSome(l, m, m.entries[rng.IntN(len(m.entries))].Index,
			func(index ids.LogIndex) bool { return index%3 == 0 })
		n.models[p] = after
		return err
	case op == 6:
		err := l.Close()
		n.open(p)
		return err
	}
	n.restart(len(n.logs))
	return nil
}

// All kinds of rewrite combine in any order. The entries stay as they were, the totals of the segments stay exact, and
// the data files hold nothing but live batches. DYNO_LONG=1 runs more seeds.
func TestRewritesCombine(t *testing.T) {
	seeds := uint64(3)
	if os.Getenv("DYNO_LONG") != "" {
		seeds = 50
	}
	for seed := range seeds {
		n, rng := newSharedNode(t, 2), rand.New(rand.NewPCG(seed, 3))
		for step := range 40 {
			err := n.change(rng)
			if err = errors.Join(err, n.collect(rng.IntN(4) == 0)); err == nil {
				err = errors.Join(n.check(0, 1), n.checkTotals(), n.checkHoles())
			}
			if err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
		}
	}
}

// checkHoles checks that the parts of the data files that no index uses are erased.
func (n *sharedNode) checkHoles() (err error) {
	for _, l := range n.logs {
		for _, f := range l.view.Load().files {
			err = errors.Join(err, l.withFile(iosched.Repair, f, func(h reader, blocks []block) error {
				holes, err := holesOf(f, h, blocks)
				for _, hole := range holes {
					b := make([]byte, hole.Bytes)
					if _, _ = h.log.ReadAt(b, hole.Pos); slices.Max(b) != 0 {
						return fmt.Errorf("%s has data in its hole %+v", f.key.path, hole)
					}
				}
				return err
			}))
		}
	}
	return err
}

// rewrites are the changes that cutDuringRewrite interrupts. Each returns the model of its result.
var rewrites = map[string]func(n *sharedNode) (*model, error){
	"replace checkpoints": func(n *sharedNode) (*model, error) {
		after, l := n.models[0].clone(), n.logs[0]
		after.state = make([]byte, 20_000)
		err := errors.Join(l.Checkpoint(after.state), l.Checkpoint(after.state), l.Checkpoint(after.state))
		if tail := l.view.Load().tail(); err == nil && tail.staleBytes > 0 {
			err = errors.New("the index keeps its replaced checkpoints")
		}
		return after, err
	},
	"drop a prefix": func(n *sharedNode) (*model, error) {
		after, first := n.models[0].clone(), n.logs[0].view.Load().files[0]
		expired, err := n.logs[0].findExpired(first, first.sum.end-1)
		next := expired.next
		n.must(errors.Join(err, after.cutTo(Boundary{next.first - 1, next.prevTerm, next.base})))
		_, err = n.logs[0].Shrink(first.sum.end-1, true)
		return after, err
	},
	"merge": func(n *sharedNode) (*model, error) {
		return n.models[0], moveAll(n.logs[0], []uint64{1, 2, 3})
	},
}

// discardDurably runs Collect, and deletes the discarded segments, which the WAL might otherwise keep for reuse.
func (n *sharedNode) discardDurably() error {
	before := n.wal.Shared()
	err := n.collect(true)
	for _, seg := range before {
		if _, kept := n.wal.SharedSegment(seg.Seq); !kept {
			_ = n.mem.Remove(fmt.Sprintf("/wal/%016x.shared", seg.Seq)) // the WAL may have renamed or deleted the file
		}
	}
	return errors.Join(err, n.mem.SyncDir("/wal"))
}

// cutDuringRewrite cuts the power at each disk call of a rewrite, and again during the recovery. Collect runs after the
// rewrite. The log must then be as it was before the rewrite or after it.
func cutDuringRewrite(t *testing.T, rewrite func(*sharedNode) (*model, error)) error {
	for seed := range uint64(4) {
		n, rng := newSharedNode(t, 1), rand.New(rand.NewPCG(seed, 4))
		n.logs[0].SetFileLimits([]int64{60 << 10, 1 << 20}[seed%2], 0) // the first file is sealed, or is the last file
		for i := range 30 {
			n.write(0, []int{0, 2, 3, 1, 1, 1, 1, 1}[rng.IntN(8)], i%10 == 0, 3000+rng.IntN(6000))
		}
		n.must(errors.Join(n.offload(func() bool { return rng.IntN(2) == 0 }), n.wal.Close()))
		for cut, ended := int64(1), 0; ended < 4; cut++ { // a completed rewrite meets several kinds of power cut
			c := &sharedNode{t: t, mem: n.mem.PowerCut(seed), logs: make([]*Log, 1), models: slices.Clone(n.models)}
			c.start(1)
			var after *model
			err := c.cutAfter(cut, func() (err error) {
				if after, err = rewrite(c); err == nil {
					err = c.discardDurably()
				}
				return err
			})
			if err == nil {
				ended++
			}
			if err := c.checkAfterCut(cut, after, err == nil); err != nil {
				return fmt.Errorf("seed %d, cut at call %d: %w", seed, cut, err)
			}
		}
	}
	return nil
}

// checkAfterCut interrupts one recovery, and then compares the log with the model of a rewrite's result. If the rewrite
// has not ended, the log may also equal the node's model.
func (n *sharedNode) checkAfterCut(cut int64, after *model, ended bool) (err error) {
	open := func() (err error) {
		n.logs[0], err = Open(Options{FS: n.disk, Dir: "/parts/0", Shared: n.shared})
		return err
	}
	_ = n.cutAfter(cut%9, open)
	defer func() { err = errors.Join(err, n.wal.Close()) }()
	if err := open(); err != nil {
		return err
	}
	if err = after.check(n.logs[0]); err != nil && !ended {
		err = n.models[0].check(n.logs[0])
	}
	if tree := n.mem.Tree(); strings.Contains(tree, rebuiltPrefix) || strings.Contains(tree, hollowedPrefix) {
		return fmt.Errorf("an unfinished index is left in:\n%s", tree)
	}
	return errors.Join(err, n.checkHoles())
}

func TestPowerCutDuringRewrite(t *testing.T) {
	for name, rewrite := range rewrites {
		if err := cutDuringRewrite(t, rewrite); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// killDuringRewrite kills the process between the rename of a new index and the sync of its directory. The next process
// discards the merged segments, and then the power fails.
func killDuringRewrite(t *testing.T) error {
	for seed := range uint64(8) {
		n := newSharedNode(t, 1)
		n.logs[0].SetFileLimits(1<<20, 0)
		n.fill(1, 25_000)
		n.setPlan(func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpSyncDir && c.Name == "/parts/0" {
				return vfs.Fault{Err: syscall.EIO}
			}
			return vfs.Fault{}
		})
		m := mergedLog{Log: n.logs[0], bytesMax: 1 << 20}
		if _, err := m.moveSome([]uint64{1, 2}); !errors.Is(err, ErrFailed) {
			t.Fatalf("got %v, want ErrFailed", err)
		}
		n.plan.Store(nil)
		n.must(n.wal.Close())
		n.start(1)
		n.must(errors.Join(n.discardDurably(), n.wal.Close()))
		n.mem = n.mem.PowerCut(seed)
		n.start(1)
		if err := n.check(0); err != nil {
			return err
		}
	}
	return nil
}

func TestKilledRewrite(t *testing.T) {
	if err := killDuringRewrite(t); err != nil {
		t.Fatal(err)
	}
}

// A rewrite waits for a file descriptor after its rename, instead of failing the log.
func TestRewriteWaitsForDescriptor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, failures := newSharedNode(t, 1), 20
		n.fill(1, 25_000)
		n.setPlan(func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpSyncDir && c.Name == "/parts/0" && failures > 0 {
				failures--
				return vfs.Fault{Err: syscall.EMFILE}
			}
			return vfs.Fault{}
		})
		n.must(errors.Join(moveAll(n.logs[0], []uint64{1}), n.check(0)))
	})
}

// The start of a file without its first entries can be salvaged although the file's head is damaged.
func TestSalvageStartOfShortenedFile(t *testing.T) {
	n := newSharedNode(t, 1)
	n.fill(1, 25_000)
	n.must(n.shrinkTo(0, 6))
	n.flip(n.logs[0].view.Load().files[0].indexName(), 40)
	found, err := SalvageCheckpoint(Options{FS: n.disk, Dir: "/parts/0"})
	if err != nil || found.Start == nil || *found.Start != n.models[0].before || found.Start.End != 6 {
		t.Errorf("got the start %+v, want %+v: %v", found.Start, n.models[0].before, err)
	}
}

// Holes that could not be punched are erased later, also after a restart.
func TestRepunchAfterRestart(t *testing.T) {
	n := newSharedNode(t, 1)
	for range 4 {
		n.write(0, 1, false, 10_000)
	}
	n.must(n.offload(func() bool { return false }))
	n.setPlan(func(c vfs.Call) vfs.Fault {
		if (c.Op == vfs.OpPunch || c.Op == vfs.OpWrite) && strings.HasSuffix(c.Name, logSuffix) {
			return vfs.Fault{Err: syscall.ENOSPC}
		}
		return vfs.Fault{}
	})
	if err := n.shrinkTo(0, 6); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("got %v, want ENOSPC", err)
	}
	n.plan.Store(nil)
	n.restart(1)
	n.must(errors.Join(n.logs[0].Repunch(), n.checkHoles(), n.check(0)))
}

// A rewrite that finds no space at any of its steps leaves the log readable and writable.
func TestRewriteWithoutSpace(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpCreate, vfs.OpWrite, vfs.OpDatasync, vfs.OpRename} {
		n := newSharedNode(t, 1)
		n.fill(1, 25_000)
		n.setPlan(func(c vfs.Call) vfs.Fault {
			if c.Op == op && strings.HasPrefix(c.Name, "/parts/") {
				return vfs.Fault{Err: syscall.ENOSPC}
			}
			return vfs.Fault{}
		})
		if err := moveAll(n.logs[0], []uint64{1}); !errors.Is(err, syscall.ENOSPC) || errors.Is(err, ErrFailed) {
			t.Errorf("%v: got %v, want ENOSPC", op, err)
		}
		n.must(errors.Join(n.collect(true), n.check(0)))
		n.plan.Store(nil)
		n.fill(1, 25_000)
		n.must(errors.Join(moveAll(n.logs[0], []uint64{1}), n.collect(true), n.check(0), n.checkTotals()))
	}
}

// Readers get the same entries and the same state while rewrites replace the index.
func TestReadDuringRewrites(t *testing.T) {
	n := mixedNode(t, rand.New(rand.NewPCG(1, 5)))
	l, m := n.logs[0], n.models[0]
	m.state = bytes.Repeat([]byte{7}, 10_000)
	n.must(l.Checkpoint(m.state))
	var done atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done.Store(true)
	readers.Go(func() {
		for !done.Load() {
			_, err := l.Outline(t.Context(), 0)
			if err = errors.Join(err, m.check(l), l.scrub()); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for i := range 200 {
		n.must(l.Checkpoint(m.state))
		if i == 100 {
			n.must(errors.Join(moveAll(l, []uint64{1, 2}), n.collect(true)))
		}
	}
}

// A merge leaves a damaged batch in its segment, where a repair finds it, and moves all other batches.
func TestMergeSkipsDamagedBatch(t *testing.T) {
	n := newSharedNode(t, 1)
	n.fill(1, 25_000)
	n.flip("/wal/0000000000000001.shared", 60_000)
	n.must(errors.Join(moveAll(n.logs[0], []uint64{1, 2}), n.collect(false)))
	if live := n.shared.Stats().LiveBytes; live != 25_000 {
		t.Errorf("%d bytes are shared, want one batch", live)
	}
	n.must(errors.Join(n.logs[0].Repair(n.models[0].entries[2:3]), n.check(0)))
}

// If the references of deleted files cannot be read, Collect counts all references again, and then frees the segments.
func TestUnreadableReferencesAreRecounted(t *testing.T) {
	n := newSharedNode(t, 2)
	n.fill(4, 25_000)
	files := n.logs[0].view.Load().files
	spanning := files[slices.IndexFunc(files, func(f *file) bool { return f.sum.segments.lo < f.sum.segments.hi })]
	n.flip(spanning.indexName(), spanning.idxBytes-20)
	n.expire(0, 1)
	n.expire(1, 0.5)
	n.must(errors.Join(n.collect(false), n.check(0, 1), n.checkTotals()))
}

func TestSplit(t *testing.T) {
	n := mixedNode(t, rand.New(rand.NewPCG(2, 6)))
	for _, f := range n.logs[0].Files() {
		ranges, err := n.logs[0].Split(f.First, 10_000)
		n.must(err)
		joined := ranges[0]
		for i, r := range ranges[1:] {
			if r.First != joined.Last+1 || r.Base != joined.End || ranges[i].Bytes < 10_000 {
				t.Errorf("%+v follows %+v", r, ranges[i])
			}
			joined.Last, joined.End, joined.Bytes = r.Last, r.End, joined.Bytes+r.Bytes
			joined.MaxTimestampMS = max(joined.MaxTimestampMS, r.MaxTimestampMS)
		}
		if joined != f || int64(len(ranges)) < f.Bytes/20_000 {
			t.Errorf("the ranges %+v do not divide %+v", ranges, f)
		}
	}
}
