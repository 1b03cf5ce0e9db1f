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
	// cellsMax limits the cells of one step. They are longer than a second if the period exceeds a week.
	cellsMax = 10_080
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
	all.cells = min(all.cells, cellsMax)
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
		canHideBurst := s.to-s.from > 1 && s.count > burstRecordsMin
		if canHideBurst && (best < 0 || s.count > all.list[best].count) {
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

// confirmed reports whether the sampled timestamps of the partition with the given position agree with the spans. One
// timestamp that is too late would make all records behind it look like a burst.
func (all *spans) confirmed(i int, t *tally) bool {
	const jitter = 1000 // ms
	stamps, wrong := t.stamps[all.partitions[i]], 0
	for _, r := range stamps {
		s := all.list[sort.Search(len(all.list)-1, func(n int) bool { return all.list[n].end[i] > r.offset })]
		if r.millis < all.cellStart(t.period, s.from)-jitter || r.millis > all.cellStart(t.period, s.to)+jitter {
			wrong++
		}
	}
	return wrong <= len(stamps)/1000
}

// level spreads the offsets of the partition with the given position evenly over each step.
func (all *spans) level(i int) {
	bounds := all.partitions[i].bounds
	for n := range all.list {
		s := &all.list[n]
		step := s.from / all.cells
		even := float64(bounds[step+1]-bounds[step]) * float64(s.to-s.from) / float64(all.cells)
		s.count = max(s.count+even-float64(s.end[i]-s.begin[i]), 0)
	}
}

// cellRates returns the offsets in each cell, or nil if there is no burst. A step without a burst gets its mean.
func (all *spans) cellRates(steps int) (rates []float64) {
	means := make([]float64, steps)
	for _, s := range all.list {
		means[s.from/all.cells] += s.count / float64(all.cells)
	}
	bursty := map[int]bool{}
	for i, s := range all.list {
		if step := s.from / all.cells; all.beginsBurst(i, means[step]) {
			bursty[step] = true
		}
	}
	if len(bursty) == 0 {
		return nil
	}
	for _, s := range all.list {
		rate := means[s.from/all.cells]
		if bursty[s.from/all.cells] {
			rate = s.count / float64(s.to-s.from)
		}
		rates = append(rates, slices.Repeat([]float64{rate}, s.to-s.from)...)
	}
	return rates
}

// beginsBurst reports whether some consecutive spans of one step, from the given position on, have far more offsets
// than the step's mean explains. A single span would not do, because the search cuts a long burst into short spans.
func (all *spans) beginsBurst(first int, mean float64) bool {
	from, count := all.list[first].from, 0.0
	for _, s := range all.list[first:] {
		if s.from/all.cells != from/all.cells {
			break
		}
		count += s.count
		even := mean * float64(s.to-from)
		if count > 1.2*even+6*math.Sqrt(even)+burstRecordsMin { // chance explains a smaller excess
			return true
		}
	}
	return false
}

// addBursts refines the steps that have a burst. The curve must come from the bounds of the steps.
func (s *source) addBursts(p *pace, t *tally) {
	all := s.spans
	if all == nil {
		return
	} else if all.stopped != nil {
		s.report.notef("not measured: some short bursts, because the search has ended early: %v", all.stopped)
	}
	cells := 1
	if i := all.fullest(); i >= 0 {
		cells = all.list[i].to - all.list[i].from
	}
	p.resolution = (p.duration / time.Duration(t.period.steps*all.cells) * time.Duration(cells)).Round(time.Second)
	for i, partition := range all.partitions {
		if !t.brokerTimed() && !all.confirmed(i, t) {
			all.level(i)
			s.report.notef("not measured: short bursts in topic %s, because its timestamps are out of order",
				partition.topic.name)
		}
	}
	rates := all.cellRates(t.period.steps)
	if rates == nil {
		return
	}
	perSecond := p.rate / sum(rates) * float64(len(rates))
	p.curve, p.burstPeak = nil, perSecond*slices.Max(rates)
	for step := range slices.Chunk(rates, max(all.cells/substepsMax, 1)) {
		p.curve = append(p.curve, perSecond*sum(step)/float64(len(step)))
	}
	length := (p.duration / time.Duration(len(p.curve))).Round(time.Second)
	s.report.notef("the source has short bursts, so the rate curve has steps of %v", length)
	if played := slices.Max(p.curve); differ(played, p.burstPeak) {
		s.report.differf("the source's bursts reach %s records/s, but the workload spreads each burst over a step, "+
			"and reaches %s: a shorter --last avoids this", number(p.burstPeak, 4), number(played, 4))
	}
}
