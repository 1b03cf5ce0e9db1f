// Package benchmark defines the standard workloads.
//
// A comparison of two commits runs Macro (three brokers under load) or Micro (components in one process). In the
// default comparison, Macro's brokers serve many short blocks. With --long, Macro runs the same phases for longer, and
// its brokers are restarted for each block. bench/internal/anybroker/thresholds.go has the thresholds.
// With --experiment, Scenario runs one configuration of an experiment instead.
//
// In the default comparison, each commit writes 40,000 records in the sustained phase, to a second cluster with a small
// WAL. That cluster then gets the fixed rate for 2.4 s in the reclaim phase. A run reads 96,000 records in the consume
// phase, and writes 8,000 records in each of its three turns of the burst phase. Both commits run the consume phase and
// the fixed-rate phase at the same time. The long form has a window of 4 s.
//
// The sustained phase is skipped if --metric selects another metric. It is also skipped, with a note, if the base
// commit lacks the necessary settings or metrics. A run is valid only if the brokers' metrics show that they reclaimed
// WAL space and deleted old records.
//
// RunSuite runs the produce suite of `dyno bench`, first at saturation and then at half of the saturated rate. By
// default it measures the steady state, in which WAL reclaim and retention are both active. On request it measures a
// burst on empty brokers instead. The suite reads the latency stages from the metrics of all brokers at both ends of
// the timed window, and stores the difference. The report combines the valid repetitions, and omits the table if the
// brokers export no stages. A band of latencies that lies partly in a row contributes its mean, which understates the
// stages of the slowest 1 %.
//
// Loads and profiles run on goroutines. Each call waits for the goroutines that it starts.
package benchmark
