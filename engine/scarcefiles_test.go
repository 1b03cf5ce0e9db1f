package engine

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

// scarceDisk counts the descriptors of its open files, and has a limited number of inodes.
type scarceDisk struct {
	*vfs.Mem
	inodes atomic.Int64 // 0 for no limit

	mu         sync.Mutex
	open, peak int
}

func (d *scarceDisk) addDescriptors(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open += n
	d.peak = max(d.peak, d.open)
}

func (d *scarceDisk) usedInodes(name string) (used int64) {
	children, _ := d.List(name) // a file has none
	for _, child := range children {
		used += d.usedInodes(path.Join(name, child))
	}
	return used + 1
}

func (d *scarceDisk) Inodes(string) (free, total int64, err error) {
	if total = d.inodes.Load(); total > 0 {
		free = max(0, total-d.usedInodes(testDir))
	}
	return free, total, nil
}

func (d *scarceDisk) checkInodes(name string) error {
	if free, total, _ := d.Inodes(name); total > 0 && free == 0 {
		return &fs.PathError{Op: "create", Path: name, Err: syscall.ENOSPC}
	}
	return nil
}

func (d *scarceDisk) MkdirAll(dir string) error {
	if _, missing := d.List(dir); missing == nil {
		return nil
	}
	if err := d.checkInodes(dir); err != nil {
		return err
	}
	return d.Mem.MkdirAll(dir)
}

func (d *scarceDisk) Create(name string) (vfs.File, error) {
	if err := d.checkInodes(name); err != nil {
		return nil, err
	}
	return d.counted(d.Mem.Create(name))
}

func (d *scarceDisk) Open(name string) (vfs.File, error) { return d.counted(d.Mem.Open(name)) }

func (d *scarceDisk) counted(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	d.addDescriptors(1)
	return &scarceFile{File: f, Sparse: f.(vfs.Sparse), disk: d}, nil
}

// scarceFile takes a second descriptor for direct I/O, like a file of the operating system.
type scarceFile struct {
	vfs.File
	vfs.Sparse
	disk   *scarceDisk
	direct atomic.Bool
}

func (f *scarceFile) openDirect() vfs.File {
	if !f.direct.Swap(true) {
		f.disk.addDescriptors(1)
	}
	return f.File
}

// ReadAt takes time, so that the reads of several clients overlap.
func (f *scarceFile) ReadAt(p []byte, off int64) (int, error) {
	sleep.For(context.Background(), time.Millisecond)
	return f.File.ReadAt(p, off)
}

func (f *scarceFile) ReadDirect(p []byte, off int64) (int, error) {
	return f.openDirect().ReadDirect(p, off)
}

func (f *scarceFile) WriteDirect(p []byte, off int64) (int, error) {
	return f.openDirect().WriteDirect(p, off)
}

func (f *scarceFile) Close() error {
	if f.direct.Swap(false) {
		f.disk.addDescriptors(-1)
	}
	f.disk.addDescriptors(-1)
	return f.File.Close()
}

func newScarceNode(t *testing.T, set func(*Config)) (*testNode, *scarceDisk) {
	disk := &scarceDisk{}
	return newTestNode(t, func(c *Config) {
		disk.Mem, c.FS = c.FS.(*vfs.Mem), disk
		set(c)
	}), disk
}

// All connections that the node accepts fetch different partitions at the same time, while the node offloads others.
func TestFewDescriptorsSuffice(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const limit, partitions, otherDescriptors = 512, 300, 16
		b, disk := newScarceNode(t, func(c *Config) {
			c.openFilesMax = limit
			c.WAL = WALConfig{SegmentBytes: 256 << 10, BudgetBytes: 512 << 10, TailBytes: 1, SpareSegments: 1}
		})
		b.topic("t", partitions)
		for range 2 {
			var clients sync.WaitGroup
			conns := make([]bareClient, 0, b.node.descriptors.Connections-4) // the admin client has the others
			for len(conns) < cap(conns) {
				conns = append(conns, dialBare(t, b.node.KafkaAddr()))
			}
			for i := range int32(2 * partitions) {
				conns[0].put("t", i%partitions, -1, 3000)
			}
			for first, conn := range conns {
				clients.Go(func() {
					for p := int32(first); p < partitions; p += int32(len(conns)) {
						resp := conn.ask(11, fetchRequest("t", [16]byte{}, p, 0)).(*kmsg.FetchResponse)
						if got := resp.Topics[0].Partitions[0]; got.ErrorCode != 0 || len(got.RecordBatches) == 0 {
							t.Errorf("partition %d: error %d, %d bytes", p, got.ErrorCode, len(got.RecordBatches))
						}
						conn.put("t", p, -1, 3000)
					}
				})
			}
			clients.Wait()
			b.restart()
		}
		connections := b.node.descriptors.Connections
		b.close()
		t.Logf("the files took %d descriptors, and the connections %d", disk.peak, connections)
		if disk.peak+connections+otherDescriptors > limit || connections < limit/4 {
			t.Errorf("want at most %d descriptors in all, and a quarter of them for connections", limit)
		}
	})
}

func TestMissingInodesAreNamed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		logs := &logBuffer{}
		b, disk := newScarceNode(t, func(c *Config) {
			smallLog(c)
			c.WAL.MoveEvery, c.Log = 100*time.Millisecond, logs.logger()
		})
		b.topic("t", 4)
		pass(time.Second)
		disk.inodes.Store(disk.usedInodes(testDir))
		cl, acked := b.client(byName()), make([]int, 4)
		for n := 0; b.rawProduce(cl, "t", int32(n%4), testBatch(uint64(n), 3000)).ErrorCode == 0; n++ {
			if acked[n%4]++; n > 1000 {
				t.Fatal("the node never refuses records")
			}
		}
		pass(3 * time.Second)
		h := b.node.admin.Health()
		if !strings.Contains(h.Summary, "no free inodes") || strings.Contains(h.Summary, "disk full") {
			t.Errorf("the status says %s: %s", h.Summary, fmt.Sprint(h.Problems))
		}
		if !logs.contains("no free inodes: produce is refused") {
			t.Error("the log does not name the inodes")
		}
		b.restart()
		for p, batches := range acked {
			if _, end := b.offsets("t", int32(p)); end < int64(batches) {
				t.Errorf("partition %d ends at %d after %d batches", p, end, batches)
			}
			b.consume("t", int32(p), 0, batches)
		}
		if _, err := b.admin().DeleteTopic(testCtx(t), "t"); err != nil {
			t.Fatal(err)
		}
		until(t, "the node has room again", func() bool { return !b.node.log.Full() })
	})
}
