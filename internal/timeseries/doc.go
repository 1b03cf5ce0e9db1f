// Package timeseries decides whether a series of measurements is steady. It contains the statistics that the load
// generator and the benchmark lab share; package bench/stats re-exports them.
//
//   - steady.go divides a series of throughputs or latencies into phases, and segmenter.go finds their boundaries.
//   - mser.go finds the end of a warm-up.
//   - summary.go has the median, quantiles, mean and standard deviation.
//
// All functions are deterministic and leave their arguments unchanged. Values must be finite.
//
// The directories testdata/level and testdata/changing hold recordings of complete runs. A language model labelled each
// recording, and a test requires the check to agree with each label. To add a recording, copy the series.csv from
// `dyno load --out` into one of these directories.
package timeseries
