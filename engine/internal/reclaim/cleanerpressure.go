package reclaim

import (
	"math"

	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
)

// min.cleanable.dirty.ratio lets garbage grow as large as the needed records, which a crowded disk cannot hold. The
// cleaner therefore also derives its thresholds from the slack: the space that the needed records leave on the disk.

// space describes the disk and the compacted partitions on it.
type space struct {
	slack         int64 // the free space that the WAL will not take, plus other
	needed, other int64 // see partition.Partition.Reclaimable
	// Each partition may spare this many bytes of recent records. Readers rely on that, so a full disk of another node
	// does not lower the value.
	recent int64
	// each is an equal share of one allowance; see allowance.go.
	each int64

	// These fields serve the bound in cleanerbound.go.
	walShare float64 // see Cleaner.walShare
	inWAL    int64   // the bytes of the partitions that the WAL holds in any case
	least    int64   // the uncleaned bytes that each partition may have, however small it is
	margin   int64   // the part of other that does not count toward the bound

	led []*hosting.Replica // the partitions that this node leads
}

const (
	// A round is due once the uncleaned records fill slackUncleaned of the slack. A piece is rewritten once its garbage
	// would fill slackGarbage of the slack, if all pieces had as much. Pieces lose records with age, so on average they
	// have half of that garbage.
	slackUncleaned, slackGarbage = 0.25, 0.7
	// The cleaner takes disk time from the producers once garbage and uncleaned records fill slackBehind of the slack,
	// and takes the most from slackFullyBehind on.
	slackBehind, slackFullyBehind = 0.5, 0.75
	// The same holds for these multiples of the needed bytes and the margin.
	neededBehind, neededFullyBehind = 1, 1.25
	// On a full disk, the garbage that justifies a rewrite is divided by fullDivisor. garbageShareMin limits the bytes
	// that are written to free one byte.
	fullDivisor, garbageShareMin = 4, 0.02
)

// behind returns how far the cleaner is behind; see iosched.Scheduler.SetBehind.
func (s space) behind() float64 {
	between := func(of int64, from, to float64) float64 {
		return (float64(s.other)/float64(max(of, 1)) - from) / (to - from)
	}
	return max(between(s.slack, slackBehind, slackFullyBehind),
		between(s.needed+s.margin, neededBehind, neededFullyBehind))
}

func (c *Cleaner) measureSpace(compacted []*hosting.Replica) {
	s, mayBeRecent := space{walShare: c.walShare()}, make([]int64, len(compacted))
	for i, r := range compacted {
		needed, other := r.Reclaimable(r.Bytes())
		s.needed += needed
		s.other += other
		mayBeRecent[i] = min(other, r.Settings().SegmentBytes)
		if compactsLate(r) {
			s.margin += other
		}
		s.inWAL += int64(s.walShare * float64(r.HotBytes()))
	}
	if len(compacted) > 0 {
		free := min(c.cfg.Room(), math.MaxInt64/2)
		s.slack = free
		if c.cfg.WALBytes != nil {
			size, budget := c.cfg.WALBytes()
			s.slack -= max(budget-size, 0)
		}
		s.slack = max(s.slack, free/2, 0) + s.other
		recent := min(s.slack/allowanceDivisor, c.recentBytesMax(&s))
		s.recent = fairShare(max(recent, c.cfg.RecentBytesMin), mayBeRecent)
		s.least = c.cfg.RecentBytesMin / 2 / int64(len(compacted))
		s.margin += s.inWAL + 2*c.cfg.RecentBytesMin
		s.each = max(s.slack/allowanceDivisor/int64(len(compacted)), 1)
	}
	c.space = s
}

// isFull reports whether the disk of any replica of the partition is full.
func (c *Cleaner) isFull(r *hosting.Replica) bool {
	return c.spareBytes() < math.MaxInt64 || r.HasFullPeer()
}

// situation describes the present for the cleaning of a partition.
func (c *Cleaner) situation(r *hosting.Replica) *partition.Situation {
	clock := c.cfg.Clock.Clock() // a clock that is behind must not date a tombstone
	s := c.space
	full := c.isFull(r)
	now := &partition.Situation{PastMS: pastMS(c.cfg.Clock), NowMS: clock.Now + clock.Doubt.Milliseconds(),
		StoredBytes: r.Bytes()}
	if !r.CleansInSteps() {
		c.passObstacle(r, now)
		return now
	}
	needed, other := r.Reclaimable(now.StoredBytes)
	share := min(float64(needed+other)/float64(max(s.needed+s.other, 1)), 1)
	now.UncleanedBytesMax = max(int64(slackUncleaned*share*float64(s.slack)), min(int64(c.cfg.PieceBytes), s.each))
	now.GarbageShareMax = slackGarbage * float64(s.slack) / float64(max(s.needed+s.slack, 1))
	if s.slack > 4*s.needed { // the topic's ratio decides, however high it is
		now.GarbageShareMax = 1
	}
	c.keepWithinBound(r, needed, now)
	if full {
		now.UncleanedBytesMax, now.GarbageShareMax = 1, min(now.GarbageShareMax, slackGarbage)/fullDivisor
	}
	now.GarbageShareMax = max(now.GarbageShareMax, garbageShareMin)
	now.MoveBefore, now.MoveBelow = c.cfg.Sweeper.obstacle(r, now.GarbageShareMax, s.each)
	c.passObstacle(r, now)
	return now
}

// passObstacle makes the rounds clean and move all records that precede a damaged, obsolete entry.
func (c *Cleaner) passObstacle(r *hosting.Replica, now *partition.Situation) {
	if c.cfg.Obstacle == nil {
		return
	}
	before, below := c.cfg.Obstacle(r.Group.ID())
	if below > r.Generation().Horizon {
		now.UncleanedBytesMax = 1
	}
	if r.CleansInSteps() { // a whole pass moves all records anyway
		now.MoveBefore, now.MoveBelow = max(now.MoveBefore, before), max(now.MoveBelow, below)
	}
}
