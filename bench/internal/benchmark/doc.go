// Package benchmark defines the standard workloads.
//
// A comparison of two commits runs Macro (three brokers under load) or Micro (components in one process).
//
// RunSuite runs the produce suite of `dyno bench`, first at saturation and then at half of that rate. It measures the
// steady state, in which WAL reclaim and retention are both active, or on request a burst on empty brokers.
//
// Loads and profiles run on goroutines, which end before the call that started them returns.
package benchmark
