package store

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"dyno/engine/ids"
	"dyno/wal/vfs"
)

// crashRun is one use of a log on a disk whose power is cut at call cut.
type crashRun struct {
	rng  *rand.Rand
	l    *Log
	m    *model // includes staged entries
	done *model // state after the last completed operation
	next *model // state after the current operation completes; nil if there is none
	low  ids.Offset
}

// step makes one random operation.
func (r *crashRun) step() error {
	switch k := r.rng.IntN(10); {
	case k < 5:
		var es []Entry
		for range 1 + r.rng.IntN(12) {
			es = append(es, r.m.next([]int{0, 1, 1, 1, 2, 3}[r.rng.IntN(6)], r.rng.IntN(8) == 0, 1+r.rng.IntN(4),
				r.rng.Int64N(1000), 61+r.rng.IntN(300)))
		}
		return r.l.Append(es)
	case k < 8 || r.m.staged > 0:
		r.m.state = fmt.Appendf(nil, "state %d", r.rng.IntN(1000))
		r.next = r.m.clone()
		r.next.staged = 0
		if err := r.l.Checkpoint(r.m.state); err != nil {
			return err
		}
		r.m.staged = 0
	case k < 9:
		r.low = ids.Offset(r.rng.Int64N(int64(r.m.last().End) + 2))
		r.next = r.m.clone()
		if _, err := r.l.TruncateBefore(r.low); err != nil {
			return err
		}
		before, _ := r.l.Bounds()
		if err := r.m.cutTo(before); err != nil {
			return err
		}
	default:
		b := r.m.last()
		if n := r.rng.IntN(3); n > 0 {
			b.Index, b.End = b.Index+ids.LogIndex(n), b.End+ids.Offset(r.rng.IntN(3))
		}
		r.next = &model{before: b, state: []byte("snapshot")}
		if err := r.l.TruncateAll(b, r.next.state); err != nil {
			return err
		}
		*r.m = *r.next.clone()
	}
	r.done, r.next = r.m.checkpointed(), nil
	return nil
}

// verify accepts the state before or after the interrupted operation.
func (r *crashRun) verify(l *Log) (*model, error) {
	try := func(m *model) error {
		if m == nil {
			return errors.New("none")
		}
		m = m.clone()
		before, _ := l.Bounds()
		if before != m.before && before.End > r.low { // an interrupted TruncateBefore may have taken effect
			return fmt.Errorf("begins at %+v, want %+v", before, m.before)
		}
		if err := m.cutTo(before); err != nil {
			return err
		}
		if err := m.check(l); err != nil {
			return err
		}
		*r.m = *m
		return nil
	}
	err1 := try(r.next)
	if err1 == nil {
		return r.m, nil
	}
	if err2 := try(r.done); err2 != nil {
		return nil, fmt.Errorf("neither the new state (%w) nor the old (%w)", err1, err2)
	}
	return r.m, nil
}

// live runs the given number of steps, or until the power is cut at disk call number cut. ended is true if the cut was
// never reached.
func live(r *crashRun, disk *vfs.Mem, cut int64, seed uint64, steps int) (after *vfs.Mem, ended bool, err error) {
	faulty := vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
		if c.All < cut {
			return vfs.Fault{}
		}
		if after == nil {
			after = disk.PowerCut(seed)
		}
		return vfs.Fault{Err: vfs.ErrPowerCut}
	})
	r.l, err = Open(Options{FS: faulty, Dir: "p", FileBytes: 900})
	for i := 0; i < steps && err == nil; i++ {
		err = r.step()
	}
	if after != nil {
		if !errors.Is(err, vfs.ErrPowerCut) {
			return after, false, fmt.Errorf("after the power cut: %v", err)
		}
		return after, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	return disk.PowerCut(seed), true, nil
}

// lives opens and uses a log several times in a row, each time with a power cut, and checks it after each cut.
func lives(seed uint64, cut int64) (ended bool, err error) {
	rng := rand.New(rand.NewPCG(seed, uint64(cut)))
	disk := vfs.NewMem(seed)
	m := &model{}
	for life := range 3 {
		r := &crashRun{rng: rand.New(rand.NewPCG(seed, uint64(life))), m: m, done: m.clone()}
		var over bool
		if disk, over, err = live(r, disk, cut, rng.Uint64(), 25); err != nil {
			return false, fmt.Errorf("life %d: %w", life, err)
		}
		ended = ended || over && life == 0
		l, err := Open(Options{FS: disk, Dir: "p", FileBytes: 900})
		if err != nil {
			return false, fmt.Errorf("life %d: %w", life, err)
		}
		if m, err = r.verify(l); err != nil {
			return false, fmt.Errorf("life %d: %w", life, err)
		}
		names, err := disk.List("p")
		if want := 2 * len(l.Files()); len(names) != want && !(want == 0 && err != nil) {
			return false, fmt.Errorf("cycle %d: %d files of %d are left: %v", life, len(names), want, names)
		}
		if err := l.Close(); err != nil {
			return false, err
		}
		if life == 0 {
			cut = 1 + rng.Int64N(cut+1)
		}
	}
	return ended, nil
}

// TestCrash cuts the power at every call of the disk, one after another, for
// several seeds, and twice more afterwards at random calls. DYNO_LONG=1 runs
// more seeds, and DYNO_CRASH_SEEDS sets their number.
func TestCrash(t *testing.T) {
	seeds := uint64(2)
	if os.Getenv("DYNO_LONG") != "" {
		seeds = 200
	}
	if n, err := strconv.ParseUint(os.Getenv("DYNO_CRASH_SEEDS"), 10, 64); err == nil {
		seeds = n
	}
	cuts := 0
	for seed := range seeds {
		for cut := int64(1); ; cut++ {
			ended, err := lives(seed, cut)
			if err != nil {
				t.Fatalf("seed %d, power cut at call %d: %v", seed, cut, err)
			}
			cuts++
			if ended {
				break
			}
		}
	}
	t.Logf("%d power cuts", cuts)
}

// TestStaleCheckpoint cuts the power during a checkpoint, appends the same entries again as the offloader does, and
// cuts the power again before the second checkpoint record is written. The first record must not become valid again.
func TestStaleCheckpoint(t *testing.T) {
	seeds := uint64(1000)
	if os.Getenv("DYNO_LONG") != "" {
		seeds = 3000
	}
	for seed := range seeds {
		if err := staleCheckpoint(seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func staleCheckpoint(seed uint64) error {
	disk, m := vfs.NewMem(seed), &model{}
	entries := func(n int) (es []Entry) {
		for range n {
			es = append(es, m.next(1, false, 1, 5, 100), m.next(2, false, 1, 5, 49))
		}
		return es
	}
	first := entries(1)
	m.state, m.staged = []byte("one"), 0
	done := m.clone()
	again := entries(4) // their frame and the record share no more than one of two sectors
	next := m.checkpointed()
	next.entries = m.entries
	next.state = []byte("two")

	syncs := 0
	var after *vfs.Mem
	cut := func(at int) vfs.FS {
		return vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpDatasync {
				syncs++
			}
			if after == nil && syncs == at {
				after = disk.PowerCut(seed)
			}
			if after != nil {
				return vfs.Fault{Err: vfs.ErrPowerCut}
			}
			return vfs.Fault{}
		})
	}
	// The first run syncs the log and record of "one", the log of "two", and then the record of "two". The power is cut
	// at that last sync, so the frames before the record can be torn.
	l, err := Open(Options{FS: cut(4), Dir: "p"})
	if err := cmp.Or(err, l.Append(first), l.Checkpoint([]byte("one")), l.Append(again)); err != nil {
		return err
	}
	if err := l.Checkpoint([]byte("two")); !errors.Is(err, vfs.ErrPowerCut) {
		return fmt.Errorf("first power cut: %v", err)
	}
	disk, after, syncs = after, nil, 0
	l, err = Open(Options{FS: disk, Dir: "p"})
	if err != nil {
		return err
	}
	if l.Last() == next.last().Index {
		return next.check(l)
	}
	if err := cmp.Or(done.check(l), l.Append(again)); err != nil {
		return err
	}
	l, err = Open(Options{FS: disk.PowerCut(seed + 1), Dir: "p"})
	if err != nil {
		return err
	}
	return done.check(l)
}

// TestCrashInRemoval cuts the power at every disk call of a removal. Open must then find either the whole log or an
// empty, usable one.
func TestCrashInRemoval(t *testing.T) {
	for seed := range uint64(40) {
		ended := false
		for cut := int64(1); !ended; cut++ {
			whole, over, err := removed(seed, cut)
			ended = over
			if err != nil {
				t.Fatalf("seed %d, cut at call %d: %v", seed, cut, err)
			}
			if over && whole {
				t.Fatalf("seed %d: the log is still there", seed)
			}
		}
	}
}

func removed(seed uint64, cut int64) (whole, over bool, err error) {
	disk := vfs.NewMem(seed)
	l, err := Open(Options{FS: disk, Dir: "p", FileBytes: 900})
	if err != nil {
		return false, false, err
	}
	m := &model{}
	for range 4 {
		var list []Entry
		for range 5 {
			list = append(list, m.next(1, false, 2, 1, 200))
		}
		m.state = []byte("state")
		if err := errors.Join(l.Append(list), l.Checkpoint(m.state)); err != nil {
			return false, false, err
		}
	}
	m.staged = 0
	if err := l.Close(); err != nil {
		return false, false, err
	}
	var after *vfs.Mem
	calls := int64(0)
	faulty := vfs.NewFaulty(disk, func(vfs.Call) vfs.Fault {
		calls++
		if calls < cut {
			return vfs.Fault{}
		}
		if after == nil {
			after = disk.PowerCut(seed ^ uint64(cut)<<8)
		}
		return vfs.Fault{Err: vfs.ErrPowerCut}
	})
	err = Remove(faulty, "p")
	if after == nil {
		after, over = disk.PowerCut(seed), true
		if err != nil {
			return false, over, err
		}
	}
	for range 2 { // the second round checks a reopen
		if l, err = Open(Options{FS: after, Dir: "p", FileBytes: 900}); err != nil {
			return false, over, err
		}
		if err := l.Close(); err != nil {
			return false, over, err
		}
	}
	if l, err = Open(Options{FS: after, Dir: "p", FileBytes: 900}); err != nil {
		return false, over, err
	}
	defer l.Close()
	if l.Last() == 0 {
		names, err := after.List("p")
		if err == nil && len(names) > 0 {
			return false, over, fmt.Errorf("files are left: %v", names)
		}
		return false, over, nil
	}
	return true, over, m.check(l)
}

// TestKilledCheckpoint kills the process during the sync of a checkpoint, which the next process then reads from the
// page cache. The WAL is truncated up to the end that Open reports, so that end must survive a power cut.
func TestKilledCheckpoint(t *testing.T) {
	for seed := range uint64(100) {
		disk, m := vfs.NewMem(seed), &model{}
		syncs, killed := 0, false
		l, err := Open(Options{Dir: "p", FS: vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpDatasync && strings.HasSuffix(c.Name, idxSuffix) {
				syncs++
				killed = killed || syncs == 2
			}
			if killed {
				return vfs.Fault{Err: vfs.ErrPowerCut}
			}
			return vfs.Fault{}
		})})
		for n := 0; n < 2 && err == nil; n++ {
			if err = l.Append([]Entry{m.next(1, false, 1, 1, 100), m.next(1, false, 1, 1, 100)}); err == nil {
				err = l.Checkpoint([]byte("state"))
			}
		}
		if !killed || !errors.Is(err, vfs.ErrPowerCut) {
			t.Fatalf("%d syncs: %v", syncs, err)
		}
		again, err := Open(Options{Dir: "p", FS: disk})
		if err != nil {
			t.Fatal(err)
		}
		last := again.Last()
		if cut, err := Open(Options{Dir: "p", FS: disk.PowerCut(seed), AtLeast: last}); err != nil ||
			cut.Last() != last {
			t.Fatalf("seed %d: the files ended at %d: %v", seed, last, err)
		}
	}
}

// TestLostCheckpoint fails each sync in turn the way Linux does: unwritten data stays in the page cache, marked clean.
// The next Open in the same boot must trust only the disk, and everything it recovers or appends must survive a power
// cut.
func TestLostCheckpoint(t *testing.T) {
	for nth := int64(1); ; nth++ {
		disk, m := vfs.NewMem(1), &model{}
		failing := vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
			if c.Op != vfs.OpDatasync || c.Nth != nth {
				return vfs.Fault{}
			}
			return vfs.Fault{Err: errors.Join(syscall.EIO, disk.Lose(c.Name))}
		})
		l := mustOpen(t, failing, 900)
		var err error
		for n := 0; n < 8 && err == nil; n++ {
			m.state = fmt.Appendf(nil, "state %d", n)
			if err = l.Append([]Entry{m.next(1, false, 1, 1, 200), m.next(2, false, 1, 1, 30)}); err == nil {
				err = l.Checkpoint(m.state)
			}
		}
		if err == nil {
			if nth < 16 {
				t.Errorf("the test made only %d syncs", nth-1)
			}
			return
		}
		if !errors.Is(err, ErrFailed) || !errors.Is(err, syscall.EIO) {
			t.Fatalf("sync %d failed: %v", nth, err)
		}
		again := mustOpen(t, disk, 900)
		last := again.Last()
		if cut, err := Open(Options{Dir: "p", FS: disk.Crash(1), AtLeast: last}); err != nil || cut.Last() != last {
			t.Fatalf("sync %d failed, the files ended at %d: %v", nth, last, err)
		}
		left := m.entries[last:]
		if err := cmp.Or(again.Append(left), again.Checkpoint(m.state)); err != nil {
			t.Fatalf("sync %d failed, after that: %v", nth, err)
		}
		m.staged = 0
		if err := m.check(mustOpen(t, disk.PowerCut(1), 900)); err != nil {
			t.Fatalf("sync %d failed, after that and a power cut: %v", nth, err)
		}
	}
}
