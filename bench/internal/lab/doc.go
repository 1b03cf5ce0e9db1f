// Package lab runs measurements on this machine. It has three parts:
//
//   - A Lab (lab.go) reserves the machine for one run. It holds the machine-wide lock and a work directory, checks
//     disk space, prints progress, and writes the result directory atomically.
//   - A Trial (trial.go) applies one load to one cluster, samples the generator and the brokers, and judges the result.
//     Its Generator (generator.go) runs the load and takes the samples. A Window of samples (measurement_window.go)
//     yields rates, CPU time and disk traffic. sustained.go takes a cluster past its WAL budget. The benchmark suite,
//     comparisons and experiments share this code, also if the cluster is Apache Kafka.
//   - An Execution (execution.go) runs the repetitions of an Experiment in an order derived from the seed.
//     Configurations with the same Fixture (fixture.go) share one cluster in each repetition.
//
// A run has these steps:
//
//  1. Open acquires the lock and checks that the disk has room and the machine is idle.
//  2. The repetitions run interleaved, each with its own directory and processes.
//  3. Each repetition is verified. A lost, duplicated, reordered or corrupted record fails the run. If the load
//     generator was the bottleneck, the run is invalid.
//  4. Seal writes the result directory: run.json, bench.txt, histograms and the report.
//
// Child processes are stopped on every exit path, including Ctrl-C. An interrupted experiment or comparison resumes
// from its ledger, a file that holds the finished measurements.
//
// Goroutines report progress and take measurements during a load. Each call waits for the goroutines that it starts.
package lab
