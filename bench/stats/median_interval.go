package stats

import (
	"math"

	"dyno/internal/timeseries"
)

// Median returns the middle value, or the mean of the two middle values.
func Median(xs []float64) float64 { return timeseries.Median(xs) }

// Quantile returns the q-quantile of xs, for q in [0, 1]. It interpolates linearly between order statistics (Hyndman
// and Fan's type 7, the default of R and NumPy).
func Quantile(xs []float64, q float64) float64 { return timeseries.Quantile(xs, q) }

// MeanDeviation returns the mean and the sample standard deviation (divisor n-1) of xs. The deviation of a single
// value is NaN.
func MeanDeviation(xs []float64) (mean, deviation float64) { return timeseries.MeanDeviation(xs) }

// Interval is a two-sided confidence interval of a median.
type Interval struct {
	Low, High float64
	Coverage  float64 // probability that the interval contains the median; exact for independent values
}

// MedianInterval returns the narrowest symmetric pair of order statistics that contains the population median with at
// least the wanted probability. If there are too few values, it returns their whole range, and Coverage is the actual
// probability (0.75 for 3 values, 0.969 for 6). Source: Hollander and Wolfe, Nonparametric Statistical Methods, section
// 3.6.
func MedianInterval(xs []float64, want float64) Interval {
	s := timeseries.Sorted(xs)
	n := len(s)
	best := Interval{s[0], s[n-1], coverage(n, 1)}
	for k := 2; 2*k <= n; k++ {
		c := coverage(n, k)
		if c < want {
			break
		}
		best = Interval{s[k-1], s[n-k], c}
	}
	return best
}

// coverage returns P(x(k) <= median <= x(n+1-k)) = 1 - 2 P(Binomial(n, 1/2) < k).
func coverage(n, k int) float64 {
	tail, term := 0.0, math.Pow(0.5, float64(n))
	for i := range k {
		tail += term
		term *= float64(n-i) / float64(i+1)
	}
	return max(0, 1-2*tail)
}

// Ratios returns a[i]/b[i] for each index that both slices have, skipping pairs with a zero divisor. Measurements with
// the same index ran back to back, so drift in the machine's speed cancels out in the ratio.
func Ratios(a, b []float64) []float64 {
	out := make([]float64, 0, min(len(a), len(b)))
	for i := range min(len(a), len(b)) {
		if b[i] != 0 {
			out = append(out, a[i]/b[i])
		}
	}
	return out
}
