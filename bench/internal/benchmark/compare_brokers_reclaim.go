package benchmark

import (
	"context"
	"time"

	"dyno/loadgen"
)

// This file has the phase that measures the latency while the brokers reclaim the space of their WAL. At saturation,
// the latency only reflects the producers' buffers, so the phase has a fixed rate.

const (
	// ReclaimWindow is the length of the phase in the default comparison. It holds 18 MiB of records. An offload takes
	// the oldest half of smallBudget, and can delay only the partitions that have records in that half. The first
	// offload of a window may find only the records of another phase, but the second offload finds those of this phase.
	ReclaimWindow = 2400 * time.Millisecond
	// reclaimRecordBytes gives 7.9 MB/s at fixedRate. Small records would need so many requests for these bytes that
	// their latency would measure the CPU.
	reclaimRecordBytes = 64 << 10
	// reclaimPartitions is the number of checkpoints at the end of each offload.
	reclaimPartitions = 32
	// reclaimSegmentBytes is the topic's segment.bytes. With the small files of smallStorage, an offload would mostly
	// create files, which a node with default settings rarely does, and would leave few checkpoints for its end.
	reclaimSegmentBytes = "134217728"
)

func (m MacroConfig) reclaimWindow() time.Duration { return time.Duration(m.scaled(1)) * ReclaimWindow }

// reclaimPhase shares its cluster with the sustained phase. If that phase saturates a limited disk, the brokers learn
// the disk's limit and pace their background work. A wait for that work is then long enough to move the p99.
func (m MacroConfig) reclaimPhase() *phase {
	c := loadgen.Config{Partitions: reclaimPartitions, Rate: fixedRate, Warmup: pacedWarmup,
		Duration: m.reclaimWindow(), Spread: 1, VerifyLive: true,
		Create: true, TopicConfigs: map[string]string{"segment.bytes": reclaimSegmentBytes}}
	c.Workload.Size.Fixed = reclaimRecordBytes
	return &phase{run: (*Macro).reclaim, metrics: []string{ValueSustainedP99}, cluster: 1, together: true, once: true,
		fill: 2 * smallBudget / reclaimRecordBytes, share: 0.5, profileSeconds: 3, load: macroLoad("reclaim", c)}
}

func (m *Macro) reclaim(ctx context.Context, p *phase, r *macroRun) (int64, error) {
	got, err := m.produce(ctx, p, r)
	if got == nil {
		return 0, err
	}
	r.out.Values[ValueSustainedP99] = float64(got.Response.P99) / 1e6
	r.out.Values[valueSustainedP50] = float64(got.Response.P50) / 1e6
	r.out.Lagged = r.out.Lagged || got.out.Lagged
	return got.Acked, nil
}
