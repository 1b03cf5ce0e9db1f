package store

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/wal/vfs"
)

const (
	testSortAfter   = time.Minute
	smallBatchBytes = 1000
)

// sortingNode is a sharedNode that sorts its segments.
type sortingNode struct {
	*sharedNode
	forbidden, lowOnSpace atomic.Bool
}

// withSorting runs a test on the simulated clock, with the interleaved batches of four partitions in a few segments.
func withSorting(t *testing.T, batchBytes int, test func(*testing.T, *sortingNode)) {
	synctest.Test(t, func(t *testing.T) {
		n := &sortingNode{sharedNode: newSharedNode(t, 4)}
		n.shared.Sorting = &Sorting{Allowed: func() bool { return !n.forbidden.Load() }, LowOnSpace: n.lowOnSpace.Load,
			After: testSortAfter, RunBytes: 12 << 10, BufferBytes: func() int64 { return 1 << 20 }}
		for i := range 2 * testSegmentBytes / (batchBytes + 300) {
			n.write(i%4, 1, false, batchBytes)
		}
		n.must(errors.Join(n.offload(func() bool { return true }), n.collect(false), n.sort()))
		test(t, n)
	})
}

func (n *sortingNode) sort() error {
	more, err := n.shared.Sort(n.t.Context())
	if more && err == nil {
		return n.sort()
	}
	return err
}

func (n *sortingNode) sortLater() error {
	time.Sleep(testSortAfter)
	return n.sort()
}

// packed counts the packed files.
func (n *sortingNode) packed() int { return strings.Count(n.mem.Tree(), ".packed") }

// reads returns the number and the size of the reads of shared segments during a call.
func (n *sortingNode) reads(during func()) (count, bytes int64) {
	var mu sync.Mutex
	n.setPlan(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpRead && strings.HasPrefix(c.Name, "/wal/") {
			mu.Lock()
			defer mu.Unlock()
			count, bytes = count+1, bytes+c.Len
		}
		return vfs.Fault{}
	})
	during()
	n.plan.Store(nil)
	return count, bytes
}

func TestSortWaitsForItsConditions(t *testing.T) {
	withSorting(t, smallBatchBytes, func(t *testing.T, n *sortingNode) {
		wantNone := func(when string, err error) {
			if n.must(err); n.packed() > 0 || n.shared.UnsortedBytes() < testSegmentBytes {
				t.Fatalf("%s: %d bytes wait, in:\n%s", when, n.shared.UnsortedBytes(), n.mem.Tree())
			}
		}
		time.Sleep(testSortAfter - time.Second)
		wantNone("too early", n.sort())
		n.forbidden.Store(true)
		wantNone("below the cluster level", n.sortLater())
		n.forbidden.Store(false)
		n.lowOnSpace.Store(true)
		wantNone("low on space", n.sortLater())
		n.lowOnSpace.Store(false)
		n.must(errors.Join(n.sort(), n.sortLater(), n.check(0, 1, 2, 3)))
		if n.packed() != 2 || n.shared.Sorted() != 2 || n.shared.UnsortedBytes() != 0 {
			t.Errorf("%d copies, and %d bytes wait, in:\n%s", n.shared.Sorted(), n.shared.UnsortedBytes(), n.mem.Tree())
		}
		n.restart(4)
		n.must(n.check(0, 3))
	})
}

func TestLargeBatchesAreNotSorted(t *testing.T) {
	withSorting(t, 16<<10, func(t *testing.T, n *sortingNode) {
		if n.must(n.sortLater()); n.packed() > 0 || n.shared.UnsortedBytes() > 0 {
			t.Errorf("%d bytes wait, in:\n%s", n.shared.UnsortedBytes(), n.mem.Tree())
		}
	})
}

func TestSortedPartitionIsReadAlone(t *testing.T) {
	withSorting(t, smallBatchBytes, func(t *testing.T, n *sortingNode) {
		n.must(n.sortLater())
		var got int64
		count, read := n.reads(func() {
			for at := ids.Offset(0); at < n.models[2].last().End; {
				batches, err := n.logs[2].ReadOffsetInto(at, 1<<20, true, dirty)
				n.must(err)
				for _, b := range batches {
					at, got = batchEnd(b, at), got+int64(len(b))
				}
			}
		})
		if read > got*11/10 || count > 12 {
			t.Errorf("%d reads of %d bytes returned %d bytes", count, read, got)
		}
	})
}

// An erasure reports no damage if retention and a sort remove batches that the erasure has just listed.
func TestEraseBesideSort(t *testing.T) {
	withSorting(t, smallBatchBytes, func(t *testing.T, n *sortingNode) {
		n.expire(1, 1)
		reads := 0
		n.shared.now = func() time.Time {
			if reads++; reads == 2 { // Erase reads the clock again after it has listed the batches
				n.expire(2, 1)
				n.must(n.sortLater())
			}
			return time.Now()
		}
		if more, err := n.shared.Erase(1<<60, map[uint64]int64{}); !more || err != nil || n.packed() == 0 {
			t.Errorf("Erase returned %t, %v, with:\n%s", more, err, n.mem.Tree())
		}
		n.must(n.check(0, 3))
	})
}

// Holes cannot free small batches between other batches, so the segments are copied.
func TestInterleavedBatchesAreFreed(t *testing.T) {
	for name, free := range map[string]func(*sortingNode) error{
		"a removed log": func(n *sortingNode) error { return errors.Join(n.logs[1].Remove(), n.collect(false)) },
		"a removed log, below the cluster level": func(n *sortingNode) error {
			n.forbidden.Store(true)
			return errors.Join(n.logs[1].Remove(), n.collect(false))
		},
		"a removed log, after the sort": func(n *sortingNode) error {
			return errors.Join(n.sortLater(), n.logs[1].Remove(), n.collect(false))
		},
		"retention, in idle time": func(n *sortingNode) error {
			n.expire(1, 1)
			if n.must(n.collect(false)); n.packed() > 0 {
				return errors.New("the copy has not waited for idle time")
			}
			return n.sortLater()
		},
		"retention, when space is low": func(n *sortingNode) error {
			n.expire(1, 1)
			n.must(n.collect(false))
			n.lowOnSpace.Store(true)
			return n.collect(true)
		},
		"retention, during the sort": func(n *sortingNode) error {
			var once sync.Once
			n.setPlan(func(c vfs.Call) vfs.Fault {
				if c.Op == vfs.OpDatasync && strings.HasSuffix(c.Name, ".packed.tmp") {
					once.Do(func() { n.expire(1, 1); n.must(n.collect(false)) })
				}
				return vfs.Fault{}
			})
			return errors.Join(n.sortLater(), n.sortLater(), n.collect(true))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSorting(t, smallBatchBytes, func(t *testing.T, n *sortingNode) {
				n.must(errors.Join(free(n), n.collect(false), n.wal.FreeReusable(0), n.check(0, 2, 3)))
				for _, seg := range n.wal.Shared() {
					if live, _ := n.shared.liveBytes(seg.Seq); seg.Space > live*12/10 {
						t.Errorf("%+v has %d live bytes", seg, live)
					}
				}
			})
		})
	}
}

// A sort that fails leaves the segment readable, and is repeated after a pause.
// The tables of the smallest batches exceed the bound on dead space, but no copy can free them.
func TestSortedSegmentsAreNotCopiedAgain(t *testing.T) {
	withSorting(t, 0, func(t *testing.T, n *sortingNode) {
		for i := range 8000 {
			n.write(i%4, 1, false, 0)
		}
		n.must(errors.Join(n.offload(func() bool { return true }), n.sort(), n.sortLater()))
		if n.packed() < 2 {
			t.Fatalf("too few segments were sorted:\n%s", n.mem.Tree())
		}
		for _, when := range []string{"after the sort", "after a restart"} {
			before := n.shared.Stats()
			n.must(errors.Join(n.collect(false), n.collect(true)))
			if stats := n.shared.Stats(); stats.Packed > before.Packed {
				t.Errorf("%s, Collect has copied segments: %+v", when, stats)
			}
			sorting := n.shared.Sorting
			n.restart(4)
			n.shared.Sorting = sorting
		}
	})
}

func TestSortIsRetried(t *testing.T) {
	withSorting(t, smallBatchBytes, func(t *testing.T, n *sortingNode) {
		n.mem.SetRoom(0)
		if err := n.sortLater(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("got %v, want ENOSPC", err)
		}
		n.must(errors.Join(n.sortLater(), n.check(1)))
		n.mem.SetRoom(1 << 40)
		time.Sleep(sortRetry)
		if n.must(n.sort()); n.packed() != 2 {
			t.Errorf("the files are:\n%s", n.mem.Tree())
		}
	})
}

// A closed log may refer to batches that no open log knows.
func TestSortSkipsHeldSegments(t *testing.T) {
	withSorting(t, smallBatchBytes, func(t *testing.T, n *sortingNode) {
		n.must(errors.Join(n.logs[1].Close(), n.sortLater()))
		n.open(1)
		n.must(errors.Join(n.check(1), n.sort(), n.check(1)))
	})
}

// scrubbed is the result of Shared.Scrub.
type scrubbed struct {
	verified map[uint64]bool
	done     uint64
	suspects []ids.LogIndex
	mended   []uint64
}

func (n *sortingNode) scrub(done uint64) (s scrubbed) {
	s.verified = n.shared.Scrub(n.t.Context(), Scrubbing{
		Done: done, Progress: func(_ int64, done uint64) { s.done = done },
		Suspect: func(_ *Log, index ids.LogIndex) { s.suspects = append(s.suspects, index) },
		Mended:  func(seq uint64) { s.mended = append(s.mended, seq) },
	})
	return s
}

// scrubLogs returns the damaged entries that Log.Scrub finds.
func (n *sortingNode) scrubLogs(verified map[uint64]bool) (damaged []ids.LogIndex) {
	for _, l := range n.logs {
		for next := ids.LogIndex(1); next <= l.Last(); {
			v, err := l.Scrub(next, l.Last()+1, 1<<20, verified)
			n.must(err)
			for next = v.Next; len(v.Damaged) > 0; v.Damaged = v.Damaged[1:] {
				damaged = append(damaged, v.Damaged[0].Entry)
			}
		}
	}
	return damaged
}

func TestScrubReadsUnsortedSegmentsOnce(t *testing.T) {
	withSorting(t, smallBatchBytes, func(t *testing.T, n *sortingNode) {
		n.flip("/wal/0000000000000001.shared", 128+500)
		var s scrubbed
		count, bytes := n.reads(func() {
			s = n.scrub(0)
			n.scrubLogs(s.verified)
		})
		if count > 20 || bytes > 2*testSegmentBytes || s.done != 2 || !slices.Equal(s.suspects, []ids.LogIndex{1}) {
			t.Errorf("%d reads of %d bytes: %+v", count, bytes, s)
		}
		if s = n.scrub(1); len(s.suspects) > 0 || !s.verified[1] || !s.verified[2] {
			t.Errorf("after segment 1: %+v", s)
		}
		n.must(n.sortLater())
		n.flip("/wal/0000000000000002.packed", 20)
		s = n.scrub(0)
		if damaged := n.scrubLogs(s.verified); !slices.Equal(damaged, []ids.LogIndex{1}) ||
			!slices.Equal(s.mended, []uint64{2}) || len(n.scrub(0).mended) > 0 {
			t.Errorf("after the sort, the entries %v are damaged: %+v", damaged, s)
		}
		n.must(errors.Join(n.logs[0].Repair(n.models[0].entries[:1]), n.check(0, 1, 2, 3)))
	})
}

// A scrub that resumes does not take an unreadable segment for verified.
func TestScrubResumesAtUnreadableSegment(t *testing.T) {
	withSorting(t, smallBatchBytes, func(t *testing.T, n *sortingNode) {
		n.setPlan(func(c vfs.Call) (f vfs.Fault) {
			if c.Op == vfs.OpRead && strings.HasSuffix(c.Name, "01.shared") && c.Off == 0 {
				f.Err = syscall.EIO
			}
			return f
		})
		if s := n.scrub(n.scrub(0).done); s.verified[1] || !s.verified[2] || len(n.scrubLogs(s.verified)) == 0 {
			t.Errorf("%+v", s)
		}
	})
}

// A read that returns wrong bytes once must not become the only copy of a batch.
func TestSortSurvivesWrongRead(t *testing.T) {
	withSorting(t, smallBatchBytes, func(t *testing.T, n *sortingNode) {
		var flipped atomic.Bool
		n.setPlan(func(c vfs.Call) (f vfs.Fault) {
			if c.Op == vfs.OpRead && strings.HasSuffix(c.Name, ".shared") && !flipped.Swap(true) {
				f.Flip = 8 * 400 // within the first batch
			}
			return f
		})
		if err := n.sortLater(); err == nil || !strings.Contains(err.Error(), "different data") {
			t.Errorf("got %v", err)
		}
		n.must(n.check(1))
	})
}
