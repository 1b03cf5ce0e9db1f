package store

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"dyno/engine/ids"
	"dyno/wal/vfs"
)

// damageEveryBatch truncates or overwrites the data files, and returns the entries that Verify then reports.
func damageEveryBatch(t *testing.T, disk vfs.FS, l *Log) (damaged []ids.LogIndex) {
	t.Helper()
	for i, name := range slices.Sorted(maps.Keys(readAll(t, disk))) {
		if !strings.HasSuffix(name, logSuffix) {
			continue
		}
		f, err := disk.Open("p/" + name)
		if size, _ := disk.Stat("p/" + name); err == nil && i%4 == 1 {
			_, err = f.WriteAt(make([]byte, size), 0)
		} else if err == nil {
			err = f.Truncate(10)
		}
		if err = cmp.Or(err, f.Datasync(), f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	for at := l.First(); at <= l.Last(); {
		v, err := l.Verify(at, l.Last()+1, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range v.Damaged {
			damaged = append(damaged, d.Entry)
		}
		at = v.Next
	}
	return damaged
}

// repairIsDurable repairs every batch of a log, first with wrong copies, and then cuts the power.
func repairIsDurable(t *testing.T) error {
	disk := vfs.NewMem(1)
	m := filled(t, disk)
	l := mustOpen(t, disk, 400)
	defer l.Close()
	damaged := damageEveryBatch(t, disk, l)
	if suspect, err := l.CheckFiles(nil); len(damaged) != len(m.batches()) || len(suspect) == 0 || err != nil {
		t.Fatalf("%d of %d batches are reported; truncated files: %v, %v", len(damaged), len(m.batches()), suspect, err)
	}
	for k, index := range damaged {
		good := m.entries[index-1]
		flipped, other := good, good
		flipped.Data = slices.Clone(good.Data)
		flipped.Data[len(good.Data)-1] ^= 1
		other.Data = m.entries[damaged[(k+1)%len(damaged)]-1].Data
		for _, wrong := range []Entry{flipped, other} {
			if err := l.Repair([]Entry{wrong}); !errors.Is(err, ErrBadBatch) {
				return fmt.Errorf("a wrong copy of entry %d was answered with %v", index, err)
			}
		}
		if err := l.Repair([]Entry{good}); err != nil {
			return err
		}
	}
	return reread(t, disk.Crash(1), m)
}

// rebuild fills a new log with what Salvage finds, and takes all other entries from the model. It returns the number of
// entries that it took from the model.
func rebuild(disk vfs.FS, m *model) (fetched int, err error) {
	o := Options{FS: disk, Dir: "p", FileBytes: 600}
	l, err := Rebuild(o)
	if err != nil {
		return 0, err
	}
	for at := ids.LogIndex(1); at <= m.last().Index && err == nil; at = l.Staged().Index + 1 {
		var got Salvaged
		if got, err = Salvage(o, at, m.last().Index+1, 300); len(got.Entries) == 0 {
			got.Entries, fetched = m.entries[at-1:at], fetched+1
		}
		err = cmp.Or(err, l.Append(got.Entries))
	}
	if err = cmp.Or(err, l.Checkpoint(m.state)); err != nil {
		return 0, cmp.Or(err, l.Close())
	}
	return fetched, l.Replace()
}

// A flipped bit anywhere in the files costs only the entries of one batch or of one index frame.
func TestRebuild(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem(1)
	m := filled(t, disk)
	files := readAll(t, disk)
	for name, b := range files {
		for i := 0; i < len(b); i += 61 {
			b[i] ^= 1
			disk := writeAll(t, files)
			b[i] ^= 1
			fetched, err := rebuild(disk, m)
			if err = cmp.Or(err, reread(t, disk, m)); err != nil || fetched > 5 {
				t.Fatalf("%s byte %d: %d entries were fetched: %v", name, i, fetched, err)
			}
		}
	}
	got, err := SalvageCheckpoint(Options{FS: disk, Dir: "p"})
	if err != nil || got.Start == nil || *got.Start != (Boundary{}) || got.Last != m.last().Index ||
		string(got.State) != string(m.state) {
		t.Errorf("checkpoint %+v, %v", got, err)
	}
}

func TestReplaceKeepsTheOldLogIfANewFileIsDamaged(t *testing.T) {
	whole := vfs.NewMem(1)
	m := filled(t, whole)
	truncate := func(disk vfs.FS, name string) error {
		f, err := disk.Open(name)
		if err != nil {
			return err
		}
		return cmp.Or(f.Truncate(1), f.Close())
	}
	for _, suffix := range []string{logSuffix, idxSuffix} {
		for what, damage := range map[string]func(vfs.FS, string) error{"deleted": vfs.FS.Remove, "cut": truncate} {
			disk := whole.Crash(0)
			l, err := Rebuild(Options{FS: disk, Dir: "p", FileBytes: 600})
			if err != nil {
				t.Fatal(err)
			}
			if err := cmp.Or(l.Append(m.entries), l.Checkpoint(m.state)); err != nil {
				t.Fatal(err)
			}
			if err := damage(disk, l.view.Load().files[0].key.path+suffix); err != nil {
				t.Fatal(err)
			}
			if err := l.Replace(); !errors.Is(err, ErrCorrupt) {
				t.Errorf("the first %s file is %s: Replace returns %v, want ErrCorrupt", suffix, what, err)
			}
			if err := reread(t, disk, m); err != nil {
				t.Errorf("the first %s file is %s: %v", suffix, what, err)
			}
		}
	}
}

// replacementIsAtomic cuts the power before each disk call of a rebuild. No entry may be lost.
func replacementIsAtomic(t *testing.T) error {
	whole := vfs.NewMem(1)
	m := filled(t, whole)
	for cut := int64(1); ; cut++ {
		disk := whole.Crash(0)
		var after *vfs.Mem
		changes := int64(0)
		_, err := rebuild(vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpRemove || c.Op == vfs.OpRename || c.Op == vfs.OpSyncDir {
				if changes++; changes == cut {
					after = disk.PowerCut(uint64(cut))
				}
			}
			return vfs.Fault{}
		}), m)
		if after == nil {
			return err
		}
		if err := reread(t, after, m); err != nil {
			return fmt.Errorf("cut %d: %w", cut, err)
		}
		for name := range readAll(t, after) {
			if !strings.HasPrefix(name, "0") {
				return fmt.Errorf("cut %d: %s is left over", cut, name)
			}
		}
	}
}

// A batch that is appended without its data fails only the reads that need it, until it is repaired.
func TestAppendDamaged(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem(1)
	m := filled(t, disk)
	l := mustOpen(t, disk, 400)
	defer l.Close()
	base := m.last().End
	lost, next := m.next(1, false, 2, 500, 100), m.next(1, false, 2, 501, 100)
	ref := Ref{Base: base, End: base + 2, MaxTimestampMS: batchMS(lost.Data)}
	ref.Index, ref.Term, ref.Bytes = uint64(lost.Index), uint64(lost.Term), int64(len(lost.Data))
	if err := cmp.Or(l.AppendDamaged([]Ref{ref}), l.Append([]Entry{next}), l.Checkpoint(m.state)); err != nil {
		t.Fatal(err)
	}
	m.staged = 0
	_, lostErr := l.ReadOffset(base, 1, true)
	if _, err := l.ReadOffset(base+2, 1, true); err != nil || !errors.Is(lostErr, ErrCorrupt) {
		t.Errorf("reading the damaged batch: %v; reading the next batch: %v", lostErr, err)
	}
	if err := cmp.Or(l.Repair([]Entry{lost}), m.check(l)); err != nil {
		t.Error(err)
	}
}
