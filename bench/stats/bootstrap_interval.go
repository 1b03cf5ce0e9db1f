package stats

import (
	"math"
	"math/rand/v2"
)

// bootstrapDraws is the number of resamples. About ten resamples then lie beyond each limit of a 99 % interval.
const bootstrapDraws = 1_999

// Bootstrap returns the BCa (bias-corrected and accelerated) confidence interval of a statistic over a set of runs. It
// resamples whole runs, so the data within a run stays together and a run may be an entire histogram. The confidence
// must be in (0, 1). The statistic function must return a finite number, and must not retain or modify its argument.
// With fewer than three runs the interval is (-Inf, +Inf). The interval is approximate, and is too narrow if there are
// few runs. For paired data, ShiftInterval gives an exact interval.
//
// Each limit is the quantile Phi(z0 + (z0+z)/(1-a(z0+z))) of the resampled statistics. Here z is the normal quantile of
// the limit, z0 is the normal quantile of the share of resamples below the observed statistic, and a is the skewness of
// the jackknife values divided by 6.
//
// Source: Efron, Better Bootstrap Confidence Intervals, 1987; Efron and Tibshirani, An Introduction to the Bootstrap,
// section 14.3.
func Bootstrap[T any](runs []T, statistic func([]T) float64, confidence float64, seed uint64) (low, high float64) {
	if len(runs) < 3 {
		return math.Inf(-1), math.Inf(1)
	}
	r := rand.New(rand.NewPCG(seed, uint64(len(runs))))
	drawn, values := make([]T, len(runs)), make([]float64, bootstrapDraws)
	for i := range values {
		for j := range drawn {
			drawn[j] = runs[r.IntN(len(runs))]
		}
		values[i] = statistic(drawn)
	}
	z0 := bias(values, statistic(runs))
	a := acceleration(runs, statistic)
	limit := func(p float64) float64 {
		z := z0 + NormalQuantile(p)
		return Quantile(values, normalCDF(z0+z/(1-a*z)))
	}
	return limit((1 - confidence) / 2), limit((1 + confidence) / 2)
}

// bias returns the normal quantile of the share of values below the observed statistic. A tie counts as one half. The
// share is kept at least half a resample away from 0 and 1.
func bias(values []float64, of float64) float64 {
	below := 0.0
	for _, v := range values {
		switch {
		case v < of:
			below++
		case v == of:
			below += 0.5
		}
	}
	n := float64(len(values))
	return NormalQuantile(min(max(below, 0.5), n-0.5) / n)
}

// acceleration returns the skewness of the leave-one-out (jackknife) values of the statistic, divided by 6.
func acceleration[T any](runs []T, statistic func([]T) float64) float64 {
	left, values := make([]T, 0, len(runs)), make([]float64, len(runs))
	for i := range runs {
		left = append(append(left[:0], runs[:i]...), runs[i+1:]...)
		values[i] = statistic(left)
	}
	mean, _ := MeanDeviation(values)
	squares, cubes := 0.0, 0.0
	for _, v := range values {
		d := mean - v
		squares += d * d
		cubes += d * d * d
	}
	if squares == 0 {
		return 0
	}
	return cubes / (6 * math.Pow(squares, 1.5))
}
