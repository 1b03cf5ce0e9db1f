package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

// backlogPartition always has another batch of the same size, and counts its reads.
type backlogPartition struct {
	Partition
	batchBytes int
	reads      *int
	takes      time.Duration
}

func (backlogPartition) Leader() (ids.NodeID, ids.LeaderEpoch)       { return 1, 0 }
func (backlogPartition) EpochEnd(ids.LeaderEpoch) partition.EpochEnd { return partition.EpochEnd{} }

func (backlogPartition) Offsets() partition.Offsets {
	return partition.Offsets{LastStable: 100, HighWatermark: 100, LogEnd: 100}
}

func (p backlogPartition) Read(args partition.ReadArgs) (partition.ReadResult, error) {
	*p.reads++
	time.Sleep(p.takes) // on the simulated clock
	res := partition.ReadResult{Offsets: p.Offsets()}
	if args.One || p.batchBytes <= args.MaxBytes {
		res.Batches, res.Bytes = [][]byte{make([]byte, p.batchBytes)}, p.batchBytes
	}
	return res, nil
}

// A response that has no room for another batch stops asking its partitions, because each read may need the disk.
// Batches that only exceed their partition's limit do not end the response.
func TestFullResponseStopsReading(t *testing.T) {
	for _, c := range []struct{ responseMax, partitionMax, reads, bytes int }{
		{2500, 1 << 20, 2 + misfitsMax, 2000},
		{1 << 20, 500, 100, 1100},
	} {
		reads, f := 0, &fetch{maxBytes: c.responseMax}
		for i := range 100 {
			part := backlogPartition{batchBytes: 1000, reads: &reads}
			if i == 99 {
				part.batchBytes = 100
			}
			f.active = append(f.active, &fetchPart{
				part: part, index: ids.Partition(i), max: int32(c.partitionMax), lastEpoch: -1, preferred: -1,
				diverged: partition.EpochEnd{Epoch: -1},
			})
		}
		if bytes, failed := f.read(); bytes != c.bytes || failed || reads != c.reads || !f.full {
			t.Errorf("%+v: %d reads returned %d bytes; failed: %v, full: %v", c, reads, bytes, failed, f.full)
		}
		if got := f.active[99].res.HighWatermark; got != 100 {
			t.Errorf("%+v: the last partition reports the high watermark %d", c, got)
		}
	}
}

func TestSlowDiskShortensResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reads, f := 0, &fetch{maxBytes: 1 << 20}
		for i := range 100 {
			f.active = append(f.active, &fetchPart{
				part:  backlogPartition{batchBytes: 1000, reads: &reads, takes: readTimeMax / 4},
				index: ids.Partition(i), max: 1 << 20, lastEpoch: -1, preferred: -1,
				diverged: partition.EpochEnd{Epoch: -1},
			})
		}
		if bytes, failed := f.read(); bytes != 4000 || failed || reads != 4 || !f.full {
			t.Errorf("%d reads returned %d bytes; failed: %v, full: %v", reads, bytes, failed, f.full)
		}
	})
}
