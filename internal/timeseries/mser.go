package timeseries

// mserBatches is the minimum number of batches that MSER needs to detect a steady state.
const mserBatches = 10

// MSER returns the number of leading values that belong to the warm-up. It averages the values in batches of the given
// size, and picks the cut that minimises the standard error of the remaining mean. If k batch means z remain, it
// minimises the sum of (z - mean)^2 / k^2. A batch size of five (MSER-5) is usual. Values after the last full batch are
// ignored.
//
// The second result is false if the cut is in the second half of the series, or if there are fewer than ten batches.
// The series may then still have been changing when it ended, so the cut is meaningless and the mean must not be
// reported.
//
// Source: White, An Effective Truncation Heuristic for Bias Reduction, 1997; White, Cobb and Spratt, 2000. The rule
// about the second half follows Hoad, Robinson and Davies, 2010.
func MSER(xs []float64, batch int) (cut int, steady bool) {
	z := make([]float64, len(xs)/batch)
	for i := range z {
		z[i] = Sum(xs[i*batch:(i+1)*batch]) / float64(batch)
	}
	if len(z) < mserBatches {
		return 0, false
	}
	// Keep at least five batches after the warm-up, because fewer could have a tiny standard error by chance.
	best, at := 0.0, 0
	for d := 0; d <= len(z)-5; d++ {
		_, deviation := MeanDeviation(z[d:])
		k := float64(len(z) - d)
		if e := deviation * deviation * (k - 1) / (k * k); d == 0 || e < best {
			best, at = e, d
		}
	}
	return at * batch, 2*at < len(z)
}
