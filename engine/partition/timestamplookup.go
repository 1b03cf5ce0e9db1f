package partition

import (
	"fmt"

	"dyno/engine/ids"
)

// noOffset is the result of a search by timestamp if no record matches.
var noOffset = TimedOffset{Offset: -1, TimestampMS: -1, Epoch: -1}

// ByTime returns the first committed record, in offset order, with a timestamp of at least ms. Offset is -1 if there is
// none. ByTime may read the disk and decompress a batch, and is safe for concurrent use. Source: Kafka's
// LogSegment.findOffsetByTimestamp.
func (p *Partition) ByTime(ms int64) (TimedOffset, error) {
	return p.search(func(g *generation, start ids.Offset) (TimedOffset, error) {
		if found, ok, err := p.cleanedByTime(g, ms, start); ok || err != nil {
			return found, err
		}
		return p.liveByTime(ms, max(start, g.horizon))
	})
}

// search calls the callback with the current generation and log start, again until compaction does not interfere.
func (p *Partition) search(find func(*generation, ids.Offset) (TimedOffset, error)) (TimedOffset, error) {
	for {
		g, start := p.current(), p.Offsets().LogStart
		found, err := find(g, start)
		if p.current() == g && (err == nil || p.Offsets().LogStart == start) {
			return found, err
		}
	}
}

// liveByTime implements ByTime for the batches from the given offset on, which must not be below the horizon.
func (p *Partition) liveByTime(ms int64, from ids.Offset) (TimedOffset, error) {
	for {
		found, next, err := p.byTime(ms, from)
		switch now := p.Offsets().LogStart; {
		case err != nil && from < now:
			from = now // the log start advanced past the batch being read
		case err != nil || next < 0:
			return found, err
		default:
			from = next
		}
	}
}

// byTime performs one step of ByTime. Starting at the given offset, it finds the first batch that may contain a
// matching record, and searches that batch. It also returns the offset at which to continue, or -1 if the search is
// finished.
func (p *Partition) byTime(ms int64, from ids.Offset) (found TimedOffset, next ids.Offset, err error) {
	end := p.Offsets().HighWatermark
	b, err := p.lookup(from, func(c Cold) ([]byte, error) { return c.ByTime(ms, from) },
		func(x *hotIndex, at hotPos) (hotPos, bool) { return x.byTime(at, ms) })
	if err != nil {
		return noOffset, -1, err
	}
	if b != nil {
		end = baseOffset(b)
	}
	found, ok, err := p.byBaseTime(ms, from, end)
	if ok || err != nil || b == nil {
		return found, -1, err
	}
	if found, ok = firstAt(b, ms, from); ok {
		return found, -1, nil
	}
	return noOffset, endOffset(b), nil // the header's timestamp matched, but no record did
}

// lacksMaxTime reports whether the header's largest timestamp is below its first timestamp. Some clients send -1 as the
// largest timestamp. ParseBatch corrects new batches, but stored logs may contain uncorrected ones. A batch with log
// append time is exempt, because its first timestamp is not used. A sparse batch that has a largest timestamp is exempt
// too, because compaction may have removed the record to which the first timestamp belongs.
func (in *BatchInfo) lacksMaxTime() bool {
	if in.MaxTimestampMS >= in.BaseTimestampMS || in.Attributes&attrAppendTime != 0 {
		return false
	}
	return in.MaxTimestampMS < 0 || !in.Sparse()
}

// latestKnown returns the largest timestamp in a batch's header, or the first timestamp if the largest is missing.
func latestKnown(b []byte) int64 {
	in := readInfo(b)
	if in.lacksMaxTime() {
		return in.BaseTimestampMS
	}
	return in.MaxTimestampMS
}

// byBaseTime searches the offsets [from, end), in which no batch header has a largest timestamp of at least ms. If the
// last batch in that range lacks its largest timestamp, the headers are unreliable. byBaseTime then does a binary
// search on the batches' base timestamps, which it assumes to be ascending.
func (p *Partition) byBaseTime(ms int64, from, end ids.Offset) (found TimedOffset, ok bool, err error) {
	if from >= end {
		return noOffset, false, nil
	}
	b, err := p.batchAt(end - 1)
	if err != nil {
		return noOffset, false, err
	}
	if in := readInfo(b); !in.lacksMaxTime() {
		return noOffset, false, nil
	}
	lo, hi := from, end // find the first batch whose base timestamp is at least ms
	for lo < hi {
		if b, err = p.batchAt(lo + (hi-lo)/2); err != nil {
			return noOffset, false, err
		}
		if readInfo(b).BaseTimestampMS < ms {
			lo = endOffset(b)
		} else {
			hi = max(lo, baseOffset(b))
		}
	}
	for at := max(from, lo-1); at <= lo && at < end; at++ { // the previous batch may also contain a match
		if b, err = p.batchAt(at); err != nil {
			return noOffset, false, err
		}
		if found, ok = firstAt(b, ms, from); ok {
			return found, true, nil
		}
	}
	return noOffset, false, nil
}

// batchAt reads the batch that contains a committed offset. Errors: ErrOffsetOutOfRange.
func (p *Partition) batchAt(offset ids.Offset) ([]byte, error) {
	res, err := p.Read(ReadArgs{Offset: offset, MaxBytes: 1, One: true})
	if err == nil && len(res.Batches) == 0 {
		err = fmt.Errorf("%w: no batch at offset %d", ErrOffsetOutOfRange, offset)
	}
	if err != nil {
		return nil, err
	}
	return res.Batches[0], nil
}

// MaxTime returns the first record with the largest timestamp. Offset is -1 if the log is empty. MaxTime may read the
// disk and decompress a batch, and is safe for concurrent use. Source: KIP-734.
func (p *Partition) MaxTime() (TimedOffset, error) {
	return p.search(func(g *generation, start ids.Offset) (TimedOffset, error) {
		cleaned, err := p.cleanedMaxTime(g, start)
		if err != nil {
			return noOffset, err
		}
		live, err := p.liveMaxTime(max(start, g.horizon))
		return later(cleaned, live), err
	})
}

// liveMaxTime implements MaxTime for the batches from the given offset on, which must not be below the horizon.
func (p *Partition) liveMaxTime(from ids.Offset) (TimedOffset, error) {
	best := noOffset
	for {
		b, err := p.largest(from)
		if now := p.Offsets().LogStart; err != nil && from < now {
			from, best = now, noOffset // the log start advanced past the batches examined so far
			continue
		}
		if b == nil || err != nil {
			return best, err
		}
		best = later(best, newest(b, from))
		if baseOffset(b) >= from {
			return best, nil
		}
		// The log start is inside b, and b's largest timestamp may belong to a deleted record, so a later batch may
		// have the maximum.
		from = endOffset(b)
	}
}

// largest returns the first batch with the largest timestamp among those that end after the given offset, or nil if
// there is none. It queries the cold tier last, so that it cannot miss a batch that moves to the cold tier during the
// call.
func (p *Partition) largest(from ids.Offset) ([]byte, error) {
	hot, err := p.lookup(from, func(Cold) ([]byte, error) { return nil, nil },
		func(x *hotIndex, at hotPos) (hotPos, bool) { return x.byTime(at, x.largest(at)) })
	if err != nil || p.cold == nil {
		return hot, err
	}
	cold, err := p.cold.MaxTime(from)
	if err != nil {
		return nil, fmt.Errorf("cannot find the largest timestamp: %w", err)
	}
	if cold != nil && (hot == nil || latestKnown(cold) >= latestKnown(hot)) {
		return cold, nil
	}
	return hot, nil
}

// lookup searches for one batch, starting at the given offset. The first callback searches the cold tier, and the
// second searches the in-memory index of newer batches. lookup retries if batches move to the cold tier meanwhile.
func (p *Partition) lookup(from ids.Offset, cold func(Cold) ([]byte, error),
	hot func(*hotIndex, hotPos) (hotPos, bool)) ([]byte, error) {
	for try := 0; ; try++ {
		sp := p.planHot(from, hot)
		if sp.cold && p.cold != nil {
			b, err := cold(p.cold)
			if b != nil || err != nil {
				return b, err
			}
		}
		if sp.empty && !p.movedSince(&sp) {
			return nil, nil
		}
		if !sp.empty {
			b, err := p.fetchOne(sp)
			if err == nil || try == readRetryMax || !p.movedSince(&sp) {
				return b, err
			}
		}
	}
}

// planHot searches the in-memory batch index with the callback, starting at the given offset, and returns the location
// of the selected batch. The result's cold field is set if the cold tier must be searched first.
func (p *Partition) planHot(from ids.Offset, hot func(*hotIndex, hotPos) (hotPos, bool)) span {
	p.mu.Lock()
	defer p.mu.Unlock()
	x := &p.index
	sp := span{cold: from < x.first(), empty: true, moved: p.moved, hot: p.hot}
	from = max(from, x.first())
	if from >= x.end {
		return sp
	}
	if at, ok := hot(x, x.find(from)); ok && x.offset(at) < p.highWatermark() {
		sp.empty = false
		sp.base = x.offset(at)
		sp.lo = x.index(at)
		sp.bytes = x.size(at)
		sp.hi = sp.lo + 1
	}
	return sp
}

// fetchOne reads the single batch that sp describes.
func (p *Partition) fetchOne(sp span) ([]byte, error) {
	sp.cold = false
	batches, err := p.fetch(&sp)
	if err != nil {
		return nil, fmt.Errorf("cannot read log entry %d: %w", sp.lo, err)
	}
	return batches[0], nil
}

// endOffset returns the offset that follows the last record of the batch b.
func endOffset(b []byte) ids.Offset {
	return baseOffset(b) + ids.Offset(readInfo(b).LastOffsetDelta) + 1
}
