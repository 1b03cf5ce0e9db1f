// Package benchmark defines the standard workloads.
//
// A comparison of two commits runs Macro (three brokers under load) or Micro (components in one process). In the
// default comparison, Macro's brokers serve many short blocks. With --long, Macro runs the same phases for longer, and
// its brokers are restarted for each block. bench/internal/anybroker/thresholds.go has the thresholds.
// With --experiment, Scenario runs one configuration of an experiment instead.
//
// RunSuite runs the produce suite of `dyno bench`, first at saturation and then at half of the saturated rate. By
// default it measures the steady state, in which WAL reclaim and retention are both active. On request it measures a
// burst on empty brokers instead.
//
// Loads and profiles run on goroutines. Each call waits for the goroutines that it starts.
package benchmark
