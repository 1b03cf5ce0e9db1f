package engine

import (
	"context"
	"errors"
	"path"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/metadata"
	"dyno/wal/vfs"
)

// sharedFiles lists the shared segments on a disk.
func sharedFiles(t testing.TB, disk *vfs.Mem) (files []string) {
	t.Helper()
	dir := path.Join(testDir, datadir.WALDir)
	names, err := disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".shared") || strings.HasSuffix(name, ".packed") {
			files = append(files, path.Join(dir, name))
		}
	}
	return files
}

// fillInTurn writes to two topics in turn, so that every segment has batches of both, and returns the values of each.
func (b *testNode) fillInTurn(one, other string) (values []string) {
	b.t.Helper()
	values = numbered(40, 25_000)
	for _, v := range values {
		b.produce(one, 0, v)
		b.produce(other, 0, v)
	}
	b.awaitOffload()
	until(b.t, "the segments are shared", func() bool { return b.node.storage.Shared.Stats().Segments >= 30 })
	return values
}

// When one topic's retention goes from a year to a second, its space is freed although another topic keeps records in
// the same segments.
func TestSharedMixedRetention(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const year = "31536000000"
		clock := &manualClock{}
		b := newTestNode(t, smallLog, withClock(clock))
		b.topic("long", 1, "retention.ms", "-1")
		b.topic("short", 1, "retention.ms", year)
		want := b.fillInTurn("long", "short")
		before := b.node.storage.Shared.Stats()
		if err := b.setTopic("short", "retention.ms", "1000"); err != nil {
			t.Fatal(err)
		}
		clock.ms.Store(1 << 44) // after every record
		b.node.retention.Round(context.Background())
		until(t, "the space of the expired records is freed", func() bool {
			s := b.node.storage.Shared.Stats()
			return s.LiveBytes < before.LiveBytes*2/3 && s.SpaceBytes <= s.LiveBytes*5/4
		})
		b.powerCut(1)
		b.wantValues("long", 0, 0, want...)
		if start, end := b.offsets("short", 0); start != 40 || end != 40 {
			t.Errorf("the expired topic holds [%d, %d)", start, end)
		}
	})
}

// On a full disk, deleting a topic frees its part of the shared segments, and producers can write again.
func TestSharedDeleteOnFullDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, smallLog)
		b.topic("keep", 1)
		b.topic("drop", 1)
		b.topic("filler", 1)
		want := b.fillInTurn("keep", "drop")
		free, err := b.mem.Free(testDir)
		if err != nil {
			t.Fatal(err)
		}
		b.mem.SetRoom(1<<40 - free) // leave no free space
		cl := b.client(byName())
		produce := func() int16 { return b.rawProduce(cl, "filler", 0, testBatch(1, 8000)).ErrorCode }
		until(t, "the disk is full", func() bool { return produce() == kerr.KafkaStorageError.Code })
		if _, err := b.admin().DeleteTopic(testCtx(t), "drop"); err != nil {
			t.Fatalf("delete on a full disk: %v", err)
		}
		accepted := 0
		until(t, "the freed space is used", func() bool {
			if produce() == 0 {
				accepted++
			}
			return accepted == 40
		})
		b.wantValues("keep", 0, 0, want...)
	})
}

// A flipped bit and a missing file fail the reads that need them, and no other reads. The node still starts.
func TestSharedDamage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, smallLog)
		b.topic("one", 1)
		b.topic("other", 1)
		want := b.fillInTurn("one", "other")
		b.close()
		files := sharedFiles(t, b.mem)
		f, err := b.mem.Open(files[3])
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.WriteAt([]byte{0xff}, 10_000)
		if err = errors.Join(err, f.Close(), b.mem.Remove(files[6])); err != nil {
			t.Fatal(err)
		}
		b.open()
		failed := 0
		for _, topic := range []string{"one", "other"} {
			for offset := range int64(10) {
				if _, err := b.partition(topic, 0).Files.ReadOffset(ids.Offset(offset), 1, true); err != nil {
					failed++
					wantCode(t, "fetch of a damaged batch", b.fetchCode(topic, offset), kerr.KafkaStorageError)
				}
			}
			b.wantValues(topic, 0, 10, want[10:]...)
		}
		if failed != 3 {
			t.Errorf("%d batches cannot be read, want one flipped and two missing", failed)
		}
	})
}

// Below LevelShared, a cluster copies every batch, so that a node can still be downgraded.
func TestSharedNeedsLevel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		fourth := freeAddr(t) // a node that never comes up keeps the level down
		for _, raised := range []bool{false, true} {
			c := newTestCluster(t, 3, smallLog, func(cfg *Config) {
				if !raised {
					cfg.Peers = append(cfg.Peers, Peer{Node: 4, Raft: fourth})
				}
			})
			n := c.nodes[0]
			until(t, "the cluster has the expected level", func() bool {
				return (n.meta.Image().Level() >= metadata.LevelShared) == raised
			})
			c.topic("t", 1, 3)
			cl := c.newProducer(kgo.ProducerBatchCompression(kgo.NoCompression()))
			for _, v := range numbered(20, 25_000) {
				if err := cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: []byte(v)}).FirstErr(); err != nil {
					t.Fatal(err)
				}
			}
			until(t, "segments are offloaded", func() bool { return n.offloader.Stats().Segments > 4 })
			if files := sharedFiles(t, c.mem[0]); len(files) > 0 != raised {
				t.Errorf("level %d: shared segments %v", n.meta.Image().Level(), files)
			}
		}
	})
}
