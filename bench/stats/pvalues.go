package stats

import (
	"cmp"
	"iter"
	"math"
	"math/rand/v2"
	"slices"

	"dyno/internal/timeseries"
)

// SignFlip returns the one-sided p-value of paired differences whose signs were randomised. The test tries the ways of
// flipping their signs, called sign vectors. The p-value is the share of vectors, including the observed vector, whose
// studentised mean is at least the observed studentised mean. Large positive values are evidence against the null
// hypothesis. The test does not assume normality, independence or stationarity, but requires that every sign was
// assigned at random. The smallest possible result is 2^-len(y). For more than 16 values, the vectors are sampled with
// the seed instead of enumerated, and the smallest result is 1e-5.
//
// Let S be the sum of the n values and Q the sum of their squares. Flipping signs does not change Q. The studentised
// mean is t = u*sqrt(n-1)/sqrt(1-u^2), with u = S/sqrt(nQ). Since t grows with S, comparing sums is equivalent to
// comparing studentised means. Flipping the subset J changes the sum to S - 2 sum(J).
//
// Source: Fisher, The Design of Experiments, 1935, section 21. For its use as a re-randomisation test, see Edgington
// and Onghena, Randomization Tests, 2007.
func SignFlip(y []float64, seed uint64) float64 { return MaxT([][]float64{y}, seed)[0] }

// LeastP returns the smallest one-sided p-value that n paired values can reach. For up to 16 values the result is 2^-n,
// and the smallest two-sided p-value is twice as large. For more values the result is 1e-5, although a given sample of
// sign vectors may not reach that value.
func LeastP(n int) float64 { return pValue(0, n) }

// MaxT returns a one-sided p-value for each metric, adjusted for multiple testing: the probability of any false alarm
// among the metrics is at most the significance level. metrics[i][b] is the value of metric i in block b, and positive
// means worse. All metrics must have the same blocks. The signs of all metrics in a block are flipped together, so the
// adjustment accounts for correlation between metrics. For example, testing four copies of one metric has the same
// power as testing it once.
//
// The method is the step-down maxT of Westfall and Young, Resampling-Based Multiple Testing, 1993, algorithm 4.1. Under
// each sign vector, the largest observed statistic is compared with the maximum over all metrics, the second largest
// with the maximum over the remaining metrics, and so on. The adjusted p-values are monotone: a smaller statistic never
// gets a smaller p-value. The statistic is u = sum/sqrt(n Q), which orders metrics like the studentised mean; see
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
		unit := unitVector(y)
		observed[i] = timeseries.Sum(unit)
		tables[i] = newSubsets(unit)
	}
	order := descending(observed)
	extreme := make([]int, len(metrics))
	// The magnitudes of a unit vector's elements sum to at most sqrt(n), which bounds the rounding error.
	slack := tieTolerance * math.Sqrt(float64(n))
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
		floor = max(floor, pValue(extreme[i], n))
		p[i] = floor
	}
	return p
}

// BenjaminiHochberg converts p-values to q-values. Among the tests with q <= 0.05, the expected share of false
// discoveries is at most 5 %, provided that the p-values are independent or positively dependent. For the i-th smallest
// of m p-values, q is the minimum of m p(j)/j over j >= i, capped at 1. Source: Benjamini and Hochberg, Controlling the
// False Discovery Rate, 1995.
func BenjaminiHochberg(p []float64) []float64 {
	q, least := make([]float64, len(p)), 1.0
	for above, i := range descending(p) {
		rank := len(p) - above
		least = min(least, p[i]*float64(len(p))/float64(rank))
		q[i] = least
	}
	return q
}

// unitVector returns y divided by its Euclidean length, or all zeros if that length is zero.
func unitVector(y []float64) []float64 {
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

// descending returns the indexes of xs, ordered from the largest value to the smallest.
func descending(xs []float64) []int {
	order := make([]int, len(xs))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(xs[b], xs[a]) })
	return order
}

// FlipsMax is the maximum number of paired values, which is the number of bits in a sign vector.
const FlipsMax = 64

const (
	// flipsEnumerated is the maximum number of values for which all sign vectors are enumerated.
	flipsEnumerated = 16
	// flipsDrawn is the number of sign vectors that are sampled if there are more values.
	flipsDrawn = 99_999
	// tieTolerance is the largest rounding difference between two sums of the same values, relative to the sum of their
	// magnitudes.
	tieTolerance = 1e-12
)

// flips yields sign vectors, which are bit masks that select which of n values to negate. For up to 16 values, it
// yields all 2^n - 1 nonzero masks. For more values, it yields 99,999 seeded random masks. Bit i is set if value i is
// negated, and bits from n up are zero.
func flips(n int, seed uint64) iter.Seq[uint64] {
	if n > FlipsMax {
		panic("BUG: more than FlipsMax paired values")
	}
	return func(yield func(uint64) bool) {
		r := rand.NewPCG(seed, uint64(n))
		for v := range uint64(flipCount(n)) {
			v++
			if n > flipsEnumerated {
				v = r.Uint64() >> (64 - n)
			}
			if !yield(v) {
				return
			}
		}
	}
}

// flipCount returns the number of sign vectors that the function flips yields for n values.
func flipCount(n int) int {
	if n <= flipsEnumerated {
		return 1<<n - 1
	}
	return flipsDrawn
}

// pValue returns (r+1)/(m+1), given that r of the m sign vectors were at least as extreme as the observed vector. The
// added 1 counts the observed vector itself. The result is never zero, and is exact whether the vectors were enumerated
// or sampled. Source: Phipson and Smyth, Permutation P-values Should Never Be Zero, 2010.
func pValue(extreme, n int) float64 {
	return float64(extreme+1) / float64(flipCount(n)+1)
}

// subsets stores the sums of all subsets of each group of eight values, so that summing any subset takes one lookup per
// group.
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

// sum returns the sum of the values that the bit mask j selects.
func (s subsets) sum(j uint64) float64 {
	total := 0.0
	for c := range s {
		total += s[c][byte(j)]
		j >>= 8
	}
	return total
}
