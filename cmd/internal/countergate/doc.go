// Package countergate runs the counter check of `dyno gate`. It reads the baseline and the waivers, obtains the
// counters from a replay or from a file, and writes the report. Package bench/gate decides the verdict, and package
// bench/counters runs the replays. The time check of `dyno gate` is bench.Compare.
//
// # Invariants
//
//   - Check prints the report before it writes any file, so a full disk does not lose the verdict.
//   - After RemoveStaleOutput, the output directory contains no report of an earlier run. A counters file that is an
//     input of this run is never removed.
//   - Only a verdict has an exit code attached. Every other error means that the check could not run.
//
// The package starts no goroutines. Unlike a benchmark, it does not take the machine-wide measurement lock, because
// other load on the machine does not change the counts of a replay.
package countergate
