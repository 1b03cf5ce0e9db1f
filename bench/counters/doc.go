// Package counters defines exact counts of the work that the broker does per record. A Set holds the counts and can be
// stored in a file, a Metric describes one kind of count, and Run collects the counts from a child process. The counter
// gate (bench/gate) compares two sets.
//
// This package does not import the broker. The subpackage replay runs the workload and does the counting.
//
// # Usage
//
//  1. Call Run several times with a command that calls replay.Main. Each call starts a fresh process.
//  2. Merge the sets. A counter that differs between the runs indicates a bug in package replay and is dropped.
//  3. Compare the merged set with another set that has the same Workload.
package counters
