package learn

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sort"
)

// ListOffsets returns the first record with at least a given timestamp, so one timestamp that is too late hides all
// records behind it. A timeline therefore checks the answers that delimit the period against other records of the
// partition. The order of the offsets is the order of writing, and a timestamp counts only if it agrees with it.

const (
	// tailMax is the largest distance from the end of a partition at which its timestamps are read.
	tailMax = 1 << 16
	// fewRecords is the number of records at the end of a partition that are too few to establish a jump in time.
	fewRecords = 16
	// quorum is the number of timestamps that must agree that a place lies in the period.
	quorum = 3
)

// allowance is the part of the budget that the timelines may use.
type allowance struct {
	left    int64
	largest int64 // the most bytes that one fetch has received
}

// timeline reads single timestamps of a partition. After a failure, err is set and every timestamp is 0.
type timeline struct {
	*source
	p     *partition
	known map[int64]int64 // the timestamps that were asked for, by offset
	from  int64           // the offset from which the batch was fetched
	batch batch
	err   error
}

func (s *source) timeline(p *partition) *timeline {
	return &timeline{source: s, p: p, known: map[int64]int64{}}
}

// load fetches the batch with the first record at or after an offset.
func (l *timeline) load(ctx context.Context, offset int64) {
	if l.err != nil || offset >= l.from && offset < l.batch.next {
		return
	} else if l.checks.left <= 2*l.checks.largest {
		l.err = errBudget
		return
	}
	defer l.meter.restrict(l.checks.left)()
	before := l.meter.received()
	data, err := l.fetch(ctx, l.p, offset, 1)
	used := l.meter.received() - before
	l.checks = allowance{l.checks.left - used, max(l.checks.largest, used)}
	l.from, l.err = offset, err
	if err == nil {
		l.batch, _, l.err = l.decode(data, 0, maxMillis)
	}
	if l.err == io.EOF { // compaction has removed the remaining records
		l.batch, l.err = batch{next: l.p.end}, nil
	}
}

// at returns the timestamp at an offset. If compaction has removed the record, a neighbour stands in for it.
func (l *timeline) at(ctx context.Context, offset int64) int64 {
	if _, ok := l.known[offset]; !ok {
		l.load(ctx, offset)
		if l.err != nil || len(l.batch.records) == 0 {
			return 0
		}
		records := l.batch.records
		i := sort.Search(len(records)-1, func(i int) bool { return records[i].offset >= offset })
		l.known[offset] = records[i].millis
	}
	return l.known[offset]
}

// marker reports whether an offset holds a transaction marker. A broker sets its timestamp, so it needs no check.
func (l *timeline) marker(ctx context.Context, offset int64) bool {
	l.load(ctx, offset)
	return l.err == nil && l.batch.control
}

// ordered returns the known timestamps that are in order, or nil if they are a minority.
func (l *timeline) ordered() []position {
	var all []position
	for offset, millis := range l.known {
		all = append(all, position{offset, millis})
	}
	if chain := inOrder(all); 2*len(chain) > len(all) {
		return chain
	}
	return nil
}

// inOrder sorts records by offset, and returns a longest subsequence whose timestamps do not fall. Among those, it
// chooses one with the earliest last timestamp.
func inOrder(all []position) []position {
	slices.SortFunc(all, func(a, b position) int { return cmp.Compare(a.offset, b.offset) })
	var ends []int // the last record of the best subsequence of each length
	previous := make([]int, len(all))
	for i, r := range all {
		n := sort.Search(len(ends), func(n int) bool { return all[ends[n]].millis > r.millis })
		if n > 0 {
			previous[i] = ends[n-1]
		}
		if n == len(ends) {
			ends = append(ends, i)
		}
		ends[n] = i
	}
	chain := make([]position, len(ends))
	for n := len(ends) - 1; n >= 0; n-- {
		chain[n] = all[ends[n]]
		if n > 0 {
			ends[n-1] = previous[ends[n]]
		}
	}
	return chain
}

// end returns the time at which the last record was written, on the producers' clock. ListOffsets has found the given
// record, which is the partition's newest or lies beyond the horizon.
func (l *timeline) end(ctx context.Context, found position, horizon int64) int64 {
	p := l.p
	if found.millis <= horizon && (l.marker(ctx, found.offset) || l.at(ctx, p.end-1) == found.millis) {
		return found.millis
	}
	for back := int64(1); back <= min(p.end-p.begin, tailMax); back += max(back/2, 1) {
		l.at(ctx, p.end-back)
	}
	chain := l.ordered()
	if chain == nil && l.err != nil {
		return min(found.millis, horizon)
	} else if chain == nil {
		return found.millis
	}
	// A few records that jump beyond the horizon are in order, but wrong. The pace before them gives their time.
	for i := 1; i < len(chain); i++ {
		base := chain[max(i-3, 0)]
		last := chain[i-1]
		next := chain[i]
		few := int64(fewRecords)
		limit := next.millis
		span := last.millis - base.millis
		if last.millis <= horizon {
			few, limit = max(few, (p.end-p.begin)/10), horizon
		}
		if next.millis > horizon && p.end-next.offset <= few && next.millis-last.millis > span+aheadMax {
			rest := ratio(float64(span), float64(last.offset-base.offset)) * float64(p.end-1-last.offset)
			return last.millis + int64(min(rest, float64(limit-last.millis)))
		}
	}
	return chain[len(chain)-1].millis
}

var errNoStart = errors.New("the start of the period is unknown")

// start returns the first record that was written since the given time, to within 0.5 % of the records that follow.
// ListOffsets has found the given record. If old records in order follow it, start skips them. Old records that
// are interleaved with those of the period remain in it. If start fails with errNoStart, the result is too late.
func (l *timeline) start(ctx context.Context, found position, since int64) (position, error) {
	if l.marker(ctx, found.offset) {
		return found, nil
	}
	low, high := found.offset, position{l.p.end, maxMillis}
	for high.offset-low > max((l.p.end-high.offset)/200, 1) {
		middle := low + (high.offset-low)/2
		millis, reached := l.reached(ctx, found.offset, low, middle, since)
		if l.err != nil && low == found.offset {
			return found, l.err
		} else if l.err != nil {
			return high, errNoStart
		} else if reached {
			high = position{middle, min(millis, high.millis)}
		} else {
			low = middle
		}
	}
	if low == found.offset || l.ordered() == nil {
		return position{found.offset, min(found.millis, high.millis)}, nil
	}
	return high, nil
}

// reached reports whether the period has begun at an offset, and if so, returns a time soon after that offset. It asks
// ten records, of which exactly a quorum lie at or after the offset. The answer is thus exact if the timestamps are in
// order, and it bears two that are too late or seven that are too old. Some of the ten are spread back to the offset
// low, so that a block of old records does not pass for the time before the period.
func (l *timeline) reached(ctx context.Context, first, low, offset, since int64) (millis int64, ok bool) {
	// The places are irregular, because wrong timestamps can recur at a regular distance.
	rng := rand.New(rand.NewPCG(uint64(offset), 0))
	stride := max(min(offset-low, l.p.end-offset)/32, 1)
	places := []int64{offset + 2*stride + rng.Int64N(stride), offset + stride + rng.Int64N(stride), offset}
	for i := range int64(7) {
		place := offset - (i+1)*stride
		if i >= 3 {
			place = low + (offset-low)*(7-i)/5
		}
		places = append(places, min(place-rng.Int64N(stride), places[len(places)-1]-1))
	}
	votes := 0
	for _, place := range places {
		if place >= l.p.end {
			votes++
		} else if place >= first && l.at(ctx, place) >= since {
			votes, millis = votes+1, max(millis, l.at(ctx, place))
		}
		if votes == quorum {
			return millis, true
		}
	}
	return 0, false
}
