package stats

import (
	"cmp"
	"iter"
	"math"
	"math/rand/v2"
	"slices"

	"dyno/internal/timeseries"
)

// SignFlip is the one-sided p-value of paired block values whose signs were
// decided at random: the share of sign vectors under which the studentised mean is
// at least as large as the observed one, which counts itself. Large positive
// values are evidence. It needs no normality, independence or stationarity; it
// needs that every sign really was random. The least it can be is 2^-len(y), or 1e-5
// above 16 values, where seeded draws stand for all vectors.
//
// Flipping signs leaves Q = sum of y^2 as it is, so with S = sum of y and n values
// the studentised mean is t = u sqrt(n-1)/sqrt(1-u^2), u = S/sqrt(nQ), which grows
// with S: comparing sums is comparing studentised means. Flipping the subset J
// gives S - 2 sum(J).
//
// Source: Fisher, The Design of Experiments, 1935, section 21; as a
// re-randomisation test Edgington and Onghena, Randomization Tests, 2007.
func SignFlip(y []float64, seed uint64) float64 { return MaxT([][]float64{y}, seed)[0] }

// LeastP is the least one-sided p-value that n paired values can reach: 2^-n up to
// 16 values, 1e-5 above, where the draws may happen not to reach it. Two-sided, up
// to 16 values, it is twice that.
func LeastP(n int) float64 { return share(0, n) }

// MaxT is one p-value for each metric, one-sided and adjusted so that the chance
// of any false alarm among all of them is at most the level they are compared
// with. metrics[i][b] is metric i in block b, positive is worse; every metric has
// the same blocks. All metrics are flipped together, so what they have in common
// is used: four copies of one metric cost nothing.
//
// It is the step-down maxT of Westfall and Young, Resampling-Based Multiple
// Testing, 1993, algorithm 4.1: the largest statistic is compared with the largest
// of all metrics under each sign vector, the next with the largest of the rest,
// and no p-value is less than that of a larger statistic. Statistics are compared
// as u = sum/sqrt(n Q), which orders metrics as the studentised mean does, see
// SignFlip. A metric that is zero in every block has p = 1.
func MaxT(metrics [][]float64, seed uint64) []float64 {
	if len(metrics) == 0 {
		return nil
	}
	n := len(metrics[0])
	observed, tables := make([]float64, len(metrics)), make([]subsets, len(metrics))
	for i, y := range metrics {
		timeseries.MustHave(y)
		if len(y) != n {
			panic("BUG: metrics with different numbers of blocks")
		}
		unit := scaled(y)
		observed[i] = timeseries.Sum(unit)
		tables[i] = newSubsets(unit)
	}
	order := descending(observed)
	extreme := make([]int, len(metrics))
	// Unit vectors have magnitudes up to sqrt(n), which bounds the rounding.
	slack := tie * math.Sqrt(float64(n))
	for j := range flips(n, seed) {
		largest := math.Inf(-1)
		for k := len(order) - 1; k >= 0; k-- {
			i := order[k]
			largest = max(largest, observed[i]-2*tables[i].sum(j))
			if largest >= observed[i]-slack {
				extreme[i]++
			}
		}
	}
	p, floor := make([]float64, len(metrics)), 0.0
	for _, i := range order {
		floor = max(floor, share(extreme[i], n))
		p[i] = floor
	}
	return p
}

// BenjaminiHochberg turns p-values into q-values: those with q <= 0.05 are a list
// of which at most 5 % are expected to be false, if the p-values are independent
// or positively dependent. q of the i-th smallest of m is the least of m p(j)/j
// over j >= i, at most 1. Source: Benjamini and Hochberg, Controlling the False
// Discovery Rate, 1995.
func BenjaminiHochberg(p []float64) []float64 {
	q, least := make([]float64, len(p)), 1.0
	for above, i := range descending(p) {
		rank := len(p) - above
		least = min(least, p[i]*float64(len(p))/float64(rank))
		q[i] = least
	}
	return q
}

// scaled is y divided by its length as a vector, or all zero if it has none.
func scaled(y []float64) []float64 {
	q := 0.0
	for _, v := range y {
		q = math.Hypot(q, v)
	}
	unit := make([]float64, len(y))
	if q > 0 {
		for i, v := range y {
			unit[i] = v / q
		}
	}
	return unit
}

// descending is the order of indexes that goes from the largest value down.
func descending(xs []float64) []int {
	order := make([]int, len(xs))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(xs[b], xs[a]) })
	return order
}

// FlipsMax is the most paired values that a sign vector has room for.
const FlipsMax = 64

const (
	// flipsEnumerated is the most values whose sign vectors are all looked at.
	flipsEnumerated = 16
	// flipsDrawn is how many sign vectors stand for all of them above that.
	flipsDrawn = 99_999
	// tie is how far two sums of the same values may be apart by rounding alone,
	// relative to the sum of their magnitudes.
	tie = 1e-12
)

// flips gives the sign vectors that n values are compared under, without the one
// that was observed: all 2^n - 1 up to 16 values, else 99,999 seeded draws. A set
// bit i says that value i is flipped; there are no others.
func flips(n int, seed uint64) iter.Seq[uint64] {
	if n > FlipsMax {
		panic("BUG: more paired values than a sign vector holds")
	}
	return func(yield func(uint64) bool) {
		r := rand.NewPCG(seed, uint64(n))
		for v := range uint64(flipCount(n)) {
			if v++; n > flipsEnumerated {
				v = r.Uint64() >> (64 - n)
			}
			if !yield(v) {
				return
			}
		}
	}
}

// flipCount is the number of vectors that flips gives for n values.
func flipCount(n int) int {
	if n <= flipsEnumerated {
		return 1<<n - 1
	}
	return flipsDrawn
}

// share turns a count of vectors that were at least as extreme into a p-value,
// (r+1)/(m+1): the observed vector is one of those that chance could have
// given. It is never zero, and exact whether the m others are all there are or a
// sample of them. Source: Phipson and Smyth, Permutation P-values Should Never Be
// Zero, 2010.
func share(extreme, n int) float64 {
	return float64(extreme+1) / float64(flipCount(n)+1)
}

// subsets holds the sums of all subsets of eight values at a time, so that the sum
// over any subset is one look-up for each eight.
type subsets [][256]float64

func newSubsets(y []float64) subsets {
	s := make(subsets, (len(y)+7)/8)
	for i, v := range y {
		t, bit := &s[i/8], 1<<(i%8)
		for b := range 256 {
			if b&bit != 0 {
				t[b] += v
			}
		}
	}
	return s
}

// sum adds the values whose bit is set in j.
func (s subsets) sum(j uint64) float64 {
	total := 0.0
	for c := range s {
		total += s[c][byte(j)]
		j >>= 8
	}
	return total
}
