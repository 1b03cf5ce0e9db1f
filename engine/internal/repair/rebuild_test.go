package repair

import (
	"log/slog"
	"path"
	"strings"
	"testing"
	"testing/synctest"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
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

// startRebuild returns a job whose new files must reach the end of the log.
func (n *testNode) startRebuild() *job {
	j := &job{settings: *n.open.Settings(), through: n.entry(batches - 1).Lo}
	j.needsRebuild(store.ErrCorrupt)
	n.t.Cleanup(j.abandonRebuild)
	return j
}

// The local copy of the batch at offset 4 is damaged.
func TestRebuildCopiesOnlyCommittedEntries(t *testing.T) {
	uncommitted := sending(func(n *testNode, c *admin.Copied) { c.Committed = n.entry(3).Lo })
	for name, tt := range map[string]struct {
		peers [2]peer
		state string
		end   ids.Offset
	}{
		"a node has committed the entry": {[2]peer{uncommitted, healthy}, Repairing, batches},
		"no node has committed it":       {[2]peer{uncommitted, lacking}, Lost, 4},
		"a silent node may have it":      {[2]peer{uncommitted, down}, Waiting, 4},
	} {
		simulate(t, name, func(t *testing.T) {
			n := startNode(t)
			n.peers = tt.peers
			n.damage(hostingtest.WALDir, 4)
			j := n.startRebuild()
			_, err := n.r.turn(t.Context(), j, n.target())
			n.must(err)
			if _, end := j.files.End(); end != tt.end || j.rebuild.state != tt.state {
				t.Errorf("the new files end at offset %d, want %d; the rebuild is %+v", end, tt.end, j.rebuild)
			}
			if closing := n.open.CloseCause() != nil; closing != (tt.end == batches) {
				t.Errorf("the replica is being closed: %t", closing)
			}
		})
	}
}

func TestRebuildReplacesTheFilesOfTheClosedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.peers[1] = healthy
		n.damage(hostingtest.WALDir, 4)
		j := n.startRebuild()
		_, err := n.r.turn(t.Context(), j, n.target())
		n.must(err)
		if n.r.Stats().Rebuilds != 0 {
			t.Fatal("the files were replaced while the replica was open")
		}
		n.must(n.CloseDamaged(n.open, n.spec))
		_, err = n.r.turn(t.Context(), j, n.target())
		n.must(err)
		if n.r.Stats().Rebuilds != 1 || !n.Damaged(n.group).MayReopen() {
			t.Fatalf("the rebuild has not finished: %+v", j.rebuild)
		}
		n.Verify(n.Host(n.spec), 0, batches)
	})
}

// The new files must start after entry 5, which the local files still hold.
func TestStartOfTheNewFiles(t *testing.T) {
	startingAt := func(index ids.LogIndex) peer {
		return sending(func(_ *testNode, c *admin.Copied) { c.Start = &admin.Position{Index: index, Term: 1} })
	}
	for name, tt := range map[string]struct {
		peers [2]peer
		own   store.Boundary
		want  ids.LogIndex // 0 if the files get no start
	}{
		"the second node starts late enough": {peers: [2]peer{startingAt(4), startingAt(5)}, want: 5},
		"no node starts late enough":         {peers: [2]peer{startingAt(4), lacking}},
		"the replica has its own start":      {[2]peer{startingAt(7), down}, store.Boundary{Index: 5, Term: 1}, 5},
		"its own start is too early":         {[2]peer{startingAt(7), down}, store.Boundary{Index: 4, Term: 1}, 7},
	} {
		simulate(t, name, func(t *testing.T) {
			n := startNode(t)
			n.peers = tt.peers
			j := n.startRebuild()
			j.startAfter = 5
			j.ownStart = tt.own
			_, err := n.r.rebuildSome(t.Context(), j, n.target())
			n.must(err)
			if start, _ := j.files.Bounds(); start.Index != tt.want || j.begun != (tt.want > 0) {
				t.Errorf("the new files start after entry %d, want %d; begun: %t", start.Index, tt.want, j.begun)
			}
		})
	}
}

// fixedFree is a file system that reports a given amount of free space.
type fixedFree struct {
	vfs.FS
	free *int64
}

func (f fixedFree) Free(string) (int64, error) { return *f.free, nil }

func TestRebuildLeavesRoomForTheWAL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		spare := spareSegments * n.Storage.WAL.RecordBytesMax()
		free, storage := spare, n.Storage
		n.r.Attach(&hosting.Storage{WAL: storage.WAL, FS: fixedFree{storage.FS, &free}, Dir: storage.Dir,
			Shared: storage.Shared, Logger: storage.Logger})
		free += filesBytes(n.open.Files)
		j := n.startRebuild()
		_, err := n.r.turn(t.Context(), j, n.target())
		n.must(err)
		used := filesBytes(j.files)
		n.must(n.CloseDamaged(n.open, n.spec))
		for _, step := range []struct {
			name string
			free int64
			ok   bool
		}{
			{"the running rebuild leaves enough", spare, true},
			{"the running rebuild leaves too little", spare - 1, false},
			{"the deleted files have freed their space", spare + used, false},
			{"twice their space is free", spare + 2*used, true},
		} {
			free = step.free
			err := n.r.checkRoom(j, n.target())
			if (err == nil) != step.ok || err != nil && j.files != nil {
				t.Errorf("%s: got %v; the new files are kept: %t", step.name, err, j.files != nil)
			}
		}
	})
}
