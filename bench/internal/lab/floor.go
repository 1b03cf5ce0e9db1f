package lab

import (
	"context"
	"path/filepath"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/floor"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

// These are the largest sizes of a floor node's log. The floor writes its logs before it starts, which takes long on a
// limited disk.
const floorBytesMax, floorBytesLimited = 256 << 20, 32 << 20

// floorRecordsMin is how many records a log holds at least, so that a quarter of it takes the largest request.
const floorRecordsMin = 128

// FloorTrial returns a Trial that puts a load on the floor. The sizes of its logs follow the given WAL budget.
// The records are verified during the load, because the floor overwrites them.
func (b *CellEnv) FloorTrial(nodes int, spec LoadSpec, walBudget int64) *Trial {
	spec.Live = true
	t := b.Trial(nodes, spec)
	t.Dir = filepath.Join(b.Dir, "floor")
	bytes := int(min(walBudget/2, floorBytesMax))
	if !b.Lab.Opt.Disk.IsZero() {
		bytes = min(bytes, floorBytesLimited)
	}
	bytes = max(bytes, spec.SizeBytes*floorRecordsMin)
	t.FloorBytes = (bytes + conclusion.Mib - 1) / conclusion.Mib * conclusion.Mib
	return t
}

// floorSkippedReads reports whether the floor's consumer has missed more than a tenth of the records, because they were
// overwritten. The floor has then done less work than dyno.
func (t *Trial) floorSkippedReads(r *loadgen.Report) bool {
	return t.FloorBytes > 0 && r.Unchecked != nil && *r.Unchecked > r.Acked/10
}

func (t *Trial) startFloor(ctx context.Context) (*process.Cluster, error) {
	if err := t.Lab.Disks.MountNodes(t.Dir, t.Nodes); err != nil {
		return nil, err
	}
	return floor.Start(ctx, t.Lab.Child, floor.Config{Dir: t.Dir, Nodes: t.Nodes, RingBytes: t.FloorBytes})
}
