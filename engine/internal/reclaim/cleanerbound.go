package reclaim

import (
	"math"

	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/internal/mutant"
)

// However large the disk is, compacted partitions take at most 2.5 times their needed records outside the WAL. Each
// kind of surplus therefore gets a share of the needed bytes. The rest of the 1.5 is for the arrivals during a round,
// and for the dead space in shared segments.
const (
	// dirtyShare is for garbage and for uncleaned records that are not recent. A round reads the whole partition, so
	// this share is as large as possible.
	dirtyShare = 0.55
	// recentShare is for the records that compaction spares; see partition.Partition.SpareRecent.
	recentShare = 0.1
	// obsoleteShare is for the entries that a round has replaced, until the Sweeper frees them.
	obsoleteShare = 0.05

	// The newest records cost nothing, because they are in the WAL. recentOfWAL is the part of that room that recent
	// records may take, and the rest is for older records.
	recentOfWAL = 0.75
	// garbageOfDirty is the part of the dirtyShare that garbage may take. More garbage would make rounds too frequent.
	garbageOfDirty = 0.75
	// recentBytesLeast may be recent however small the partitions and the WAL are.
	recentBytesLeast = 1 << 20
	// spreadSeconds is the least time in which the cleaner rewrites all needed records; see spreadRate.
	spreadSeconds = 4
)

// walShare returns the part of the WAL's present entries that would stay in the WAL after the largest pass.
func (c *Cleaner) walShare() float64 {
	if c.cfg.WALBytes == nil {
		return 1
	}
	size, budget := c.cfg.WALBytes()
	return min(float64(budget/4)/float64(max(size, 1)), 1)
}

// boundsPeak reports whether the cleaner limits the surplus by the needed bytes.
func (c *Cleaner) boundsPeak() bool { return c.cfg.WALBytes != nil && !mutant.UnboundedPeak.On() }

// compactsLate reports whether a topic's configs ask for more surplus than the bound allows.
func compactsLate(r *hosting.Replica) bool {
	s := r.Settings()
	return s.MinCompactionLagMS > 0 || s.MinDirtyRatio > 0.5
}

// spreadRate returns the bytes per second that the steps may append. The space of the records that a step replaces
// returns about a second later, so a faster cleaner would hold a small partition twice. The WAL has room for a part of
// those copies.
func (c *Cleaner) spreadRate() float64 {
	if !c.boundsPeak() {
		return math.MaxFloat64
	}
	_, budget := c.cfg.WALBytes()
	return float64(max(c.space.needed+c.space.other/2, 2*budget, recentBytesLeast)) / spreadSeconds
}

// recentBytesMax returns the size of the recent records that the bound allows all partitions together. A burst
// stays recent at least until the next survey, so that a round does not begin in the middle of it.
func (c *Cleaner) recentBytesMax(s *space) int64 {
	if !c.boundsPeak() {
		return math.MaxInt64
	}
	arrived := s.other - c.space.other
	return max(int64(recentShare*float64(s.needed)+recentOfWAL*float64(s.inWAL)), arrived, recentBytesLeast)
}

// keepWithinBound makes a round due, and lowers the garbage that it leaves, as far as the bound requires. A topic whose
// min.cleanable.dirty.ratio is above the default of 0.5 has asked for a higher bound.
func (c *Cleaner) keepWithinBound(r *hosting.Replica, needed int64, now *partition.Situation) {
	ratio := r.Settings().MinDirtyRatio
	if !c.boundsPeak() || ratio >= 1 {
		return
	}
	free := max((1-recentOfWAL)*c.space.walShare*float64(r.HotBytes()), float64(c.space.least))
	tolerated := dirtyShare*max(ratio/(1-ratio), 1)*float64(needed) + free
	garbage := float64(r.Garbage())
	uncleaned := tolerated - min(garbage, garbageOfDirty*tolerated)
	now.UncleanedBytesMax = min(now.UncleanedBytesMax, max(int64(uncleaned), 1))
	if garbage > garbageOfDirty*tolerated { // some pieces have at least the mean share of garbage
		now.GarbageShareMax = min(now.GarbageShareMax, garbage/(garbage+float64(needed)))
	}
}
