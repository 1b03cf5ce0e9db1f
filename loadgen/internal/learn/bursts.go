package learn

import (
	"context"
	"math"
	"slices"
	"sort"
	"time"
)

// A step of the period can last minutes, and its mean hides a short burst. Each step is therefore divided into cells of
// about a second. Listing the offsets of every cell would load the brokers too much, so the search repeatedly halves
// the span of cells that has the most records. A burst has many records, and so attracts the search.

const (
	splitsMax = 512
	// burstRecordsMin is the smallest excess of records that counts as a burst.
	burstRecordsMin = 20
	// substepsMax limits the parts of one step in the rate curve.
	substepsMax = 60
)

// span is a range of cells within one step.
type span struct {
	from, to   int
	begin, end []int64 // the offsets, for each of the partitions in spans.partitions
	count      float64 // of the offsets
}

// spans divides the period without gaps.
type spans struct {
	partitions []*partition
	cells      int // in each step
	list       []span
	stopped    error // why the search has ended early
}

func newSpan(from, to int, begin, end []int64) span {
	s := span{from: from, to: to, begin: begin, end: end}
	for i := range begin {
		s.count += float64(end[i] - begin[i])
	}
	return s
}

// cellStart returns the time at which a cell begins.
func (all *spans) cellStart(per *period, cell int) int64 {
	return per.from + (per.to+1-per.from)*int64(cell)/int64(per.steps*all.cells)
}

// findSpans sets s.spans, unless the steps are already short or some of their bounds are unknown.
func (s *source) findSpans(ctx context.Context, per *period) {
	all := &spans{cells: int(per.seconds()) / per.steps,
		partitions: s.partitions(func(p *partition) bool { return p.offsets() > 0 })}
	if all.cells < 2 || slices.ContainsFunc(all.partitions, func(p *partition) bool { return p.unlisted }) {
		return
	}
	all.cells -= all.cells % min(all.cells, substepsMax)
	bounds := make([][]int64, per.steps+1)
	for step := range bounds {
		for _, p := range all.partitions {
			bounds[step] = append(bounds[step], p.bounds[step])
		}
		if step > 0 {
			all.list = append(all.list, newSpan((step-1)*all.cells, step*all.cells, bounds[step-1], bounds[step]))
		}
	}
	floor := s.meter.left() - s.meter.left()/16
	for range min(splitsMax, lookupsMax/max(len(all.partitions), 1)) {
		i := all.fullest()
		if i < 0 || s.meter.left() < floor {
			break
		}
		if all.stopped = s.split(ctx, per, all, i); all.stopped != nil {
			break
		}
	}
	s.spans = all
}

// fullest returns the position of the span with the most records among those that can hide a burst, or -1.
func (all *spans) fullest() int {
	best := -1
	for i, s := range all.list {
		if s.to-s.from > 1 && s.count > burstRecordsMin && (best < 0 || s.count > all.list[best].count) {
			best = i
		}
	}
	return best
}

// split halves a span.
func (s *source) split(ctx context.Context, per *period, all *spans, at int) error {
	whole := all.list[at]
	var ask []*partition
	for i, p := range all.partitions {
		if whole.end[i] > whole.begin[i] {
			ask = append(ask, p)
		}
	}
	middle := (whole.from + whole.to) / 2
	answers, err := s.list(ctx, ask, all.cellStart(per, middle))
	if err != nil {
		return err
	}
	offsets := slices.Clone(whole.end)
	for i, p := range all.partitions {
		if answer, ok := answers[p]; ok && answer.offset >= 0 {
			offsets[i] = min(max(answer.offset, whole.begin[i]), whole.end[i])
		}
	}
	all.list = slices.Replace(all.list, at, at+1, newSpan(whole.from, middle, whole.begin, offsets),
		newSpan(middle, whole.to, offsets, whole.end))
	return nil
}

// confirmed reports whether the sampled timestamps agree with the spans. One timestamp that is too late would make all
// records behind it look like a burst.
func (all *spans) confirmed(t *tally) bool {
	const jitter = 1000 // ms
	var wrong int64
	for i, p := range all.partitions {
		for _, r := range t.stamps[p] {
			s := all.list[sort.Search(len(all.list)-1, func(n int) bool { return all.list[n].end[i] > r.offset })]
			if r.millis < all.cellStart(t.period, s.from)-jitter || r.millis > all.cellStart(t.period, s.to)+jitter {
				wrong++
			}
		}
	}
	return wrong <= t.seen/1000
}

// addBursts refines the steps that have a burst. The curve must come from the bounds of the steps.
func (s *source) addBursts(p *pace, t *tally) {
	all := s.spans
	switch {
	case all == nil:
		return
	case !t.brokerTimed() && !all.confirmed(t):
		s.report.notef("not measured: short bursts, because the timestamps are out of order")
		return
	case all.stopped != nil:
		s.report.notef("not measured: some short bursts, because the search has ended early: %v", all.stopped)
	}
	steps, cell := make([]float64, t.period.steps), p.duration/time.Duration(t.period.steps*all.cells)
	for _, one := range all.list {
		steps[one.from/all.cells] += one.count
	}
	p.resolution = cell.Round(time.Second)
	if i := all.fullest(); i >= 0 {
		p.resolution = (cell * time.Duration(all.list[i].to-all.list[i].from)).Round(time.Second)
	}
	bursty := map[int]bool{}
	for _, one := range all.list {
		step := one.from / all.cells
		even := steps[step] * float64(one.to-one.from) / float64(all.cells)
		if one.count > 1.5*even+6*math.Sqrt(even)+burstRecordsMin { // chance explains a smaller excess
			bursty[step] = true
		}
	}
	if len(bursty) == 0 {
		return
	}
	substeps := min(all.cells, substepsMax)
	toRate := p.rate / sum(steps) * float64(len(steps)*all.cells) // of the offsets in one cell
	p.curve = make([]float64, len(steps)*substeps)
	var peak float64
	for _, one := range all.list {
		rate := toRate * steps[one.from/all.cells] / float64(all.cells)
		if bursty[one.from/all.cells] {
			rate = toRate * one.count / float64(one.to-one.from)
		}
		peak = max(peak, rate)
		for c := one.from; c < one.to; c++ {
			p.curve[c*substeps/all.cells] += rate * float64(substeps) / float64(all.cells)
		}
	}
	p.burstPeak = peak
	length := (p.duration / time.Duration(len(p.curve))).Round(time.Second)
	s.report.notef("the source has short bursts, so the rate curve has steps of %v", length)
	if played := slices.Max(p.curve); differ(played, peak) {
		s.report.differf("the source's bursts reach %s records/s, but the workload spreads each burst over a step, and "+
			"reaches %s: a shorter --last avoids this", number(peak, 4), number(played, 4))
	}
}
