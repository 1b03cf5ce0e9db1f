package partition

import (
	"math"
	"slices"
	"time"

	"dyno/engine/ids"
)

// Compaction spares recent records, as Kafka spares its active segment. A reader that asks for the end offset and reads
// up to that offset would otherwise miss each key that is updated meanwhile. Producers choose the timestamps, so the
// age of a record counts from the time at which this replica first saw the record below the last stable offset. These
// times are kept only in memory: after a restart, all uncleaned records are recent again.

// recentMSMax is how long a record is recent, unless the topic's configs ask for earlier compaction.
const recentMSMax = 5 * 60 * 1000

// recentFor returns how long a record is recent. If records were recent for all of max.compaction.lag.ms, the next pass
// would be due as soon as a pass has ended.
func (s *Settings) recentFor() time.Duration {
	ms := min(recentMSMax, s.MaxCompactionLagMS/2)
	if s.SegmentMS > 0 {
		ms = min(ms, s.SegmentMS)
	}
	return time.Duration(ms) * time.Millisecond
}

// arrival describes the end of the log at one time.
type arrival struct {
	at          time.Time
	stable, end ids.Offset
	bytes       int64
}

// arrivals tracks which records are recent. It is guarded by Partition.mu.
type arrivals struct {
	bytes  int64      // the size of all batches that were applied since New
	aged   arrival    // the newest sample that is not recent
	recent []arrival  // oldest first
	spared ids.Offset // the first offset that compaction spares

	// Only a leader sets these fields.
	dates     []observation // the high watermark at past times, oldest first
	cleanedMS int64         // when the last round began that has cleaned all records that it may clean
}

// datesMax limits arrivals.dates. A record counts as younger by the gap between two dates.
const datesMax = 32

// date notes that the records below end exist now. Dates of offsets up to cleaned are no longer needed.
func (a *arrivals) date(c *Situation, end, cleaned ids.Offset) {
	a.dates = slices.DeleteFunc(a.dates, func(d observation) bool { return d.end <= cleaned })
	if n := len(a.dates); c.PastMS <= 0 || n > 0 && a.dates[n-1].end >= end {
		return
	}
	if a.dates = append(a.dates, observation{end, c.NowMS}); len(a.dates) > datesMax {
		gap, densest := func(i int) int64 { return a.dates[i+1].ms - a.dates[i-1].ms }, 1
		for i := 2; i < datesMax; i++ {
			if gap(i) < gap(densest) {
				densest = i
			}
		}
		a.dates = slices.Delete(a.dates, densest, densest+1)
	}
}

// endAt returns an offset below which all records existed at the given time.
func (a *arrivals) endAt(ms int64) (end ids.Offset) {
	for _, d := range a.dates {
		if d.ms <= ms {
			end = d.end
		}
	}
	return end
}

// measureEarlier accounts for the uncleaned records that arrived before New, so that they count toward the limit on the
// size of recent records. All uncleaned records begin at the given offset and have the given size.
func (a *arrivals) measureEarlier(from ids.Offset, uncleanedBytes int64) {
	if a.aged != (arrival{}) || len(a.recent) == 0 {
		return
	}
	if from < a.recent[0].end && uncleanedBytes > a.bytes {
		a.aged = arrival{end: from, bytes: a.bytes - uncleanedBytes}
	}
}

func newArrivals() arrivals { return arrivals{spared: math.MaxInt64} }

// SpareRecent notes which records have arrived, and decides which records compaction leaves alone until the
// next call. At most segment.bytes and at most bytesMax are spared. Call SpareRecent every few seconds on each replica
// of a compacted partition, with a monotonic time. It is safe for concurrent use.
func (p *Partition) SpareRecent(now time.Time, bytesMax int64) {
	s := p.Settings()
	p.mu.Lock()
	defer p.mu.Unlock()
	a := &p.arrivals
	last, next := a.aged, arrival{now, p.offsets().LastStable, p.index.end, a.bytes}
	if n := len(a.recent); n > 0 {
		last = a.recent[n-1]
	}
	if next.stable != last.stable || next.end != last.end {
		a.recent = append(a.recent, next)
	}
	for len(a.recent) > 0 && now.Sub(a.recent[0].at) >= s.recentFor() {
		a.aged, a.recent = a.recent[0], a.recent[1:]
	}
	a.spared = next.stable
	if bytesMax > 0 {
		a.spared = max(a.aged.stable, a.offsetAt(a.bytes-max(min(s.SegmentBytes, bytesMax), 0)))
	}
}

// ArrivedBytes returns the size of the producers' batches that were applied since New. It is safe for concurrent use.
func (p *Partition) ArrivedBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.arrivals.bytes
}

// offsetAt estimates where the log ended when the given number of bytes had arrived. It returns 0 if that was before
// the oldest sample.
func (a *arrivals) offsetAt(bytes int64) ids.Offset {
	from := a.aged
	for _, to := range a.recent {
		if from.bytes < bytes && bytes <= to.bytes {
			share := float64(bytes-from.bytes) / float64(to.bytes-from.bytes)
			return from.end + ids.Offset(share*float64(to.end-from.end))
		}
		from = to
	}
	return 0
}
