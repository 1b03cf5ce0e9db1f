package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/engine/internal/datadir"
	"dyno/wal/vfs"
)

// fileFault is something that an operator does to one file or directory of node 1.
type fileFault struct {
	name    string // see numberNames
	older   bool   // an older copy replaces the file; otherwise the file is deleted
	running bool
}

func (f fileFault) String() string {
	return fmt.Sprintf("%s,older=%t,running=%t", strings.ReplaceAll(f.name, "/", ":"), f.older, f.running)
}

// readTree returns the content of all files of a disk, by name.
func readTree(disk *vfs.Mem) map[string][]byte {
	files := map[string][]byte{}
	for line := range strings.Lines(disk.Tree()) {
		name := strings.Fields(line)[0]
		files[name], _ = datadir.ReadFile(disk, name)
	}
	return files
}

var generatedName = regexp.MustCompile(`[0-9a-f]{8,}`)

// numberNames lists all files and directories of a data directory under names that are the same in each run. For
// example, wal/N.wal#1 is the second segment.
func numberNames(files map[string][]byte) map[string]string {
	paths, names, counts := map[string]bool{}, map[string]string{}, map[string]int{}
	for name := range files {
		for ; strings.HasPrefix(name, testDir); name = path.Dir(name) {
			paths[name] = true
		}
	}
	for _, p := range slices.Sorted(maps.Keys(paths)) {
		kind := generatedName.ReplaceAllString(path.Join(".", strings.TrimPrefix(p, testDir)), "N")
		names[fmt.Sprint(kind, "#", counts[kind])] = p
		counts[kind]++
	}
	return names
}

// age makes node 1 change all of its files that can change, and returns their earlier content.
func (b *repairBed) age(records int) map[string][]byte {
	pass(3 * time.Second)
	old := readTree(b.mem[0])
	b.write(records)
	if err := b.nodes[0].meta.Compact(); err != nil {
		b.t.Fatal(err)
	}
	pass(6 * time.Second)
	return old
}

// replace deletes a file or directory of node 1, and puts the given files of that name or below that name in its
// place. It reports whether that has changed anything.
func (b *repairBed) replace(target string, old map[string][]byte) (changed bool) {
	disk := b.mem[0]
	before, err := readTree(disk), disk.RemoveAll(target)
	for name, content := range old {
		if name == target || strings.HasPrefix(name, target+"/") {
			err = errors.Join(err, disk.MkdirAll(path.Dir(name)),
				datadir.WriteFile(disk, path.Dir(name), path.Base(name), content))
		}
	}
	if err != nil {
		b.t.Fatal(err)
	}
	return !maps.EqualFunc(before, readTree(disk), bytes.Equal)
}

// dispensable matches the files whose loss need not be reported, because they hold neither records nor votes.
var dispensable = regexp.MustCompile(`LOCK|CATALOG|NEWEST|spare-|reserve|(scrub|marks|erase|meta.copy).json`)

// namesCause matches the problems and the errors that explain a missing or outdated file.
var namesCause = regexp.MustCompile(`Files missing or outdated|Data repaired|WAL replaced|WAL is missing|not formatted`)

// survive applies the fault. All nodes must then get all records, and the operator must have been told.
func (f fileFault) survive(b *repairBed) error {
	records := 100
	if strings.Contains(f.name, ".wal") {
		records = 5 // the segments of the older copy are still in use
	}
	old := b.age(records)
	if !f.older {
		old = nil
	}
	if !f.running {
		b.stop(1)
	}
	files := readTree(b.mem[0])
	target, exists := numberNames(files)[f.name]
	if !exists {
		return errNoSuchFile
	}
	content, isFile := files[target]
	unused := isFile && len(content) == 0 ||
		strings.HasSuffix(target, ".wal") && !bytes.Contains(content, recordValue(b.records-1))
	changed, told := b.replace(target, old), ""
	observe := func() {
		pass(6 * time.Second)
		told += fmt.Sprint(b.nodes[1].admin.Health().Problems)
	}
	if f.running {
		n := b.nodes[0]
		defer context.AfterFunc(n.life.Context(), func() { _ = n.Close() })() // as dyno serve does
		observe()
		b.write(100)
		observe()
		if err := b.nodes[0].Err(); err != nil && target != testDir && path.Base(target) != datadir.WALDir {
			return fmt.Errorf("the node has failed: %w", err)
		}
		_ = b.nodes[0].Close() // fails if the WAL is gone
	}
	if err := b.startLater(1)(); err != nil {
		if told += err.Error(); f.older || target != testDir && path.Base(target) != datadir.WALDir {
			return err
		}
		// The disk may only be unmounted, so the operator decides.
		if err := errors.Join(b.mem[0].RemoveAll(testDir), Format(b.mem[0], testDir, "bed", 1, Rejoin)); err != nil {
			return err
		}
		b.start(1)
	}
	observe()
	if changed && !unused && !dispensable.MatchString(f.name) && !namesCause.MatchString(told) {
		return fmt.Errorf("the status does not name the cause: %s", told)
	}
	return b.complete()
}

var errNoSuchFile = errors.New("the data directory has no such file")

// TestLostFiles runs a few cases of TestLongLostFiles.
func TestLostFiles(t *testing.T) {
	t.Parallel()
	for _, f := range []fileFault{
		{name: "meta.json#0"}, {name: "metadata#0"}, {name: "partitions#0"}, {name: "wal/FORMAT#0"},
		{name: "wal#0", older: true}, {name: "partitions#0", older: true, running: true},
		{name: ".#0", older: true, running: true}, {name: "wal#0", running: true},
		{name: "partitions/N-0/N-N.log#0", older: true, running: true},
	} {
		t.Run(f.String(), func(t *testing.T) {
			t.Parallel()
			if err := onRepairBed(t, 3, f.survive, scrubbing); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestLongLostFiles deletes each file and directory of one node, or replaces it with an older copy, while the node is
// stopped and while it runs.
func TestLongLostFiles(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("set DYNO_LONG=1")
	}
	for layout, set := range map[string][]func(*Config){"copied": {scrubbing}, "shared": {scrubbing, sharing}} {
		var names []string
		_ = onRepairBed(t, 3, func(b *repairBed) error {
			b.age(100)
			names = slices.Sorted(maps.Keys(numberNames(readTree(b.mem[0]))))
			return nil
		}, set...)
		for i := range 4 * len(names) {
			f := fileFault{name: names[i/4], older: i&1 != 0, running: i&2 != 0}
			t.Run(layout+"/"+f.String(), func(t *testing.T) {
				t.Parallel()
				if err := onRepairBed(t, 3, f.survive, set...); errors.Is(err, errNoSuchFile) {
					t.Skip(err) // the number of segments varies
				} else if err != nil {
					t.Error(err)
				}
			})
		}
	}
}
