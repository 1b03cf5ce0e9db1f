package stats

import (
	"math"
	"math/rand/v2"
	"slices"
)

const (
	changeDraws = 1_999
	// A change point is reported only if its p-value is at most changeP and the medians on its two sides differ by a
	// factor of at least changeSize.
	changeP    = 0.001
	changeSize = 1.02
	// changeSide is the minimum number of points on each side of a change point.
	changeSide = 5
)

// ChangesLeast is the length of the shortest history in which a change can be detected. There are 2,002 ways to choose
// 5 of 14 points, and two of these choices give the best split, so p is just below 0.001. With fewer points, no split
// can reach p <= 0.001.
const ChangesLeast = 14

// Change is a point at which a series of results shifted to a new level. At is the zero-based index of the first point
// after the shift. Before and After are the medians of the segments on either side, and P is the p-value of the change.
type Change struct {
	At            int
	Before, After float64
	P             float64
}

// Size returns the relative size of the change, After/Before - 1.
func (c Change) Size() float64 { return c.After/c.Before - 1 }

// Changes returns, in order, the points at which a history of ratios moved to a new level. The ratios must be positive
// and relative to one fixed baseline. A change is reported if p <= 0.001 and the medians on its two sides differ by at
// least 2 %. A series of small steps appears as one or more changes of the same total size. No change can be detected
// within the last five points.
//
// The method is hierarchical E-divisive on the logarithms. It splits a segment at the point that maximises the energy
// distance between the two parts, which is n1 n2/(n1+n2) times
//
//	2 mean|x-y| - mean|x-x'| - mean|y-y'|
//
// The split is accepted if at most one in a thousand shuffles of the segment has an equally good split. Each part is
// then searched recursively. Finally, splits whose neighbouring medians differ by less than 2 % are removed, smallest
// first. Shuffling assumes that the points within a level are independent. The running time is quadratic in the length
// of the history, and each change takes about 2,000 shuffles.
//
// An alternative method, minimum description length, assumes normal noise and yields no p-value. E-divisive also has
// the advantage that its distances weigh an outlier linearly instead of quadratically.
//
// Source: Matteson and James, A Nonparametric Approach for Multiple Change Point Analysis, 2014, with alpha = 1.
func Changes(ratios []float64, seed uint64) []Change {
	logs := make([]float64, len(ratios))
	for i, v := range ratios {
		if !(v > 0) || math.IsInf(v, 1) {
			panic("BUG: change detection needs finite positive ratios")
		}
		logs[i] = math.Log(v)
	}
	return dropSmallChanges(ratios, divide(logs, 0, seed))
}

// divide returns the change points within one segment of the series. The parameter from is the index at which the
// segment starts.
func divide(logs []float64, from int, seed uint64) []Change {
	at, best := split(logs)
	if at == 0 {
		return nil
	}
	r := rand.New(rand.NewPCG(seed, uint64(from)<<32|uint64(len(logs))))
	shuffled, as := slices.Clone(logs), 0
	for range changeDraws {
		r.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		if _, q := split(shuffled); q >= best*(1-tieTolerance) {
			as++
			if float64(as+1) > changeP*(changeDraws+1) {
				return nil // the split can no longer become significant
			}
		}
	}
	found := divide(logs[:at], from, seed)
	found = append(found, Change{At: from + at, P: float64(as+1) / (changeDraws + 1)})
	return append(found, divide(logs[at:], from+at, seed)...)
}

// split returns the index that divides the segment into the two parts with the largest scaled energy distance. It
// returns 0 if the segment is too short. Each iteration moves one point from the right part to the left part.
func split(x []float64) (at int, best float64) {
	n := len(x)
	var left, right, across float64 // sums of pairwise distances within each part and between the parts
	for i := range x {
		for _, v := range x[:i] {
			right += math.Abs(x[i] - v)
		}
	}
	for i := 0; i < n-changeSide; i++ {
		var toLeft, toRight float64
		for _, v := range x[:i] {
			toLeft += math.Abs(x[i] - v)
		}
		for _, v := range x[i+1:] {
			toRight += math.Abs(x[i] - v)
		}
		left += toLeft
		right -= toRight
		across = across - toLeft + toRight
		a, b := float64(i+1), float64(n-i-1)
		if i+1 < changeSide {
			continue
		}
		q := a * b / (a + b) * (2*across/(a*b) - 2*left/(a*(a-1)) - 2*right/(b*(b-1)))
		if at == 0 || q > best {
			at, best = i+1, q
		}
	}
	return at, best
}

// dropSmallChanges removes the changes that are smaller than changeSize, smallest first. It sets the fields Before and
// After of the remaining changes.
func dropSmallChanges(ratios []float64, changes []Change) []Change {
	for {
		smallest, at := math.Inf(1), -1
		for i := range changes {
			from, to := 0, len(ratios)
			if i > 0 {
				from = changes[i-1].At
			}
			if i+1 < len(changes) {
				to = changes[i+1].At
			}
			c := &changes[i]
			c.Before, c.After = Median(ratios[from:c.At]), Median(ratios[c.At:to])
			if step := math.Abs(math.Log(c.After / c.Before)); step < smallest {
				smallest, at = step, i
			}
		}
		if at < 0 || smallest >= math.Log(changeSize) {
			return changes
		}
		changes = slices.Delete(changes, at, at+1)
	}
}
