package timeseries

import (
	"math"
	"slices"
	"time"
)

const (
	// phaseMin is the minimum duration of a phase of a time series. A shorter deviation from the surrounding values
	// counts as a stall, even at the start or end of the series.
	phaseMin = 5 * time.Second
	// A dip is a temporary deviation, after which the series returns to its previous mean. A dip lasts no longer than
	// dipMax, and no longer than the fraction dipShare of the series. A longer deviation is a separate phase.
	dipShare = 1.0 / 8
	dipMax   = 30 * time.Second
	// outlierRatio is the factor by which a point may differ from the median of its neighbours before it is clipped.
	outlierRatio = 2
	// shiftZ is how many standard errors apart the means of two segments must be to count as different. It exceeds the
	// usual 2 because of selection bias: the search has already picked the boundary with the largest difference.
	shiftZ = 3.5
	// wanderShare is the assumed size of slow random changes in the mean (wander), as a fraction of the standard
	// deviation of the noise. The size is assumed because it cannot be measured: wander that is slower than a phase
	// neither averages out nor shows within that phase.
	wanderShare = 0.5
	// wanderMax caps the assumed slow variation of the mean (wander), as a fraction of the smallest change that counts.
	// The cap is needed because deep dips increase the measured noise without increasing the real wander.
	wanderMax = 0.5
	// correlationMax bounds the estimate of the lag-1 autocorrelation of the noise.
	correlationMax = 0.7
)

// segment is the stretch y[from:to] of a segmenter's series.
type segment struct {
	from, to int
	drifts   bool
}

func (s segment) len() int { return s.to - s.from }

// segmenter finds the phases of a series. It works on logarithms, so that all differences are ratios, in three steps:
//
//  1. The propose method cuts the series into level segments by optimal partitioning (Jackson et al., 2005). It assumes
//     independent noise, so it cuts a real series far too often.
//  2. The prune method removes the insignificant boundaries, the weakest first, and merges short dips into the level
//     around them. It estimates the noise again after each removal, so the removed variation counts as noise.
//  3. The markDrifts method marks a segment as drifting if its first and last third differ. It also joins neighbouring
//     segments if one straight line fits them equally well.
type segmenter struct {
	y         []float64 // logarithms of the series, with outliers clipped
	sums      []float64 // sums[i] is the sum of y[:i]
	shortest  int       // minimum number of points in a phase
	dip       int       // maximum number of points in a temporary deviation (dip)
	tolerance float64   // logarithm of the smallest ratio that counts as a change
}

func newSegmenter(xs []float64, step time.Duration, tolerance float64) *segmenter {
	n := len(xs)
	g := &segmenter{y: make([]float64, n), sums: make([]float64, n+1), tolerance: math.Log(tolerance)}
	g.shortest = max(2, int((phaseMin+step-1)/step))
	g.dip = max(g.shortest+1, min(int(dipShare*float64(n)), int(dipMax/step)))
	floor := max(Quantile(xs, 0.9)/1000, math.SmallestNonzeroFloat32) // zero has no logarithm
	for i, x := range xs {
		local := Median(xs[max(0, i-g.shortest):min(n, i+g.shortest+1)])
		g.y[i] = math.Log(max(floor, min(max(x, local/outlierRatio), local*outlierRatio)))
		g.sums[i+1] = g.sums[i] + g.y[i]
	}
	return g
}

func (g *segmenter) segments() []segment { return g.markDrifts(g.prune(g.propose())) }

func (g *segmenter) level(s segment) float64 {
	return (g.sums[s.to] - g.sums[s.from]) / float64(s.len())
}

// propose returns the constant-mean segments that minimise the squared error plus a penalty for each segment.
func (g *segmenter) propose() []segment {
	n := len(g.y)
	jumps := make([]float64, n-1)
	for i := range jumps {
		jumps[i] = math.Abs(g.y[i+1] - g.y[i])
	}
	// The median jump between independent normal values is 0.95 standard deviations.
	deviation := max(Median(jumps)/0.95, g.tolerance/10)
	penalty := deviation * deviation * math.Log(float64(n))
	// For the best partition of y[:i], cost[i] is its cost and start[i] is the start of its last segment.
	cost, start := make([]float64, n+1), make([]int, n+1)
	for to := 1; to <= n; to++ {
		cost[to] = math.Inf(1)
		for from := 0; from <= to-g.shortest; from++ {
			// The sum of the squares of y is the same for all partitions, so it is left out.
			total := g.sums[to] - g.sums[from]
			if c := cost[from] + penalty - total*total/float64(to-from); c < cost[to] {
				cost[to], start[to] = c, from
			}
		}
	}
	var list []segment
	for to := n; to > 0; to = start[to] {
		list = append(list, segment{from: start[to], to: to})
	}
	slices.Reverse(list)
	return list
}

// noise describes the residuals of a series around the means of its segments.
type noise struct {
	variance float64
	longRun  float64 // long-run variance: n times the variance of the mean of n autocorrelated points
}

func (g *segmenter) noise(list []segment) noise {
	var squares, products float64
	points := 0
	for _, s := range list {
		level, previous := g.level(s), 0.0
		for _, y := range g.y[s.from:s.to] {
			squares += (y - level) * (y - level)
			products += (y - level) * previous
			previous = y - level
		}
		points += s.len()
	}
	if squares == 0 {
		return noise{}
	}
	variance := squares / float64(points-len(list))
	correlation := min(max(products/squares, 0), correlationMax)
	return noise{variance: variance, longRun: variance * (1 + correlation) / (1 - correlation)}
}

// contrast returns the difference between the means of two segments, divided by the smallest difference that counts as
// significant, given the tolerance and the noise. The segments differ if the result is at least 1.
func (g *segmenter) contrast(a, b segment, e noise) float64 {
	wander := min(wanderShare*math.Sqrt(e.variance), wanderMax*g.tolerance)
	variance := e.longRun*(1/float64(a.len())+1/float64(b.len())) + wander*wander
	return math.Abs(g.level(a)-g.level(b)) / max(g.tolerance, shiftZ*math.Sqrt(variance))
}

// prune merges segments until all neighbouring segments differ significantly and no segment is a temporary deviation.
func (g *segmenter) prune(list []segment) []segment {
	for len(list) > 1 {
		e := g.noise(list)
		first, last := 0, 0
		weakest := 1.0
		for i := 1; i < len(list); i++ {
			if c := g.contrast(list[i-1], list[i], e); c < weakest {
				first, last = i-1, i
				weakest = c
			}
		}
		if last == 0 {
			if first, last = g.findDip(list, e); last == 0 {
				break
			}
		}
		list = slices.Replace(list, first, last+1, segment{from: list[first].from, to: list[last].to})
	}
	return list
}

// findDip looks for a dip, which is a short deviation from an otherwise constant mean. It returns the range of segments
// to merge: the dip and the segments on both sides of it. It returns 0, 0 if there is no dip. A dip can go up or down,
// and can have several segments, such as a stall followed by a burst that catches up.
func (g *segmenter) findDip(list []segment, e noise) (first, last int) {
	shortest := g.dip + 1
	for i := range list {
		for j := i + 2; j < len(list) && list[j].from-list[i].to < shortest; j++ {
			if g.contrast(list[i], list[j], e) < 1 {
				first, last = i, j
				shortest = list[j].from - list[i].to
			}
		}
	}
	switch n := len(list); {
	case last > 0:
		return first, last
	case g.isEdgeDip(list[0], list[1]):
		return 0, 1
	case g.isEdgeDip(list[n-1], list[n-2]):
		return n - 2, n - 1
	}
	return 0, 0
}

// isEdgeDip reports whether the first or last segment is a temporary deviation (dip) that the start or end of the
// series has cut off. The segment counts as a dip if it deviates from its neighbour's mean for less than phaseMin, or
// if the neighbour contains a similar dip.
func (g *segmenter) isEdgeDip(edge, neighbour segment) bool {
	if edge.len() > g.dip {
		return false
	}
	base := g.level(neighbour)
	depth := func(y float64) float64 { return (y - base) / (g.level(edge) - base) }
	away := 0
	for _, y := range g.y[edge.from:edge.to] {
		if depth(y) > 0.5 {
			away++
		}
	}
	for from := neighbour.from; from+edge.len() <= neighbour.to; from++ {
		if depth(g.level(segment{from: from, to: from + edge.len()})) > 2.0/3 {
			return true
		}
	}
	return away < g.shortest
}

// markDrifts marks the segments that rise or fall. It merges two neighbours if a single linear fit describes them as
// well as separate fits do.
func (g *segmenter) markDrifts(list []segment) []segment {
	allowance := 2 * g.noise(list).longRun // the reduction in squared error that a boundary achieves by chance
	for i, s := range list {
		list[i].drifts = g.drifts(s)
	}
	for {
		at, least := 0, allowance
		for i := 1; i < len(list); i++ {
			a, b := list[i-1], list[i]
			joined := segment{from: a.from, to: b.to, drifts: true}
			if extra := g.squaredError(joined) - g.squaredError(a) - g.squaredError(b); extra < least {
				at, least = i, extra
			}
		}
		if at == 0 {
			return list
		}
		list = slices.Replace(list, at-1, at+1, segment{from: list[at-1].from, to: list[at].to, drifts: true})
	}
}

// drifts reports whether the first and the last third of a segment have significantly different means.
func (g *segmenter) drifts(s segment) bool {
	third := s.len() / 3
	if third < g.shortest {
		return false
	}
	first := segment{from: s.from, to: s.from + third}
	last := segment{from: s.to - third, to: s.to}
	return g.contrast(first, last, g.noise([]segment{first, {from: first.to, to: last.from}, last})) >= 1
}

// squaredError returns the sum of a segment's squared residuals. The residuals are taken from a fitted line if the
// segment drifts, and from its mean otherwise.
func (g *segmenter) squaredError(s segment) float64 {
	if s.drifts {
		_, _, squares := fitLine(g.y[s.from:s.to])
		return squares
	}
	return g.noise([]segment{s}).variance * float64(s.len()-1)
}

// fitLine fits a line to at least two points by least squares. It returns the line's values at the first and the last
// point, and the sum of the squared residuals.
func fitLine(ys []float64) (first, last, squares float64) {
	level, middle := mean(ys), float64(len(ys)-1)/2
	var xx, xy, yy float64
	for i, y := range ys {
		x := float64(i) - middle
		xx += x * x
		xy += x * (y - level)
		yy += (y - level) * (y - level)
	}
	slope := xy / xx
	return level - slope*middle, level + slope*middle, yy - slope*xy
}
