package reclaim

import (
	"errors"
	"fmt"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/store"
	"dyno/wal/vfs"
)

const (
	testSegment = 256 << 10
	largeBatch  = 20_000
	smallBatch  = 300
)

// fillTurns hosts a partition for each batch size and appends to the partitions in turn.
func (f *fixture) fillTurns(turns int, sizes ...int) []*hosting.Replica {
	for p := len(f.List()); p < len(sizes); p++ {
		spec := hostingtest.Spec(p)
		spec.Settings.SegmentBytes = 100 << 10
		f.Host(spec)
	}
	list := f.List()
	for range turns {
		for p, r := range list {
			f.Fill(r, 1, sizes[p])
		}
	}
	return list
}

// emptyAll runs a round that empties every sealed segment.
func (f *fixture) emptyAll(t testing.TB) error {
	f.offloader.cfg.BudgetBytes = 0
	return f.offloader.Round(t.Context())
}

// traffic counts disk reads, and the writes and syncs outside the WAL.
type traffic struct{ read, written, syncs atomic.Int64 }

func (f *fixture) countTraffic() (*traffic, func()) {
	n := &traffic{}
	return n, f.inject(func(c vfs.Call) vfs.Fault {
		switch {
		case c.Op == vfs.OpRead:
			n.read.Add(c.Len)
		case c.Op == vfs.OpWrite && !inWAL(c):
			n.written.Add(c.Len)
		case c.Op == vfs.OpDatasync && !inWAL(c):
			n.syncs.Add(1)
		}
		return vfs.Fault{}
	})
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Batches of any size are neither read nor rewritten. If the cluster's level does not allow shared segments,
// everything is copied.
func TestBatchesAreWrittenOnce(t *testing.T) {
	for _, c := range []struct {
		name     string
		sizes    []int
		mayShare bool
		shared   bool
	}{
		{"large", []int{60_000, 60_000, smallBatch}, true, true},
		{"medium beside large", []int{60_000, 60_000, 8000, 8000}, true, true},
		{"small", []int{8000, 8000, 8000}, true, true},
		{"small but adjacent", []int{8000}, true, true},
		{"old level", []int{60_000, 60_000, smallBatch}, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t, testSegment)
			f.offloader.cfg.MayShare = func() bool { return c.mayShare }
			turns := max(40, 120/len(c.sizes))
			list := f.fillTurns(turns, c.sizes...)
			n, stop := f.countTraffic()
			must(t, f.emptyAll(t))
			stop()
			s := f.offloader.Stats()
			payload, moved := s.Bytes+s.SharedBytes, n.read.Load()+n.written.Load()
			if c.shared != (moved < payload/20) || c.shared != strings.Contains(f.mem.Tree(), ".shared") ||
				s.Segments < 3 {
				t.Errorf("%d bytes read and %d written for %+v", n.read.Load(), n.written.Load(), s)
			}
			for _, r := range list {
				f.Verify(r, 0, ids.Offset(turns))
			}
		})
	}
}

// A partition gets one checkpoint for many segments, with and without workers, unless too many files are open.
func TestOneCheckpointForManySegments(t *testing.T) {
	for _, c := range []struct{ workers, stagedMax, syncsMin, syncsMax int }{
		{0, 64, 4, 4}, {4, 64, 4, 4}, {0, 3, 8, 20},
	} {
		f := newFixture(t, 64<<10)
		f.offloader.cfg.Workers, f.offloader.cfg.StagedMax = c.workers, c.stagedMax
		for p := range 4 {
			f.Host(hostingtest.Spec(p))
		}
		list := f.fillTurns(40, 3000, 3000, 3000, 3000)
		n, stop := f.countTraffic()
		must(t, f.emptyAll(t))
		stop()
		if syncs := int(n.syncs.Load()); syncs < c.syncsMin || syncs > c.syncsMax || f.offloader.Stats().Segments < 7 {
			t.Errorf("%+v: %d syncs for %+v", c, syncs, f.offloader.Stats())
		}
		for _, r := range list {
			f.Verify(r, 0, 40)
		}
	}
}

// Records that expire while they are in the WAL are not read, copied or kept.
func TestExpiredRecordsAreSkipped(t *testing.T) {
	f := newFixture(t, testSegment)
	list := f.fillTurns(60, largeBatch, 8000)
	for p, start := range []ids.Offset{60, 57} {
		_, err := list[p].DeleteRecords(t.Context(), start)
		must(t, err)
	}
	n, stop := f.countTraffic()
	must(t, f.emptyAll(t))
	stop()
	s := f.offloader.Stats()
	if n.read.Load() > 0 || s.Bytes+s.SharedBytes > 0 || s.ExpiredEntries < 117 || s.Segments < 6 {
		t.Errorf("%d bytes read; %+v", n.read.Load(), s)
	}
	f.fillTurns(1, largeBatch, 8000)
	f.Verify(list[0], 60, 61)
	f.Verify(list[1], 57, 61)
}

// Retention deletes files even while a pass has staged later entries.
func TestRetentionDuringPass(t *testing.T) {
	f := newFixture(t, testSegment)
	r := f.fillTurns(40, largeBatch)[0]
	must(t, f.emptyAll(t))
	f.fillTurns(20, largeBatch)
	last := r.Group.Status().Applied
	must(t, withFiles(r, func() error { return f.offloader.stage(r, last, segmentRange{}) }))
	_, err := r.DeleteRecords(t.Context(), 20)
	must(t, errors.Join(err, f.retention.Enforce(t.Context(), r)))
	if r.Files.Start() != 20 || r.Files.Last() != last {
		t.Errorf("the files hold from offset %d to entry %d", r.Files.Start(), r.Files.Last())
	}
	must(t, f.emptyAll(t))
	f.Verify(r, 20, 60)
}

// scenario takes a node through every path of reclaim. The partitions hold scenarioRecords records each. Partition 0
// keeps all of them, partition 1 has small batches, the records of partition 2 expire in shared segments, and those of
// partition 3 expire in the WAL.
type scenario struct {
	*fixture
	list []*hosting.Replica
}

const scenarioRecords = 24

var scenarioStarts = []ids.Offset{0, 0, 20, 22}

func newScenario(t *testing.T) *scenario {
	f := newFixture(t, testSegment)
	s := &scenario{f, f.fillTurns(scenarioRecords, largeBatch, smallBatch, 2*largeBatch, 5000)}
	_, err := s.list[3].DeleteRecords(t.Context(), scenarioStarts[3])
	must(t, err)
	return s
}

// play runs every step, even if an earlier step has failed.
func (s *scenario) play(t testing.TB) error {
	err := s.emptyAll(t)
	_, deleteErr := s.list[2].DeleteRecords(t.Context(), scenarioStarts[2])
	s.offloader.thoroughAt = s.offloader.thoroughAt.Add(-thoroughEvery)
	return errors.Join(err, deleteErr, s.retention.Enforce(t.Context(), s.list[2]), s.emptyAll(t))
}

// verifyScenario starts a node on a disk, lets it reclaim and reuse as much space as possible, and reads every record.
func verifyScenario(t testing.TB, disk *vfs.Mem) {
	f := startFixture(t, disk, testSegment)
	for p := range scenarioStarts {
		f.Host(hostingtest.Spec(p))
	}
	f.Fill(f.Host(hostingtest.Spec(len(scenarioStarts))), 8, 120_000)
	must(t, f.emptyAll(t))
	for p, start := range scenarioStarts {
		r := f.List()[p]
		if p == 2 && r.Offsets().LogStart == 0 { // the power was cut before the records were deleted
			start = 0
		}
		f.Verify(r, start, scenarioRecords)
	}
	must(t, f.Stop())
}

func cannotPunch(c vfs.Call) vfs.Fault {
	if c.Op == vfs.OpPunch {
		return vfs.Fault{Err: syscall.EOPNOTSUPP}
	}
	return vfs.Fault{}
}

// crashScenario plays the scenario. For each call that modifies the disk, it returns the disk state that a power cut
// just before the call would leave.
func crashScenario(t *testing.T, seed uint64) (disks []*vfs.Mem, err error) {
	s := newScenario(t)
	var mu sync.Mutex
	stop := s.inject(func(c vfs.Call) vfs.Fault {
		if c.Op != vfs.OpRead && c.Op != vfs.OpOpen && c.Op != vfs.OpList && c.Op != vfs.OpStat {
			mu.Lock()
			defer mu.Unlock()
			disks = append(disks, s.mem.Crash(seed<<20+uint64(len(disks))))
		}
		if seed%2 == 1 {
			return cannotPunch(c)
		}
		return vfs.Fault{}
	})
	err = s.play(t)
	stop()
	if stats := s.Storage.Shared.Stats(); stats.Punched+stats.Packed == 0 {
		err = errors.Join(err, fmt.Errorf("no segment was trimmed: %+v", stats))
	}
	err = errors.Join(err, s.Stop())
	return append(disks, s.mem.Crash(seed)), err
}

// TestPowerCutAtEveryCall cuts the power at every call of sharing, copying, skipping, retention and trimming.
func TestPowerCutAtEveryCall(t *testing.T) {
	seeds := uint64(1)
	if os.Getenv("DYNO_LONG") != "" {
		seeds = 2
	}
	if n, err := strconv.ParseUint(os.Getenv("DYNO_CRASH_SEEDS"), 10, 64); err == nil {
		seeds = n
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			disks, err := crashScenario(t, seed)
			must(t, err)
			for _, disk := range disks {
				verifyScenario(t, disk)
			}
		})
	}
}

// TestFullDiskAtEveryCall makes the disk full starting at each call of reclaim that needs space. No record may be lost,
// the error must name the cause, and reclaim must succeed when there is room again.
func TestFullDiskAtEveryCall(t *testing.T) {
	for from, refused := int64(1), true; refused; from++ {
		s := newScenario(t)
		var calls atomic.Int64
		stop := s.inject(func(c vfs.Call) vfs.Fault {
			needsRoom := c.Op == vfs.OpWrite || c.Op == vfs.OpCreate || c.Op == vfs.OpMkdir || c.Op == vfs.OpRename
			// The WAL has a reserve, so its calls do not fail.
			ofWAL := path.Ext(c.Name) == ".wal" || strings.HasPrefix(path.Base(c.Name), "spare") ||
				path.Base(c.Name) == "NEWEST"
			if needsRoom && !ofWAL && calls.Add(1) >= from {
				return vfs.Fault{Err: syscall.ENOSPC}
			}
			return cannotPunch(c)
		})
		err := s.play(t)
		stop()
		refused = calls.Load() >= from
		if refused != (err != nil) || refused && !strings.Contains(err.Error(), "no space") {
			t.Fatalf("full from call %d of %d: %v", from, calls.Load(), err)
		}
		must(t, s.play(t))
		for p, start := range scenarioStarts {
			s.Verify(s.list[p], start, scenarioRecords)
		}
		must(t, s.Stop())
	}
}

// The entries of a damaged replica are rewritten one segment at a time, so that they do not fill the disk.
func TestPinnedEntriesNeedLittleRoom(t *testing.T) {
	before := newFixture(t, testSegment)
	before.fillTurns(200, largeBatch)
	must(t, before.Stop())
	f := startFixture(t, before.mem, testSegment)
	f.MarkDamaged(hostingtest.Spec(0), store.ErrCorrupt, nil)
	healthy := f.Host(hostingtest.Spec(1))
	free, err := f.mem.Free(".")
	must(t, err)
	f.mem.SetRoom(1<<40 - free + 6*testSegment)
	f.offloader.cfg.BudgetBytes = 8 * testSegment
	if err := f.offloader.Round(t.Context()); err == nil || !strings.Contains(err.Error(), "damaged replicas") {
		t.Errorf("got %v, want a report of the pinned bytes", err)
	}
	f.Fill(healthy, 1, smallBatch)
}
