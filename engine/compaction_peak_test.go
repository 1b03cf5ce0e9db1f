package engine

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/simdisk"
	"dyno/wal/vfs"
)

// peakLoad updates the keys of a compacted topic with default configs, at random and at a steady rate.
type peakLoad struct {
	nodes, partitions int
	diskRate          float64 // the disk's limit in bytes per second; 0 for none
	// outruns is true if the producers are faster than compaction on that disk. They are then slowed from the second
	// round of updates on, so the load is longer, and the peak counts only in its last third. Its live data and its
	// WAL are larger too, because the few megabytes that any node spares would otherwise fill the margin of the bound.
	outruns bool
}

const (
	peakKeys, peakRecordBytes = 2000, 4000
	peakLiveBytes             = peakKeys * peakRecordBytes
	peakWALBytes              = 4 << 20
	// The load writes peakRecords twice a second, until it has written five times the live data.
	peakRecords = 25
	peakTicks   = 5 * peakKeys / peakRecords
)

func (l peakLoad) scale() int {
	if l.outruns {
		return 2
	}
	return 1
}

// run returns an error if a node's disk exceeds the documented bound, or if a key has lost its last value.
func (l peakLoad) run(t *testing.T) error {
	return onRepairBed(t, l.nodes, func(b *repairBed) error {
		b.awaitNewestLevel()
		b.topic("c", int32(l.partitions), int16(l.nodes), compacted...)
		cl := b.client(kgo.DefaultProduceTopic("c"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.DisableIdempotentWrite()) // the client would wait for its producer id in a mutex, which stops the clock
		random, last := rand.New(rand.NewPCG(1, 2)), map[string]byte{}
		var peak int64
		began := time.Now()
		keys, ticks, steadyFrom := l.scale()*peakKeys, l.scale()*peakTicks, 0
		if l.outruns {
			ticks, steadyFrom = ticks*3/2, ticks
		}
		for tick := range ticks {
			records := make([]*kgo.Record, peakRecords)
			for i := range records {
				key := tick*peakRecords + i
				if key >= keys {
					key = random.IntN(keys)
				}
				r := &kgo.Record{Partition: int32(key % l.partitions), Key: fmt.Append(nil, key),
					Value: make([]byte, peakRecordBytes)}
				records[i], r.Value[0], last[string(r.Key)] = r, byte(tick), byte(tick)
			}
			if err := cl.ProduceSync(b.ctx(), records...).FirstErr(); err != nil {
				return err
			}
			pass(time.Until(began.Add(time.Duration(tick+1) * time.Second / 2)))
			if tick < steadyFrom {
				continue
			}
			for _, disk := range b.mem {
				size, _ := disk.Size("")
				free, _ := disk.Free("")
				peak = max(peak, size-free)
			}
		}
		times := (float64(peak)/float64(l.scale()) - peakWALBytes) / peakLiveBytes
		t.Logf("%+v: %.2f times the live data, after %v", l, times, time.Since(began))
		if times > 2.5 {
			return fmt.Errorf("a disk held the WAL budget plus %.2f times the live data", times)
		}
		return within(time.Minute, func() error { return l.check(b, last) })
	}, l.configure)
}

func (l peakLoad) configure(c *Config) {
	c.WAL = WALConfig{SegmentBytes: 256 << 10, BudgetBytes: int64(l.scale()) * peakWALBytes}
	cacheBytes := int64(256 << 20)
	if l.outruns {
		cacheBytes = int64(l.scale()) * peakLiveBytes / 4
	}
	if l.diskRate > 0 {
		c.FS = vfs.Limited(c.FS, simdisk.New(simdisk.Limits{BytesPerSecond: l.diskRate, CacheBytes: cacheBytes}))
	}
}

// check compares the first byte of each key's last value on node 1.
func (l peakLoad) check(b *repairBed, want map[string]byte) error {
	got := map[string]byte{}
	for p := range ids.Partition(l.partitions) {
		r := b.nodes[0].replicas.Directory.ByName("c", p)
		for at := ids.Offset(0); at < r.Offsets().HighWatermark; {
			res, err := r.Read(partition.ReadArgs{Offset: at, MaxBytes: 1 << 20, One: true})
			if err != nil || len(res.Batches) == 0 {
				return errors.Join(err, fmt.Errorf("partition %d does not return offset %d", p, at))
			}
			for _, batch := range res.Batches {
				_, at = partition.BatchRange(batch)
				_ = partition.EachRecord(batch, func(r *partition.Record) { got[string(r.Key)] = r.Value[0] })
			}
		}
	}
	if !maps.Equal(got, want) {
		return fmt.Errorf("the topic has wrong values for its %d keys", len(got))
	}
	return nil
}

// However large the disk is, a compacted topic takes at most the WAL budget plus 2.5 times its live data.
func TestCompactionBoundsItsPeak(t *testing.T) {
	t.Parallel()
	if err := (peakLoad{nodes: 1, partitions: 2}).run(t); err != nil {
		t.Error(err)
	}
}

// outrunningLoad asks for 30 % of the disk.
var outrunningLoad = peakLoad{nodes: 1, partitions: 2, diskRate: 7e5, outruns: true}

func TestCompactionSlowsProducersThatOutrunIt(t *testing.T) {
	t.Parallel()
	if err := outrunningLoad.run(t); err != nil {
		t.Error(err)
	}
}

// The bound also holds for a single partition, on followers, and on disks with limits.
func TestLongCompactionPeaks(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("set DYNO_LONG=1")
	}
	t.Parallel()
	for _, load := range []peakLoad{{1, 1, 0, false}, {3, 4, 0, false}, {1, 4, 4e6, false}, {3, 3, 7e5, true}} {
		if err := load.run(t); err != nil {
			t.Errorf("%+v: %v", load, err)
		}
	}
}

// Records with new keys are no surplus, so compaction does not slow the first load of a topic, however far it lags.
func TestCompactionDoesNotSlowNewKeys(t *testing.T) {
	t.Parallel()
	err := onRepairBed(t, 1, func(b *repairBed) error {
		b.awaitNewestLevel()
		b.topic("c", 1, 1, compacted...)
		cl := b.client(kgo.DefaultProduceTopic("c"), kgo.ProducerBatchCompression(kgo.NoCompression()))
		for key := 0; key < 3*peakKeys; {
			records := make([]*kgo.Record, peakRecords)
			for i := range records {
				records[i] = &kgo.Record{Key: fmt.Append(nil, key), Value: make([]byte, peakRecordBytes)}
				key++
			}
			if err := cl.ProduceSync(b.ctx(), records...).FirstErr(); err != nil {
				return err
			}
		}
		if s := b.nodes[0].cleaner.Stats(); s.Passes == 0 || s.Throttled > 0 {
			return fmt.Errorf("%d rounds have slowed the producer for %v", s.Passes, s.Throttled)
		}
		return nil
	}, outrunningLoad.configure)
	if err != nil {
		t.Error(err)
	}
}
