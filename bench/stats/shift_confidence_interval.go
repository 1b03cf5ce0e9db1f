package stats

import (
	"math"
	"math/bits"
	"slices"

	"dyno/internal/timeseries"
)

// HodgesLehmann returns the median of the n(n+1)/2 Walsh averages (y[i]+y[j])/2, i <= j. It estimates the centre of a
// symmetric distribution, nearly as precisely as the mean for normal data and much more precisely if there are
// outliers. Source: Hodges and Lehmann, Estimates of Location Based on Rank Tests, 1963.
func HodgesLehmann(y []float64) float64 {
	timeseries.MustHave(y)
	walsh := make([]float64, 0, len(y)*(len(y)+1)/2)
	for i, a := range y {
		for _, b := range y[i:] {
			walsh = append(walsh, (a+b)/2)
		}
	}
	return Median(walsh)
}

// UpperBound returns the one-sided upper confidence bound of the shift of y from zero, for a confidence in (0, 1). The
// bound is the smallest d for which SignFlip, applied to d-y, finds y significantly below d. The bound is +Inf if there
// are too few values to reach the confidence, that is, if LeastP exceeds 1-confidence.
func UpperBound(y []float64, confidence float64, seed uint64) float64 {
	return upper(y, 1-confidence, seed)
}

// ShiftInterval returns the two-sided confidence interval of the shift of y from zero. Each tail has a probability of
// (1-confidence)/2.
func ShiftInterval(y []float64, confidence float64, seed uint64) (low, high float64) {
	mirrored := make([]float64, len(y))
	for i, v := range y {
		mirrored[i] = -v
	}
	outside := (1 - confidence) / 2
	// Write 0-x because -x can be -0, which prints with a minus sign.
	return 0 - upper(mirrored, outside, seed), upper(y, outside, seed)
}

// upper returns the upper bound at significance level alpha by inverting the sign-flip test. No search is needed.
// Flipping the subset J of y-d does not reduce the sum if mean(J) <= d, so the p-value of d is the share of subsets
// whose mean is at least d. The bound is therefore the k-th largest subset mean, with k = alpha (m+1) for m vectors.
// Source: Hartigan, Using Subsample Values as Typical Values, 1969.
func upper(y []float64, alpha float64, seed uint64) float64 {
	timeseries.MustHave(y)
	k := int(alpha*float64(flipCount(len(y))+1) + 1e-6)
	if k < 1 {
		return math.Inf(1)
	}
	s, least := newSubsets(y), smallest{k: k} // collects the negated subset means
	for j := range flips(len(y), seed) {
		if j == 0 { // a sampled vector that flips no sign always counts as extreme
			least.add(math.Inf(-1))
			continue
		}
		least.add(-s.sum(j) / float64(bits.OnesCount64(j)))
	}
	return -least.kth()
}

// smallest keeps the k smallest values of a stream, in a buffer of 2k values.
type smallest struct {
	k       int
	kept    []float64
	ceiling float64 // once the field full is true, values at or above this limit can be discarded
	full    bool
}

func (l *smallest) add(v float64) {
	if l.full && v >= l.ceiling {
		return
	}
	l.kept = append(l.kept, v)
	if len(l.kept) == 2*l.k {
		l.shrink()
	}
}

func (l *smallest) shrink() {
	slices.Sort(l.kept)
	l.kept = l.kept[:l.k]
	l.ceiling, l.full = l.kept[l.k-1], true
}

// kth returns the k-th smallest value. At least k values must have been added.
func (l *smallest) kth() float64 {
	l.shrink()
	return l.ceiling
}
