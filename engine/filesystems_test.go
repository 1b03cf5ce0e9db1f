package engine

import (
	"io/fs"
	"path"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/internal/datadir"
	"dyno/wal/vfs"
)

// copyingFS is a file system that cannot turn copy-on-write off.
type copyingFS struct{ vfs.FS }

func (copyingFS) CopiesOnWrite(string) bool { return true }
func (copyingFS) WriteInPlace(string)       {}

// If even overwriting needs free space, the node refuses records early enough to survive and to delete a topic.
func TestFullCopyOnWriteDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSmallDiskNode(t, 1200<<10, func(c *Config) {
			mem := c.FS
			c.FS = copyingFS{vfs.NewFaulty(mem, func(call vfs.Call) vfs.Fault {
				free, _ := mem.Free(testDir)
				if path.Ext(call.Name) == ".wal" && call.Op == vfs.OpWrite && free < 64<<10 {
					return vfs.Fault{Err: syscall.ENOSPC}
				}
				return vfs.Fault{}
			})}
		})
		b.topic("t", 1)
		b.topic("next", 1)
		cl := b.client(byName())
		for b.rawProduce(cl, "t", 0, testBatch(0, 3000)).ErrorCode == 0 {
			time.Sleep(time.Second)
		}
		if err := b.node.Err(); err != nil {
			t.Fatal(err)
		}
		if _, err := b.admin().DeleteTopic(testCtx(t), "t"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		for n := range uint64(60) {
			time.Sleep(time.Second)
			if code := b.rawProduce(cl, "next", 0, testBatch(n, 3000)).ErrorCode; code != 0 {
				t.Fatalf("batch %d: error code %d, %v:\n%s", n, code, b.node.Err(), b.mem.Tree())
			}
		}
	})
}

// A node starts if partitions/ is an ext4 volume of its own, whose lost+found only root may change.
func TestLostAndFound(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := path.Join(testDir, datadir.PartitionsDir, "lost+found")
		b := newTestNode(t, faulty(func(call vfs.Call) vfs.Fault {
			if call.Name == dir {
				return vfs.Fault{Err: fs.ErrPermission}
			}
			return vfs.Fault{}
		}, nil))
		if err := b.mem.MkdirAll(dir); err != nil {
			t.Fatal(err)
		}
		b.restart()
	})
}

// A node that cannot write at all waits for space instead of failing, and keeps its records.
func TestStartWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSmallDiskNode(t, 1<<30)
		b.topic("t", 1)
		b.produce("t", 0, "a")
		room := time.Now().Add(time.Minute)
		b.cfg.FS = vfs.NewFaulty(b.mem, func(call vfs.Call) vfs.Fault {
			if call.Op == vfs.OpWrite && time.Now().Before(room) {
				return vfs.Fault{Err: syscall.ENOSPC}
			}
			return vfs.Fault{}
		})
		if b.restart(); time.Now().Before(room) {
			t.Error("the node has started without writing")
		}
		b.produce("t", 0, "b")
		b.wantValues("t", 0, 0, "a", "b")
	})
}

// A follower stores and offloads batches that exceed its own segments.
func TestFollowerWithSmallSegments(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 2, largeLog)
		c.topic("t", 1, 2)
		small := c.nodes[0].meta.Image().Topics()[0].Partitions[0].Replicas[1].Node
		c.stop(small)
		smallLog(&c.cfg[small-1])
		c.start(small)
		cl, value := c.newProducer(kgo.ProducerBatchCompression(kgo.NoCompression())), make([]byte, 200<<10)
		for range 4 {
			until(t, "both nodes have stored a large batch", func() bool {
				// The small node refuses the batch while it leads.
				_, _ = kadm.NewClient(cl).ElectLeaders(c.ctx(), kadm.ElectPreferredReplica, nil)
				return cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: value}).FirstErr() == nil
			})
		}
		until(t, "a large batch is offloaded", func() bool { return c.nodes[small-1].offloader.Stats().Segments > 3 })
		c.stop(small)
		c.start(small)
		c.awaitSameState("t", 1, 2)
	})
}

// Deleting a topic frees a full disk although another topic fills the oldest segments of the WAL.
func TestFullDiskBehindKeptTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSmallDiskNode(t, 1<<30, func(c *Config) { c.WAL.BudgetBytes = 1 << 29 })
		b.topic("kept", 1)
		b.topic("t", 2)
		cl, want := b.client(byName()), []uint64{}
		for n := range uint64(70) {
			wantCode(t, "produce", b.rawProduce(cl, "kept", 0, testBatch(n, 3000)).ErrorCode, nil)
			want = append(want, n)
		}
		for n := range uint64(150) {
			wantCode(t, "produce", b.rawProduce(cl, "t", 0, testBatch(n, 3000)).ErrorCode, nil)
		}
		synctest.Wait()
		free, _ := b.mem.Free(testDir)
		b.mem.SetRoom(1<<30 - free)
		b.fillDisk("t")
		if _, err := b.admin().DeleteTopic(testCtx(t), "t"); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(10 * time.Second); b.node.log.Full() {
			t.Fatalf("the disk is still full:\n%s", b.mem.Tree())
		}
		b.wantBatches("kept", want)
	})
}
