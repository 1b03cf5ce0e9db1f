package reclaim

import (
	"time"

	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// A round that runs at full speed takes the processors and the disk from the producers, and then leaves them idle.
// While producers write, the cleaner therefore runs only somewhat faster than their records require.

// inflow measures how fast records arrive in the compacted partitions that this node leads.
type inflow struct {
	at             time.Time
	arrived        map[*hosting.Replica]int64
	bytesPerSecond float64
}

const (
	inflowInterval = time.Second
	// With the default ratio, a round reads and writes about four bytes for each produced byte. inflowFactor adds a
	// margin.
	inflowFactor = 6
	// steadyRateMin is the lowest steady rate. An inflow that needs less leaves the rate to the configured limit.
	steadyRateMin = 16 << 20
	// steadyRoundMax is the time after which a round runs at the configured limit.
	steadyRoundMax = time.Minute
)

func (f *inflow) measure(compacted []*hosting.Replica, now time.Time) {
	if now.Sub(f.at) < inflowInterval {
		return
	}
	var sum int64
	arrived := map[*hosting.Replica]int64{}
	for _, r := range compacted {
		arrived[r] = r.ArrivedBytes()
		if before, ok := f.arrived[r]; ok && r.Group.Status().State == replica.Leader {
			sum += arrived[r] - before
		}
	}
	f.at, f.arrived, f.bytesPerSecond = now, arrived, float64(sum)/now.Sub(f.at).Seconds()
}

// steadyRate returns the bytes per second for the next step of a job, or 0 for no limit of its own. A low dirty ratio
// needs a higher rate. There is no limit if the disk is crowded or the round is late.
func (c *Cleaner) steadyRate(j *cleanJob, now *partition.Situation) float64 {
	rate := inflowFactor * c.inflow.bytesPerSecond * max(1, 0.5/max(j.settings.MinDirtyRatio, 0.01))
	took := time.Since(j.began)
	if rate < steadyRateMin || now.GarbageShareMax < j.settings.MinDirtyRatio || took > steadyRoundMax ||
		took.Milliseconds() > j.settings.MaxCompactionLagMS/4 {
		return 0
	}
	return rate
}
