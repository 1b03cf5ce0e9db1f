package repair

import (
	"log/slog"
	"path"
	"strings"
	"testing"

	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/store"
	"dyno/wal/vfs"
)

// A rebuild may start after a lost carrier only if no live record precedes the carrier. The offsets that the carrier
// describes do not matter: they can expire while the repair asks the other nodes.
func TestDropObsoleteKeepsLiveRecords(t *testing.T) {
	n := hostingtest.Start(t, vfs.NewMem(1), 1<<20)
	r := n.Host(hostingtest.Spec(0))
	n.Fill(r, 10, 100)
	if _, err := r.DeleteRecords(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	if err := r.Files.TruncateAll(store.Boundary{Index: 4, Term: 1, End: 3}, nil); err != nil { // for the entry's term
		t.Fatal(err)
	}
	drop := func(flaws ...flaw) store.Boundary {
		j := job{left: flaws}
		new(Repairer).dropObsolete(&j, &target{open: r})
		return j.ownStart
	}
	carrier := flaw{span: span{4, 5}, cold: true, unwanted: true, from: 0, to: 2, base: 8, end: 8}
	if start := drop(carrier); start.Index > 0 {
		t.Errorf("the rebuild starts at %+v, after live records", start)
	}
	carrier.base, carrier.end = 3, 3
	if start := drop(carrier); start.End != 3 {
		t.Errorf("the rebuild starts at %+v, want offset 3", start)
	}
	if start := drop(carrier, flaw{span: span{10, 11}, from: 8, to: 9}); start.Index > 0 {
		t.Errorf("the rebuild starts at %+v, and would close a replica with a lost entry in its WAL", start)
	}
}

func TestRebuildStartsAgainIfANewFileIsDeleted(t *testing.T) {
	disk := vfs.NewMem(1)
	n := hostingtest.Start(t, disk, 1<<20)
	open := n.Host(hostingtest.Spec(0))
	n.Fill(open, 30, pieceBytes/10)
	if err := datadir.Format(disk, "data", datadir.Meta{ClusterID: "test", NodeID: 1}); err != nil {
		t.Fatal(err)
	}
	data, err := datadir.Open(disk, "data", "test", 1)
	if err != nil {
		t.Fatal(err)
	}
	r := New(Config{Dir: data, Replicas: n.Manager, Log: slog.New(slog.DiscardHandler)})
	r.Attach(n.Storage)
	j := &job{settings: *open.Settings(), through: open.Group.Status().Applied}
	j.needsRebuild(store.ErrCorrupt)
	defer j.abandonRebuild()
	replica := &target{group: hostingtest.Spec(0).Placement.Group, topic: open.Topic, open: open}

	dir, deleted := n.Storage.PartitionDir(open.Topic, 0), false
	for steps := 0; j.files == nil || j.files.Last() < j.through; steps++ {
		_, err := r.rebuildSome(t.Context(), j, replica)
		if steps == 20 {
			t.Fatalf("the rebuild does not finish: %v", err)
		}
		names, _ := disk.List(dir)
		for _, name := range names {
			if err != nil && strings.HasPrefix(name, "rebuilt-") {
				t.Errorf("the failed attempt leaves %s, whose space the next attempt may need", name)
			}
			if !deleted && strings.HasPrefix(name, "rebuilt-") && strings.HasSuffix(name, ".log") {
				deleted = disk.Remove(path.Join(dir, name)) == nil
			}
		}
	}
	if _, err := j.files.CheckFiles(nil); !deleted || err != nil {
		t.Errorf("a file was deleted: %t; the check of the new files returns %v", deleted, err)
	}
}
