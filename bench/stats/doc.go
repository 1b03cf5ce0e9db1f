// Package stats contains the statistics of the benchmark lab:
//
//   - median_interval.go: summaries of a few repetitions
//   - bootstrap_interval.go: a confidence interval for any statistic
//   - pvalues.go: p-values for randomised paired blocks, and corrections for multiple tests
//   - shift_confidence_interval.go: the estimated size of a change, with confidence bounds
//   - distributions.go: binomial intervals and the quantiles of standard distributions
//   - change_points.go: change points in a history of results
//   - scalability_law.go: a model of how throughput grows with load
//   - steady.go: the end of a warm-up and the phases of a series, re-exported from internal/timeseries
//
// The tests compare the results with gonum. Only the tests import gonum, so a library update cannot change a report.
//
// The package makes no pass or fail decisions; bench/gate does. It uses no clock, I/O or goroutines. Functions that
// sample randomly take a seed, and return the same result for the same arguments on every machine.
//
// Callers must pass at least one value, and all values must be finite. Paired tests accept up to FlipsMax values.
// Functions leave their arguments unchanged, and panic with "BUG:" on an empty slice, which has no median. The
// steadiness tests accept any length and report when a series is too short.
//
// Read next: SignFlip in pvalues.go, the basis of all paired tests.
package stats
