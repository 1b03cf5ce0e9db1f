package timeseries

import (
	"math"
	"slices"
)

// Median returns the middle value, or the mean of the two middle values.
func Median(xs []float64) float64 { return Quantile(xs, 0.5) }

// Quantile returns the q-quantile of xs, for q in [0, 1]. It interpolates linearly between order statistics (Hyndman
// and Fan's type 7, the default of R and NumPy).
func Quantile(xs []float64, q float64) float64 {
	s := Sorted(xs)
	at := q * float64(len(s)-1)
	below := int(at)
	if below >= len(s)-1 {
		return s[len(s)-1]
	}
	return s[below] + (at-float64(below))*(s[below+1]-s[below])
}

// MeanDeviation returns the mean and the sample standard deviation (divisor n-1) of xs. The deviation of a single
// value is NaN.
func MeanDeviation(xs []float64) (mean, deviation float64) {
	MustHave(xs)
	mean = Sum(xs) / float64(len(xs))
	squares := 0.0
	for _, x := range xs {
		squares += (x - mean) * (x - mean)
	}
	return mean, math.Sqrt(squares / float64(len(xs)-1))
}

// MustHave panics if xs is empty.
func MustHave(xs []float64) {
	if len(xs) == 0 {
		panic("BUG: statistic of an empty slice")
	}
}

// Sorted returns a sorted copy of xs, which must not be empty.
func Sorted(xs []float64) []float64 {
	MustHave(xs)
	s := slices.Clone(xs)
	slices.Sort(s)
	return s
}

// Sum returns the sum of xs.
func Sum(xs []float64) (total float64) {
	for _, x := range xs {
		total += x
	}
	return total
}
