package gate

import (
	"math"

	"dyno/bench/stats"
)

// The sample size of a comparison is chosen from the noise in its first blocks of runs, before any significance test.
//
// The noise is estimated from the absolute values of the blocks' log ratios, ignoring their signs. If the two commits
// perform equally, the random order of a block determines the sign of its log ratio and has no effect on the absolute
// value. The absolute values therefore do not reveal which commit is better, and the signs stay random whatever sample
// size is chosen. So the sign-flip test remains exact. All metrics of a block share its order, so their signs are
// flipped together.
//
// If the commits differ, the absolute values depend slightly on the run order. So if one metric did change, an
// unchanged metric can raise a false alarm with a probability of up to twice Alpha. That total consists of Alpha at the
// first analysis, and half of Alpha at each of the two later analyses. For the same reason, the probability of a false
// PASS must include every analysis of the rule, even the skipped analyses.

// sizedForNoise returns a copy of the rule with only the interim analyses that are needed, given the noise in the first
// blocks of runs. It keeps the first analysis. It also keeps the earliest analysis that can detect a change as large as
// every Metric.Bound, or the last analysis if no analysis can. Until there are enough blocks for the first analysis,
// the copy has only that analysis.
func (r Rule) sizedForNoise(compared [][]float64) Rule {
	if !r.ByNoise {
		return r
	}
	first, last := r.Looks[0], 0
	for i, y := range compared {
		if len(y) < first {
			break
		}
		sigma := estimateNoise(y[:first])
		for last < len(r.Looks)-1 &&
			r.withLastLook(last).Detectable(r.Metrics[i], sigma, r.Looks[last]) > r.Metrics[i].Bound {
			last++
		}
	}
	return r.withLastLook(last)
}

// withLastLook returns a copy of the rule that has only the first interim analysis and the analysis at the given index.
func (r Rule) withLastLook(last int) Rule {
	analyses := []int{r.Looks[0]}
	if last > 0 {
		analyses = append(analyses, r.Looks[last])
	}
	r.Looks, r.ByNoise = analyses, false
	return r
}

// estimateNoise estimates the standard deviation of y from its absolute values. It computes two estimates. The first is
// the root mean square, which is the standard deviation if base and head are equal. The second is the spread of the
// absolute values. The spread applies if base and head differ by much more than the noise. Such a difference shifts all
// absolute values equally, so it does not affect their spread. The spread is divided by sqrt(1-2/pi), which is its
// expected ratio to the standard deviation for normal values with mean 0. In both cases the smaller estimate is more
// accurate, so estimateNoise returns the smaller estimate.
func estimateNoise(y []float64) float64 {
	sizes, squares := make([]float64, len(y)), 0.0
	for i, v := range y {
		sizes[i] = math.Abs(v)
		squares += v * v
	}
	_, spread := stats.MeanDeviation(sizes)
	return min(math.Sqrt(squares/float64(len(y))), spread/math.Sqrt(1-2/math.Pi))
}
