package reclaim

import (
	"maps"
	"math"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// A round reads a whole partition, so producers that use more than about a tenth of the disk outrun the cleaner. If the
// surplus of the partitions that a node leads then nears the bound in cleanerbound.go, the node slows the producers of
// the partitions that have a round or wait for one. Records with new keys are no surplus, so the first load of a topic
// is not slowed.
//
// A partition that cannot be cleaned at present has no round, so it slows nobody. The bound does not apply if the
// operator has lowered the cleaner's rate, or if a topic asks for late compaction. Such producers are never slowed.

const (
	// Producers are slowed once the surplus reaches surplusFrom times the live bytes, and most from surplusFull on.
	surplusFrom, surplusFull = dirtyShare, 0.85
	// The share of superseding records rises while a topic fills up, so the next round is assumed to find this many
	// times as many as the last round.
	supersedingRise = 2
	// Halfway between the two, the producers may write the cleaner's own rate divided by rateDivisor. Their lowest rate
	// is slowestDivisor times lower still.
	rateDivisor, slowestDivisor = 8, 8
	// defaultCleanerRate is the default of log.cleaner.io.max.bytes.per.second.
	defaultCleanerRate = 256 << 20
	// rateWindow is about the working time over which the cleaner's rate is averaged.
	rateWindow = 5 * time.Second
)

// producerLimits is the state with which the cleaner slows producers.
type producerLimits struct {
	// superseding is the share of the uncleaned records that only replaced other records, in a partition's last round.
	superseding map[*hosting.Replica]float64
	limited     map[*hosting.Replica]bool
	throttle    hosting.Throttle // of all limited partitions

	bytes, seconds float64 // the recent work of the cleaner, which decays
}

// roundStart describes a partition at the start of a round.
type roundStart struct {
	needed, uncleaned      int64
	logStart, horizon, end ids.Offset
}

func startOfRound(r *hosting.Replica) roundStart {
	needed, other := r.Reclaimable(r.Bytes())
	offsets := r.Offsets()
	return roundStart{needed: needed, uncleaned: other - r.Garbage(),
		logStart: offsets.LogStart, horizon: max(r.Generation().Horizon, offsets.LogStart), end: offsets.HighWatermark}
}

// noteRound learns from a complete round which share of the partition's records supersedes other records.
func (l *producerLimits) noteRound(r *hosting.Replica, start roundStart) {
	if r.Offsets().LogStart != start.logStart { // deleted records would look like superseded records
		delete(l.superseding, r) // retention may delete during every round, so the old share could stay forever
		return
	}
	covered := float64(r.Generation().Horizon-start.horizon) / float64(max(start.end-start.horizon, 1))
	cleaned := min(covered, 1) * float64(start.uncleaned)
	if cleaned <= 0 {
		return
	}
	needed, _ := r.Reclaimable(r.Bytes())
	l.superseding[r] = min(max(1-float64(needed-start.needed)/cleaned, 0), 1)
}

// noteWork records the bytes that a step has read and appended, and its duration.
func (l *producerLimits) noteWork(bytes int64, took time.Duration) {
	decay := math.Exp(-took.Seconds() / rateWindow.Seconds())
	l.bytes, l.seconds = l.bytes*decay+float64(bytes), l.seconds*decay+took.Seconds()
}

// estimate divides the records of a partition into the live records and the surplus. The surplus includes the obsolete
// entries that wait for the Sweeper.
func (l *producerLimits) estimate(r *hosting.Replica) (live, surplus float64) {
	stored := r.Bytes()
	needed, other := r.Reclaimable(stored)
	if compactsLate(r) || hosting.IsInternal(r.Name) { // coordinators cannot be slowed
		return float64(needed + other), 0
	}
	garbage := r.Garbage()
	uncleaned := float64(max(other-garbage, 0))
	superseding := min(supersedingRise*l.superseding[r], 1) * uncleaned
	obsolete := max(stored-r.HotBytes()-needed-other, 0)
	return float64(needed) + uncleaned - superseding, float64(garbage+obsolete) + superseding
}

// limitProducers replaces the limits of all partitions. The argument lists the partitions that wait for admission.
func (c *Cleaner) limitProducers(waiting []*hosting.Replica) {
	l := &c.limits
	maps.DeleteFunc(l.superseding, func(r *hosting.Replica, _ float64) bool { return r.Removed() })
	due := slices.DeleteFunc(slices.Clone(waiting), func(r *hosting.Replica) bool {
		return !c.lags(r) || r.Group.Status().State != replica.Leader || !r.RoundDue(c.situation(r))
	})
	for _, j := range c.jobs {
		if c.lags(j.r) {
			due = append(due, j.r)
		}
	}
	earlier := l.limited
	l.limited = map[*hosting.Replica]bool{}
	if rate := c.producerRate(due); !math.IsInf(rate, 1) {
		l.throttle.SetRate(rate)
		for _, r := range due {
			l.limited[r] = true
			r.SetThrottle(&l.throttle)
		}
	}
	for r := range earlier {
		if !l.limited[r] {
			r.SetThrottle(nil)
		}
	}
}

// lags reports whether a partition has too much surplus, unless its last round has failed.
func (c *Cleaner) lags(r *hosting.Replica) bool {
	live, surplus := c.limits.estimate(r)
	return surplus > surplusFrom*live && c.failed[r.Group.ID()] == nil
}

// producerRate returns the bytes per second that the bound allows the producers of all limited partitions together. The
// argument lists the lagging partitions that have a round or wait for one.
func (c *Cleaner) producerRate(due []*hosting.Replica) float64 {
	l := &c.limits
	lowered := c.configuredRate() < defaultCleanerRate
	applies := c.boundsPeak() && !lowered
	measured := l.bytes != 0 && l.seconds != 0
	if !applies || !measured || mutant.NeverThrottle.On() {
		return math.Inf(1)
	}
	// A partition's newest records are no excess, because the WAL has room for them. But they are to blame for their
	// part of a WAL that exceeds its budget.
	size, budget := c.cfg.WALBytes()
	freeShare := c.space.walShare - float64(max(size-budget, 0))/float64(max(size, 1))
	excess, room := float64(-c.cfg.RecentBytesMin), float64(c.cfg.RecentBytesMin)
	for _, r := range c.space.led {
		live, _ := l.estimate(r)
		room += live + c.space.walShare*float64(r.HotBytes())
	}
	for _, r := range due {
		live, surplus := l.estimate(r)
		excess += max(surplus-surplusFrom*live-freeShare*float64(r.HotBytes()), 0)
	}
	pressure := excess / ((surplusFull - surplusFrom) * max(room, 1))
	if pressure <= 0 {
		return math.Inf(1)
	}
	return l.bytes / l.seconds / rateDivisor * max((1-pressure)/pressure, 1.0/slowestDivisor)
}
