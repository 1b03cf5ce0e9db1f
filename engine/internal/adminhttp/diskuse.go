package adminhttp

import (
	"sync"
	"time"

	"dyno/engine/admin"
	"dyno/internal/iosched"
)

const (
	// diskWindow is about how far back the status describes the use of the disk.
	diskWindow = time.Minute
	// The disk counts as the bottleneck if it was saturated for bottleneckMin of that time. A shorter saturation can
	// come from the scheduler's attempts to raise the limit.
	bottleneckMin = diskWindow / 10
)

type diskSample struct {
	iosched.Stats
	at time.Time
}

// diskMeter keeps the scheduler's counters of the last diskWindow. The zero value is ready for concurrent use.
type diskMeter struct {
	mu      sync.Mutex
	samples []diskSample // guarded by mu; oldest first
}

func (m *diskMeter) add(s diskSample) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.samples = append(m.samples, s); len(m.samples) > int(diskWindow/sampleInterval)+1 {
		m.samples = m.samples[1:]
	}
}

// use compares the present counters with the oldest sample.
func (m *diskMeter) use(now diskSample) *admin.DiskUse {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := &admin.DiskUse{BytesPerSecond: map[string]int64{}}
	if now.Known {
		out.LimitBytesPerSecond = int64(now.BytesPerSecond)
	}
	if len(m.samples) == 0 {
		return out
	}
	old := &m.samples[0]
	seconds, ops := max(now.at.Sub(old.at), time.Second).Seconds(), int64(0)
	for class := range iosched.Classes {
		ops += now.Classes[class].Ops - old.Classes[class].Ops
		if rate := int64(float64(now.Classes[class].Bytes-old.Classes[class].Bytes) / seconds); rate > 0 {
			out.BytesPerSecond[class.String()] = rate
		}
	}
	saturated := now.Saturated - old.Saturated
	out.OpsPerSecond = int64(float64(ops) / seconds)
	out.SaturatedPercent = min(int(100*saturated.Seconds()/seconds), 100)
	out.Bottleneck = saturated >= bottleneckMin
	return out
}

func (n *Parts) diskSample() diskSample { return diskSample{n.Storage.Scheduler.Stats(), time.Now()} }

// diskUse describes who has used the node's disk recently.
func (n *Parts) diskUse() *admin.DiskUse {
	use := n.diskMeter.use(n.diskSample())
	use.UnsortedBytes = n.Storage.Shared.UnsortedBytes()
	return use
}
