// Package stats holds the statistics of the lab:
//
//   - stats.go: what a few repetitions say; bootstrap.go: an interval of any statistic
//   - pvalues.go: paired blocks in random order, of one metric and of several, and many
//     p-values together; shift.go: how large the change is
//   - distributions.go: counts of trials, and quantiles
//   - series.go: where the warm-up ends, and where a history changed; usl.go: how
//     throughput grows with load
//   - steady.go: whether a series of throughputs or latencies is steady, and its phases;
//     segmenter.go: the method
//
// The tests hold it against gonum, which nothing else imports: a report should not
// change with a library.
//
// It decides nothing: bench/gate does. It has no clock, no I/O and no goroutine;
// whatever draws does so from the seed it is given, and gives the same result for
// the same arguments on every machine.
//
// Callers pass finite values, at least one; paired tests take up to FlipsMax. Every
// function leaves its arguments as they were and panics with "BUG:" on an empty slice,
// because a measurement of nothing has no median. The tests of steadiness take any
// length, and say when a series is too short.
//
// Read next: SignFlip in pvalues.go, on which everything paired rests.
package stats
