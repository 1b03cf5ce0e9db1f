package wal_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dyno/wal"
	"dyno/wal/vfs"
)

// salvageRun damages one log again and again, and restores it from the model each time.
type salvageRun struct {
	rng  *rand.Rand
	disk *vfs.Mem
	want model

	salvaged, refused int
}

func (r *salvageRun) open() (*wal.Log, error) {
	o := small(r.disk, "/wal")
	o.Salvage = true
	return wal.Open(o)
}

// write submits random records. Like Raft, it never reuses an index within one term.
func (r *salvageRun) write(l *wal.Log, steps int) error {
	d := newLoad(l, r.want, r.rng)
	for id := range r.want {
		d.term = max(d.term, r.want.termOf(id, r.want[id].last())) + 1
	}
	d.term += 1000 * uint64(r.salvaged+r.refused)
	for range steps {
		if err := d.run(1); err != nil {
			return err
		}
		if n := len(d.history); n > 0 && d.history[n-1].Kind != wal.KindEntry {
			d.term++
		}
	}
	r.want = d.now
	return nil
}

// damage flips a bit, zeroes a sector, or truncates or deletes a segment that holds records. If spareTail is set, it
// does not damage the newest segment.
func (r *salvageRun) damage(spareTail bool) {
	names, _ := r.disk.List("/wal")
	names = slices.DeleteFunc(names, func(name string) bool {
		f, _ := r.disk.Open("/wal/" + name)
		defer f.Close()
		var b [48]byte
		_, _ = f.ReadAt(b[:], 0)
		return !strings.HasSuffix(name, ".wal") || fmt.Sprintf("%016x.wal", b[40]) != name
	})
	if spareTail {
		names = names[:len(names)-1]
	}
	if len(names) == 0 {
		return
	}
	name, pos := "/wal/"+names[r.rng.IntN(len(names))], r.rng.Int64N(64<<10)
	f, _ := r.disk.Open(name)
	defer f.Close()
	switch size, _ := f.Size(); r.rng.IntN(8) {
	case 0:
		_ = r.disk.Remove(name)
	case 1:
		_ = f.Truncate(min(pos, size))
	case 2, 3, 4:
		_, _ = f.WriteAt(make([]byte, 512<<r.rng.IntN(4)), pos/4096*4096)
	default:
		flip(r.disk, name, pos%size, 1<<r.rng.IntN(8))
	}
}

// restore checks that the log knows its streams and that Damaged is exact. It then restores the damaged entries.
func (r *salvageRun) restore(l *wal.Log) error {
	if got, want := slices.Sorted(slices.Values(l.Streams())),
		slices.Sorted(maps.Keys(r.want)); !slices.Equal(got, want) {
		return fmt.Errorf("streams %v, want %v", got, want)
	}
	for id, s := range r.want {
		if in, _ := l.Info(id); in != s.info() {
			return fmt.Errorf("stream %d is %+v, want %+v", id, in, s.info())
		}
	}
	for _, run := range l.Damaged() {
		var copies []wal.Record
		for i := run.First; i <= run.Last; i++ {
			if v, err := l.Verify(run.Stream, i, i+1, 0); err != nil || len(v.Damaged) != 1 || v.Damaged[0].Index != i {
				return fmt.Errorf("entry %d of stream %d is listed as damaged, but Verify returns %+v, %v",
					i, run.Stream, v, err)
			}
			e := r.want[run.Stream].entries[i-r.want[run.Stream].first]
			copies = append(copies,
				wal.Record{Stream: run.Stream, Type: e.typ, Index: i, Term: e.term, Data: []byte(e.data)})
		}
		if _, known, _ := l.Remains(run.Stream, run.First); known {
			wrong := copies[0]
			wrong.Data = append([]byte("x"), wrong.Data...)
			if err := l.Restore([]wal.Record{wrong}); !errors.Is(err, wal.ErrWrongCopy) {
				return fmt.Errorf("a wrong copy was answered with %v", err)
			}
		}
		if err := l.Restore(copies); err != nil {
			return err
		}
	}
	got, err := modelOf(l)
	if err == nil && got.diff(r.want) != "" {
		err = errors.New(got.diff(r.want))
	}
	return err
}

// releaseAll rewrites all entries, whether they are damaged or not, and releases the segments that held them.
func releaseAll(l *wal.Log) error {
	for range l.Stats().Segments - 1 {
		in, _ := l.Oldest()
		for _, run := range in.Runs {
			if err := l.Rewrite(run.Stream, run.First, run.Last); err != nil {
				return err
			}
		}
		if err := l.Release(in.Seq); err != nil {
			return err
		}
	}
	return nil
}

// cycle writes to the log, damages it while it is closed, and returns the log after it has been restored. Damage that a
// catalog covers must be salvaged. Other damage may be refused, in which case the cycle is undone.
func (r *salvageRun) cycle(l *wal.Log) (*wal.Log, error) {
	stale, spareTail := r.rng.IntN(3) == 0, r.rng.IntN(3) > 0
	covered := !stale && spareTail
	err := errors.Join(r.write(l, 20+r.rng.IntN(60)), l.SaveCatalog())
	if stale {
		// Without a current catalog, damage to the last frames cannot be told from a torn write.
		err, spareTail = errors.Join(err, r.write(l, r.rng.IntN(80))), true
	}
	if err = errors.Join(err, l.Close()); err != nil {
		return nil, err
	}
	intact := r.disk.Crash(0)
	r.damage(spareTail)
	l, err = r.open()
	if errors.Is(err, wal.ErrCorrupt) && !covered {
		r.refused++
		r.disk = intact
		return r.open()
	}
	if err != nil {
		return nil, err
	}
	r.salvaged++
	if r.rng.IntN(3) == 0 { // the damaged entries must outlive their segments
		if err = errors.Join(releaseAll(l), l.Close()); err != nil {
			return nil, err
		}
		if l, err = r.open(); err != nil {
			return nil, err
		}
	}
	return l, r.restore(l)
}

func salvageCycles(seed uint64) (r *salvageRun, err error) {
	r = &salvageRun{rng: rand.New(rand.NewPCG(seed, 1)), disk: vfs.NewMem(seed), want: model{}}
	l, err := r.open()
	for i := 0; i < 4 && err == nil; i++ {
		l, err = r.cycle(l)
	}
	if l != nil {
		err = errors.Join(err, l.Close())
	}
	return r, err
}

// TestSalvage checks that a salvaged log has exactly the streams, hard states and entries that were written.
func TestSalvage(t *testing.T) {
	t.Parallel()
	refused := 0
	for seed := range uint64(*crashSeeds / 10) {
		r, err := salvageCycles(seed)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		refused += r.refused
	}
	if refused == 0 {
		t.Error("no damage was beyond a salvage")
	}
}

// A sector that the disk cannot read costs only the entries in its page.
func TestSalvageBadSector(t *testing.T) {
	t.Parallel()
	disk := filled(t)
	l := mustOpen(t, small(disk, "/wal"))
	must(t, errors.Join(l.SaveCatalog(), l.Close()))
	o := small(vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpRead && c.Name == segment(1) && c.Off <= 20_000 && 20_000 < c.Off+c.Len {
			return vfs.Fault{Err: syscall.EIO}
		}
		return vfs.Fault{}
	}), "/wal")
	o.Salvage = true
	if got := mustOpen(t, o).Damaged(); len(got) != 1 || got[0].Last-got[0].First > 5 {
		t.Errorf("damaged entries: %+v", got)
	}
}

// Files that are deleted while the log is open come back, including the segment that is being written.
func TestCheckFiles(t *testing.T) {
	t.Parallel()
	disk := filled(t)
	l := mustOpen(t, small(disk, "/wal"))
	want, err := modelOf(l)
	must(t, err)
	names := []string{"/wal/FORMAT"}
	for n := range int(l.Stats().Segments) {
		names = append(names, segment(n+1))
	}
	for _, name := range names {
		must(t, disk.Remove(name))
	}
	files, err := l.CheckFiles()
	if must(t, err); len(files.Recreated) != len(names) {
		t.Errorf("recreated %v, want %v", files.Recreated, names)
	}
	got, err := modelOf(mustOpen(t, small(disk.Crash(1), "/wal")))
	if must(t, err); got.diff(want) != "" {
		t.Error(got.diff(want))
	}
}

// The file of the next segment may be deleted long before the log uses it. Later records must survive a crash.
func TestCheckFilesOfNextSegment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem(1)
		l := mustOpen(t, small(disk, "/wal"))
		must(t, do(l, entries(1, 1, 2, 1, 1000)...))
		synctest.Wait()
		must(t, disk.Remove(segment(2)))
		_, err := l.CheckFiles()
		must(t, errors.Join(err, do(l, entries(1, 2, 201, 1, 1000)...)))
		want, err := modelOf(l)
		must(t, err)
		got, err := modelOf(mustOpen(t, small(disk.Crash(1), "/wal")))
		if must(t, err); got.diff(want) != "" {
			t.Error(got.diff(want))
		}
	})
}

// A file may be deleted before CheckFiles notices. The log then still shares or releases the segment, and replaces a
// deleted spare.
func TestDeletedFilesDoNotStopTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem(1)
		l := mustOpen(t, small(disk, "/wal"))
		must(t, do(l, entries(1, 1, 201, 1, 1000)...))
		synctest.Wait()
		names, err := disk.List("/wal")
		spare := slices.IndexFunc(names, func(name string) bool { return strings.Contains(name, "spare") })
		if must(t, err); spare < 0 {
			t.Fatalf("there is no spare among %v", names)
		}
		must(t, errors.Join(disk.Remove(segment(1)), disk.Remove(segment(2)), disk.Remove("/wal/"+names[spare])))
		must(t, l.Share(1))
		if size, err := disk.Stat(strings.TrimSuffix(segment(1), ".wal") + ".shared"); err != nil || size != 64<<10 {
			t.Errorf("the shared segment has %d bytes: %v", size, err)
		}
		must(t, do(l, wal.Record{Stream: 1, Kind: wal.KindTruncateBefore, Index: 200, Term: 1}))
		must(t, errors.Join(l.Release(1), l.Release(2)))
		must(t, do(l, entries(1, 201, 501, 1, 1000)...))
		synctest.Wait()
		must(t, l.Err())
		wantEntries(t, mustOpen(t, small(disk.Crash(1), "/wal")), 1, 200, 501, 1, 1000)
	})
}

// withLostNewestSegment calls check with the options of several logs of 80 entries that have lost segment 2, the
// newest segment, before a crash.
func withLostNewestSegment(t *testing.T, check func(what string, o wal.Options)) {
	truncate := func(disk vfs.FS, name string) error {
		f, err := disk.Open(name)
		if err != nil {
			return err
		}
		return errors.Join(f.Truncate(0), f.Datasync(), f.Close())
	}
	for name, lose := range map[string]func(vfs.FS, string) error{"deleted": vfs.FS.Remove, "truncated": truncate} {
		for _, restarted := range []bool{false, true} {
			disk := vfs.NewMem(1)
			l := mustOpen(t, small(disk, "/wal"))
			must(t, errors.Join(do(l, entries(1, 1, 11, 1, 1000)...), l.SaveCatalog()))
			must(t, do(l, entries(1, 11, 81, 1, 1000)...))
			if disk = disk.Crash(1); restarted {
				mustOpen(t, small(disk, "/wal"))
				disk = disk.Crash(1)
			}
			must(t, errors.Join(lose(disk, segment(2)), disk.SyncDir("/wal")))
			o := small(disk, "/wal")
			o.Salvage = true
			check(fmt.Sprintf("%s, restarted %v", name, restarted), o)
		}
	}
}

// The newest segment is in no catalog yet. If its file is lost before a crash, Open must not take the previous segment
// for the end of the log.
func TestLostNewestSegment(t *testing.T) {
	t.Parallel()
	withLostNewestSegment(t, func(what string, o wal.Options) {
		if _, err := wal.Open(o); !errors.Is(err, wal.ErrCorrupt) || !strings.Contains(err.Error(), segment(2)) {
			t.Errorf("%s: Open returned %v, want damage of %s", what, err, segment(2))
		}
		if err := wal.Dump(io.Discard, o.FS, "/wal", wal.DumpOptions{}); !errors.Is(err, wal.ErrCorrupt) {
			t.Errorf("%s: Dump returned %v, want %v", what, err, wal.ErrCorrupt)
		}
	})
}

// The pool deletes the prepared segment if the disk has no space for its zeros. That segment is not lost.
func TestDiscardedNextSegment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem(1)
		faulty := vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpWrite && c.Name == segment(2) {
				return vfs.Fault{Err: syscall.ENOSPC}
			}
			if c.Op == vfs.OpWrite && c.Len >= zeroPiece { // the log takes segment 1 before the spares are filled
				time.Sleep(10 * time.Millisecond)
			}
			return vfs.Fault{}
		})
		l := mustOpen(t, wal.Options{FS: faulty, Dir: "/wal", SegmentBytes: 4 << 20})
		must(t, do(l, entries(1, 1, 11, 1, 1000)...))
		time.Sleep(time.Minute)
		if _, err := disk.Stat(segment(2)); err == nil {
			t.Fatal("the pool has kept the segment")
		}
		must(t, disk.SyncDir("/wal"))
		wantEntries(t, mustOpen(t, small(disk.Crash(1), "/wal")), 1, 1, 11, 1, 1000)
	})
}

// After a clean shutdown, the prepared segment is known to be empty, and the list of segments is only a safeguard.
func TestHarmlessLostFiles(t *testing.T) {
	t.Parallel()
	for _, name := range []string{segment(2), "/wal/NEWEST"} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewMem(1)
			l := mustOpen(t, small(disk, "/wal"))
			must(t, do(l, entries(1, 1, 11, 1, 1000)...))
			synctest.Wait()
			must(t, errors.Join(l.Close(), disk.Remove(name)))
			wantEntries(t, mustOpen(t, small(disk, "/wal")), 1, 1, 11, 1, 1000)
		})
	}
}

// A bad sector under the list of segments or under a catalog fails reads and writes until the file is replaced.
func TestBadSectorUnderSafeguard(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"/wal/NEWEST", "/wal/CATALOG-0", "/wal/CATALOG-1"} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewMem(1)
			l := mustOpen(t, small(disk, "/wal"))
			must(t, errors.Join(do(l, entries(1, 1, 11, 1, 1000)...), l.SaveCatalog(), l.SaveCatalog(), l.Close()))
			var replaced atomic.Bool
			l = mustOpen(t, small(vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
				if c.Name == name && c.Op == vfs.OpRemove {
					replaced.Store(true)
				}
				if c.Name == name && !replaced.Load() && (c.Op == vfs.OpRead || c.Op == vfs.OpWrite) {
					return vfs.Fault{Err: syscall.EIO}
				}
				return vfs.Fault{}
			}), "/wal"))
			must(t, errors.Join(do(l, entries(1, 11, 21, 1, 1000)...), l.SaveCatalog(), l.SaveCatalog()))
			wantEntries(t, l, 1, 1, 21, 1, 1000)
			must(t, l.Close())
			if size, err := disk.Stat(name); size == 0 || !replaced.Load() {
				t.Errorf("%s was not replaced: %v", name, err)
			}
		})
	}
}
