package reclaim_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/internal/reclaim"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/wal/vfs"
)

// These tests reopen and remove replicas whose records have been offloaded to files.

const segmentBytes = 64 << 10

// hostWithFiles opens partition p with ten records in its files.
func hostWithFiles(t *testing.T, n *hostingtest.Node, p int) *hosting.Replica {
	t.Helper()
	r := n.Host(hostingtest.Spec(p))
	n.Fill(r, 10, 100)
	o := reclaim.NewOffloader(reclaim.Config{WAL: n.Storage.WAL, SegmentBytes: segmentBytes, Replicas: n.Manager})
	if err := o.Offload(r, r.Group.Status().Applied); err != nil {
		t.Fatal(err)
	}
	return r
}

func restart(t *testing.T, n *hostingtest.Node) *hostingtest.Node {
	t.Helper()
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	return hostingtest.Start(t, n.Storage.FS, segmentBytes)
}

// stored reports whether partition p has a WAL stream, and whether it has a directory.
func stored(n *hostingtest.Node, p int) (stream, dir bool) {
	s := hostingtest.Spec(p)
	_, stream = n.Storage.WAL.Info(uint64(s.Placement.Group))
	_, err := n.Storage.FS.Stat(n.Storage.PartitionDir(s.Topic, s.Number))
	return stream, err == nil
}

func TestReopenJoinsFilesAndWAL(t *testing.T) {
	n := hostingtest.Start(t, vfs.NewMem(1), segmentBytes)
	n.Fill(hostWithFiles(t, n, 0), 5, 100)
	n = restart(t, n)
	n.Verify(n.Host(hostingtest.Spec(0)), 0, 15)
}

// A replica whose files lack entries that were cut from the WAL does not open, and cannot be found.
// Its data stays until the metadata no longer places the replica here.
func TestLostFilesAreDamage(t *testing.T) {
	n, s := hostingtest.Start(t, vfs.NewMem(1), segmentBytes), hostingtest.Spec(0)
	hostWithFiles(t, n, 0)
	n = restart(t, n)
	if err := n.Storage.RemoveFiles(s.Topic, s.Number); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Open(s); !hosting.IsDamage(err) {
		t.Fatalf("open without the files: %v", err)
	}
	group, id := s.Placement.Group, s.Placement.On(1)
	if n.Get(group) != nil || n.Directory.ByID(s.Topic, s.Number) != nil {
		t.Error("a replica that did not open can be found")
	}
	n.MarkDamaged(s, errors.New("damaged"), nil)
	for _, wanted := range []ids.ReplicaID{id, id + 1} {
		unwanted := func(_ ids.GroupID, id ids.ReplicaID) bool { return id != wanted }
		n.RemoveDamaged(unwanted, func(_ ids.TopicID, err error) { t.Error(err) })
		stream, _ := stored(n, 0)
		keep := wanted == id
		if stream != keep || (n.DamagedCount() == 1) != keep || (n.DamagedID(group) == id) != keep {
			t.Errorf("replica %d is wanted: stream kept %v, %d damaged replicas", wanted, stream, n.DamagedCount())
		}
	}
}

// A removal that fails hides the replica from clients at once, and a second call finishes it.
func TestRemoveResumes(t *testing.T) {
	var broken atomic.Bool
	n := hostingtest.Start(t, vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
		if broken.Load() && c.Op == vfs.OpRemove && strings.HasPrefix(c.Name, hostingtest.FilesDir) {
			return vfs.Fault{Err: syscall.EIO}
		}
		return vfs.Fault{}
	}), segmentBytes)
	r := hostWithFiles(t, n, 0)
	broken.Store(true)
	if err := n.Remove(r); !errors.Is(err, syscall.EIO) {
		t.Fatalf("remove on a broken disk: %v", err)
	}
	if n.Directory.ByID(r.Topic, r.Number) != nil || len(n.List()) != 0 || n.Get(r.Group.ID()) != r {
		t.Error("want a replica that only Get and All return")
	}
	if _, err := r.Read(partition.ReadArgs{MaxBytes: 1, One: true}); !errors.Is(err, kafka.ErrUnknownTopic) {
		t.Errorf("read during the removal: %v", err)
	}
	broken.Store(false)
	if err := n.Remove(r); err != nil {
		t.Fatal(err)
	}
	if stream, dir := stored(n, 0); stream || dir || n.Len() != 0 {
		t.Errorf("after the removal: stream %v, directory %v, %d replicas", stream, dir, n.Len())
	}
}

func TestRemoveLeftovers(t *testing.T) {
	n := hostingtest.Start(t, vfs.NewMem(1), segmentBytes)
	hostWithFiles(t, n, 0)
	n = restart(t, n)
	if stream, dir := stored(n, 0); !stream || !dir {
		t.Fatalf("before: stream %v, directory %v", stream, dir)
	}
	if err := n.Storage.RemoveLeftovers(metadata.New(metadata.Config{}).Image(), 1); err != nil {
		t.Fatal(err)
	}
	if stream, dir := stored(n, 0); stream || dir {
		t.Errorf("after: stream %v, directory %v", stream, dir)
	}
}
