package engine

import (
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"dyno/engine/internal/datadir"
	"dyno/wal/vfs"
)

// dirFault fails calls of op under one directory while dir is set.
type dirFault struct {
	op  vfs.Op
	dir atomic.Pointer[string] // nil disables the fault
}

func (d *dirFault) plan(c vfs.Call) vfs.Fault {
	if dir := d.dir.Load(); dir != nil && c.Op == d.op && strings.HasPrefix(c.Name, *dir) {
		return vfs.Fault{Err: syscall.EIO}
	}
	return vfs.Fault{}
}

// A partition that cannot be opened affects only its own topic. Other topics can be created and deleted, and the
// partition opens once the disk recovers.
func TestHostTriedAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		fault := &dirFault{op: vfs.OpList}
		b := newTestNode(t, faulty(fault.plan, nil))
		all := path.Join(testDir, datadir.PartitionsDir) + "/"
		fault.dir.Store(&all)
		adm := b.admin()
		if _, err := adm.CreateTopic(testCtx(t), 1, 1, nil, "stuck"); err == nil {
			t.Fatal("CreateTopic succeeded although the partition cannot be opened")
		}
		stuck, ok := b.node.meta.Image().Topic("stuck")
		if !ok {
			t.Fatal("the topic is not in the metadata")
		}
		dir := b.node.storage.PartitionDir(stuck.ID, 0)
		fault.dir.Store(&dir)
		b.topic("other", 1)
		b.produce("other", 0, "x")
		if _, err := adm.DeleteTopic(testCtx(t), "other"); err != nil {
			t.Errorf("delete while another topic cannot be opened: %v", err)
		}
		fault.dir.Store(nil)
		until(t, "the partition is opened", func() bool { return len(b.node.replicas.List()) == 1 })
		b.produce("stuck", 0, "y")
	})
}

// A failed deletion of files is retried, even after a topic with the same name is created. In the meantime, lookups do
// not find the old topic.
func TestUnhostTriedAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		fault := &dirFault{op: vfs.OpRemove}
		b := newTestNode(t, faulty(fault.plan, nil), smallLog)
		b.topic("goes", 1)
		b.fill("goes", 0, 300)
		b.awaitOffload()
		h := b.partition("goes", 0)
		dir := b.node.storage.PartitionDir(h.Topic, 0)
		fault.dir.Store(&dir)
		if _, err := b.admin().DeleteTopic(testCtx(t), "goes"); err == nil {
			t.Error("DeleteTopic succeeded although the files still exist")
		}
		if len(b.node.replicas.List()) != 0 || b.node.replicas.Get(h.Group.ID()) != h {
			t.Error("the replica is not among the replicas that are being deleted")
		}
		b.topic("goes", 1)
		b.produce("goes", 0, "new")
		fault.dir.Store(nil)
		until(t, "the files are deleted", func() bool {
			_, err := b.mem.Stat(dir)
			return err != nil && len(b.node.replicas.All()) == 1
		})
		b.wantValues("goes", 0, 0, "new")
	})
}
