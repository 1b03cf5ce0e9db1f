package engine

import (
	"fmt"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/partition"
	"dyno/wal/vfs"
)

// countReads returns a fault plan that only counts the bytes that are read from the files that hold records.
func countReads(bytes *atomic.Int64) vfs.Plan {
	return func(c vfs.Call) vfs.Fault {
		if ext := path.Ext(c.Name); c.Op == vfs.OpRead && (ext == ".wal" || ext == ".log" || ext == ".shared") {
			bytes.Add(c.Len)
		}
		return vfs.Fault{}
	}
}

// After a crash, a node reads the WAL of a partition with one replica once, as it does after a clean stop.
func TestStartReadsTheWALOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) {
			c.WAL, c.Scrub.Off = WALConfig{SegmentBytes: 1 << 20, BudgetBytes: 1 << 30}, true
		})
		b.topic("t", 1)
		const records, size = 400, 40_000
		cl := b.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
		for range records {
			record := &kgo.Record{Topic: "t", Value: make([]byte, size)}
			if err := cl.ProduceSync(testCtx(t), record).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		var read atomic.Int64
		b.cfg.FS = vfs.NewFaulty(b.mem.PowerCut(1), countReads(&read))
		_ = b.node.Close() // an error is expected, because the disk is frozen
		b.open()
		afterCrash := read.Swap(0)
		if _, end := b.offsets("t", 0); end != records {
			t.Errorf("the log ends at %d, want %d", end, records)
		}
		b.close()
		read.Store(0)
		b.open()
		if afterStop := read.Load(); afterCrash > afterStop+records*size/2 {
			t.Errorf("the start read %d bytes after a crash, and %d bytes after a clean stop", afterCrash, afterStop)
		}
	})
}

// A read that ends at the last stable offset does not load the batches that follow in the partition's files.
func TestReadStopsAtTheLastStableOffset(t *testing.T) {
	var read atomic.Int64
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		open := b.client(kgo.TransactionalID("x"))
		if err := open.BeginTransaction(); err != nil {
			return err
		}
		if err := open.ProduceSync(b.ctx(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
			return err
		}
		b.write(bedRecords)
		pass(3 * time.Second) // the offloader finishes
		for _, buffers := range []*partition.Buffers{nil, {}} {
			read.Store(0)
			res, err := b.localReplica(1, "t").Read(partition.ReadArgs{
				Offset: bedRecords - 1, MaxBytes: 1 << 20, One: true, Committed: true, Buffers: buffers,
			})
			if err != nil || len(res.Batches) != 1 || read.Load() != int64(res.Bytes) {
				return fmt.Errorf("read %d bytes to return %d bytes: %v", read.Load(), res.Bytes, err)
			}
		}
		return nil
	}, faulty(countReads(&read), nil))
}
