package partition

import (
	"errors"
	"math"
	"slices"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// CompactedFileBytes limits the size of a compacted partition's files, because the last file is freed late. It also
// limits how many uncleaned bytes the cleaner waits for.
const CompactedFileBytes = 32 << 20

// Situation is what the node knows about a partition's need for compaction.
type Situation struct {
	// PastMS is not ahead of the true time, and decides what has expired. It is 0 if the time is unknown. NowMS is not
	// behind the true time, and dates tombstones.
	PastMS, NowMS int64
	// StoredBytes is the size of all stored batches.
	StoredBytes int64

	// If the disk is short of space, a piece is rewritten once its share of garbage reaches GarbageShareMax, and a
	// round is due once the uncleaned records reach UncleanedBytesMax. 0 means no limit.
	GarbageShareMax   float64
	UncleanedBytesMax int64

	// The carriers before MoveBefore and the original batches below MoveBelow are rewritten even if they hold no
	// garbage, so that the hollow entries behind them can leave the log.
	MoveBefore ids.LogIndex
	MoveBelow  ids.Offset
}

// garbageShare returns the share of garbage at which a piece is rewritten.
func (c *Situation) garbageShare(s *Settings) float64 {
	if c.GarbageShareMax > 0 {
		return min(c.GarbageShareMax, s.MinDirtyRatio)
	}
	return s.MinDirtyRatio
}

// CleansInSteps reports whether the partition is cleaned with BeginRound instead of Clean, and may have hollow entries.
// It is safe for concurrent use.
func (p *Partition) CleansInSteps() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stepped || p.Settings().CleanInSteps
}

// NeedsCleaning is RoundDue for a partition whose disk has enough space. nowMS must not be ahead of the true time.
func (p *Partition) NeedsCleaning(nowMS, storedBytes int64) bool {
	return p.RoundDue(&Situation{PastMS: nowMS, NowMS: nowMS, StoredBytes: storedBytes})
}

// RoundDue reports whether the leader should clean the partition now. It may read the disk and is safe for concurrent
// use. A round is due if the previous round has not ended, if the situation demands it, and in these cases:
//
//   - The uncleaned records and the garbage have reached min.cleanable.dirty.ratio, and Kafka would have closed a
//     segment: the uncleaned records have reached segment.bytes (at most CompactedFileBytes) or segment.ms.
//   - The oldest uncleaned record or the oldest garbage is older than max.compaction.lag.ms. Timestamps can be old when
//     records arrive, so uncleaned records wait until half of that time has passed since the previous round.
//   - A tombstone has outlived delete.retention.ms by half. Without that margin, each round would cause another round
//     when its tombstones expire, and the rate of rounds could never fall.
//
// The records that SpareRecent protects do not count as uncleaned.
func (p *Partition) RoundDue(c *Situation) bool {
	s := p.Settings()
	if !s.Compact {
		return false
	}
	p.mu.Lock()
	g, o := p.generation, p.offsets()
	p.arrivals.date(c, o.HighWatermark, p.liveStart())
	p.mu.Unlock()
	return g.target > max(g.cursor, o.LogStart) || g.needsRewrite(s, c, o.LogStart) || p.uncleanedDue(s, c)
}

// needsRewrite reports whether a round would rewrite a piece even without new records.
func (g *generation) needsRewrite(s *Settings, c *Situation, start ids.Offset) bool {
	pieces := g.from(start)
	for _, r := range g.rangesFrom(start) {
		var bytes int64
		for ; len(pieces) > 0 && pieces[0].end <= r.end; pieces = pieces[1:] {
			bytes += pieces[0].bytes
			if c.moves(pieces[0].index, start, pieces[0].original()) {
				return true
			}
			start = pieces[0].end
		}
		tombstoneDue := r.tombstoneMS > 0 && c.PastMS-r.tombstoneMS-s.DeleteRetentionMS/2 >= s.DeleteRetentionMS
		garbageDue := r.garbage > 0 &&
			(c.PastMS-r.garbageMS >= s.MaxCompactionLagMS || float64(r.garbage) > c.garbageShare(s)*float64(bytes))
		if tombstoneDue || c.moves(r.mask, 0, false) || garbageDue {
			return true
		}
	}
	return false
}

// moves reports whether a carrier, or the original batches from an offset on, must be rewritten.
func (c *Situation) moves(carrier ids.LogIndex, from ids.Offset, original bool) bool {
	movesCarrier := carrier > 0 && carrier < c.MoveBefore
	movesOriginals := original && from < c.MoveBelow
	return movesCarrier || movesOriginals
}

// Reclaimable returns the size of the records that compaction has found to be needed, and an estimate of the size of
// all other records: the garbage and the uncleaned records. It is safe for concurrent use.
func (p *Partition) Reclaimable(storedBytes int64) (needed, other int64) {
	clean, garbage, dirty := p.sizes(storedBytes)
	return max(clean-garbage, 0), garbage + dirty
}

// Garbage returns the size of the superseded records that compaction has found but left in place. It is safe for
// concurrent use.
func (p *Partition) Garbage() int64 {
	_, garbage, _ := p.sizes(0)
	return garbage
}

func (p *Partition) sizes(storedBytes int64) (clean, garbage, dirty int64) {
	p.mu.Lock()
	g := p.generation
	start := p.start
	dirty = p.dirtyBytes
	p.mu.Unlock()
	if g.horizon == 0 {
		dirty = storedBytes
	}
	for _, r := range g.rangesFrom(start) {
		garbage += r.garbage
	}
	return g.bytesFrom(start), garbage, dirty
}

// uncleanedDue reports whether the records above the horizon make a round due.
func (p *Partition) uncleanedDue(s *Settings, c *Situation) bool {
	clean, garbage, dirty := p.sizes(c.StoredBytes)
	p.mu.Lock()
	o, a := p.offsets(), &p.arrivals
	from, end := max(p.generation.horizon, o.LogStart), min(a.spared, o.HighWatermark)
	a.measureEarlier(from, dirty)
	rested := a.cleanedMS > c.PastMS || c.PastMS-a.cleanedMS >= s.MaxCompactionLagMS/2 || mutant.NoRest.On()
	matured := a.endAt(c.PastMS - s.MinCompactionLagMS)
	p.mu.Unlock()
	if from >= min(end, o.LastStable) {
		return false
	}
	dirty = int64(float64(dirty) * (float64(end-from) / float64(o.HighWatermark-from)))
	crowded := func(dirty float64) bool { return c.UncleanedBytesMax > 0 && dirty >= float64(c.UncleanedBytesMax) }
	ripe := func(dirty float64) bool { // Garbage counts for at most half, because a round reads the whole partition.
		return dirty+min(dirty, float64(garbage)) >= s.MinDirtyRatio*(float64(clean)+dirty) || crowded(dirty)
	}
	old := float64(dirty)
	if !ripe(old) && s.MaxCompactionLagMS == math.MaxInt64 {
		return false
	}
	b, err := p.batchAt(from)
	if err != nil {
		return !errors.Is(err, ErrOffsetOutOfRange) // the round reports the error
	}
	age := c.PastMS - p.writtenMS(b)
	segmentExpired := s.SegmentMS > 0 && age >= s.SegmentMS
	full := dirty >= min(s.SegmentBytes, CompactedFileBytes) || segmentExpired || crowded(old)
	if s.MinCompactionLagMS > 0 && ripe(old) && matured < end { // only old records count toward the ratio
		young, err := p.liveByTime(c.PastMS-s.MinCompactionLagMS+1, max(from, matured))
		if err == nil && young.Offset >= 0 && young.Offset < end {
			old *= float64(young.Offset-from) / float64(end-from)
		}
	}
	overdue := age >= s.MaxCompactionLagMS && rested
	due := ripe(old) && full || overdue
	return due && !p.tooYoung(s, b, c.PastMS)
}

// tooYoung reports whether min.compaction.lag.ms protects a batch.
func (p *Partition) tooYoung(s *Settings, b []byte, nowMS int64) bool {
	return s.MinCompactionLagMS > 0 && nowMS-p.writtenMS(b) < s.MinCompactionLagMS
}

// writtenMS returns a batch's timestamp, but no later time than the time at which the leader first saw the batch. A
// timestamp in the future would otherwise stop compaction.
func (p *Partition) writtenMS(b []byte) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	dates := p.arrivals.dates
	if i := slices.IndexFunc(dates, func(d observation) bool { return d.end >= endOffset(b) }); i >= 0 {
		return min(latestKnown(b), dates[i].ms)
	}
	return latestKnown(b)
}
