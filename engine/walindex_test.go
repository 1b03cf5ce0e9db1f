package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

const (
	tinyPartitions = 40
	// tinyEntries is how many entries fit into the budget of smallIndex. A segment of largeLog holds far more.
	tinyEntries = 2000
)

func smallIndex(c *Config) { c.walIndexBytes = tinyEntries * 40 }

func tinyValue(p ids.Partition, offset ids.Offset) []byte {
	return fmt.Appendf(nil, "<%d@%d>", p, offset)
}

// appendTiny appends one-record batches to each partition of the topic "t", until the partition has the given number of
// records or refuses a batch. It returns the most entries that the WAL has held meanwhile.
func (b *testNode) appendTiny(records ids.Offset) (peak int64, err error) {
	var mu sync.Mutex
	var writers sync.WaitGroup
	for p := range ids.Partition(tinyPartitions) {
		r := b.partition("t", p)
		writers.Go(func() {
			for at := r.Offsets().LogEnd; at < records; at++ {
				refusal := hostingtest.Append(r, tinyValue(p, at))
				entries, _ := b.node.log.Live()
				mu.Lock()
				peak, err = max(peak, entries), errors.Join(err, refusal)
				mu.Unlock()
				if refusal != nil {
					return
				}
			}
		})
	}
	writers.Wait()
	return peak, err
}

// checkTiny reads everything that appendTiny has written.
func (b *testNode) checkTiny(records ids.Offset) error {
	for p := range ids.Partition(tinyPartitions) {
		for at := ids.Offset(0); at < records; {
			res, err := b.partition("t", p).Read(partition.ReadArgs{Offset: at, MaxBytes: 1 << 20, One: true})
			if err != nil || len(res.Batches) == 0 {
				return errors.Join(err, fmt.Errorf("partition %d does not return offset %d", p, at))
			}
			for _, batch := range res.Batches {
				if !bytes.Contains(batch, tinyValue(p, at)) {
					return fmt.Errorf("partition %d has a wrong batch at offset %d", p, at)
				}
				at++
			}
		}
	}
	return nil
}

func inPartitionFiles(c vfs.Call) bool { return strings.Contains(c.Name, "/partitions/") }

// However slow the partitions' files are, the WAL's entries stay within their budget, and producers only wait.
func TestWALEntriesStayWithinTheirBudget(t *testing.T) {
	simulate(t, func(t *testing.T) {
		if err := exceedEntryBudget(t); err != nil {
			t.Fatal(err)
		}
	})
}

func exceedEntryBudget(t *testing.T) error {
	const records = 4 * tinyEntries / tinyPartitions
	b := newTestNode(t, largeLog, smallIndex, faulty(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpDatasync && inPartitionFiles(c) {
			sleep.For(context.Background(), 100*time.Millisecond)
		}
		return vfs.Fault{}
	}, nil))
	b.topic("t", tinyPartitions)
	pass(time.Second)
	peak, err := b.appendTiny(records)
	if err != nil || peak > tinyEntries+2*tinyPartitions {
		return errors.Join(err, fmt.Errorf("the WAL held up to %d entries, with a budget of %d", peak, tinyEntries))
	}
	b.powerCut(1)
	return b.checkTiny(records)
}

// If the offloader cannot write, the node refuses records at the budget. It still changes the metadata, and accepts
// records again by itself.
func TestStalledOffloaderLimitsTheEntries(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const records = 2 * tinyEntries / tinyPartitions
		var broken atomic.Bool
		b := newTestNode(t, largeLog, smallIndex, faulty(func(c vfs.Call) vfs.Fault {
			if broken.Load() && c.Op == vfs.OpCreate && inPartitionFiles(c) {
				return vfs.Fault{Err: syscall.ENOSPC}
			}
			return vfs.Fault{}
		}, nil))
		b.topic("t", tinyPartitions)
		b.topic("other", 1)
		pass(time.Second)
		broken.Store(true)
		peak, err := b.appendTiny(records)
		if !errors.Is(err, replica.ErrDiskFull) || peak > tinyEntries+2*tinyPartitions || peak < tinyEntries/2 {
			t.Fatalf("the WAL held up to %d entries, with a budget of %d: %v", peak, tinyEntries, err)
		}
		if _, err := b.admin().DeleteTopic(testCtx(t), "other"); err != nil {
			t.Fatal(err)
		}
		broken.Store(false)
		pass(3 * time.Second)
		_, err = b.appendTiny(records)
		if err = errors.Join(err, b.checkTiny(records)); err != nil {
			t.Fatal(err)
		}
	})
}

// A node starts on a WAL with eight times the entries that its budget allows. It reads the WAL a few times instead of
// once for each partition, and is within its budget when it serves.
func TestStartWithTooManyEntries(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const records = 8 * tinyEntries / tinyPartitions
		b := newTestNode(t, largeLog, func(c *Config) { c.WAL.SegmentBytes = 256 << 10 })
		b.topic("t", tinyPartitions)
		if _, err := b.appendTiny(records); err != nil {
			t.Fatal(err)
		}
		walBytes := b.node.log.Size()
		b.close()
		var read atomic.Int64
		smallIndex(&b.cfg)
		faulty(func(c vfs.Call) vfs.Fault {
			if c.Op == vfs.OpRead && path.Base(path.Dir(c.Name)) == "wal" {
				read.Add(c.Len)
			}
			return vfs.Fault{}
		}, nil)(&b.cfg)
		b.open()
		if entries, _ := b.node.log.Live(); entries > tinyEntries/2 || read.Load() > 10*walBytes {
			t.Errorf("the start has left %d entries, and read the WAL %d times", entries, read.Load()/walBytes)
		}
		_, err := b.appendTiny(records + 1)
		if err = errors.Join(err, b.checkTiny(records+1)); err != nil {
			t.Fatal(err)
		}
	})
}

// A replay that can offload nothing would keep all entries in memory, so the start waits for space instead.
func TestStartWithTooManyEntriesOnFullDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const records = 8 * tinyEntries / tinyPartitions
		b := newTestNode(t, largeLog)
		b.topic("t", tinyPartitions)
		if _, err := b.appendTiny(records); err != nil {
			t.Fatal(err)
		}
		b.close()
		smallIndex(&b.cfg)
		b.cfg.Limits.MemoryBytes = 8 * b.cfg.walIndexBytes
		disk := b.cfg.FS.(*vfs.Mem)
		disk.SetRoom(64 << 10)
		if n, err := openOnce(b.cfg); err == nil {
			t.Fatal("the node has started", n.Close())
		} else if !IsDiskFull(err) || !strings.Contains(err.Error(), "do not fit into the memory limit") {
			t.Fatal(err)
		}
		disk.SetRoom(1 << 30)
		b.open()
		if err := b.checkTiny(records); err != nil {
			t.Fatal(err)
		}
	})
}
