// Package gate decides whether a commit (head) performs worse than another commit or a stored baseline (base), and
// formats the verdict for people and for CI systems. The package runs no benchmark, reads no clock, does no I/O and
// starts no goroutine, so the same rule and evidence always produce the same decision.
//
//	Judge          the timing gate, which compares benchmark measurements:
//	               verdict_timing_default.go decides after each block (the default comparison); see Sequential
//	               verdict_latency_tails.go adds the tests for stalls and for the pooled p99
//	               verdict_totals.go adds the tests of the sum of all runs, and of the starts of the brokers
//	               verdict_timing_long.go decides after fixed numbers of blocks (--long, --micro), and defines Judge
//	Redo           verdict_invalid_runs.go: ends a comparison that has too many invalid or disturbed runs
//	JudgeCounters  verdict_counters.go: the counter gate, which compares the exact counts of a replay
//	Report         report.go, render_table_markdown.go and render_junit.go: the output of both gates
//
// # Thresholds
//
// Each check of `dyno gate` has its own thresholds:
//
//	counters  verdict_counters.go; bench/counters/counters.go has the tolerances for allocations
//	latency   bench/internal/simtime/probe/wire/thresholds.go
//	time      bench/internal/anybroker/thresholds.go, which also serves `dyno compare`
//
// # Terms
//
// A run is one measurement of one commit. A block is four runs, two of base (A) and two of head (B), in the order ABBA
// or BAAB. An A/A block compares base with itself. A run is invalid if it produced no usable measurement, for example
// because the load generator fell behind its schedule.
//
// A start relinks both binaries with a new random link order, and gives them fresh processes and data. The default
// comparison has a sequential rule, and one start serves 12 of its blocks (Sequential.PerStart). With --long and
// --micro, each block has its own start.
//
// A block of runs can take several attempts. An attempt is accepted if it is used in the analysis, and rejected
// otherwise. A metric is called bounded if the upper confidence bound of its regression is below Metric.Bound. A metric
// is a candidate for FAIL if its regression is statistically significant and at least Metric.Effect. The confirmation
// is a second series of blocks that retests such candidates.
//
// # Using the timing gate
//
//  1. Call Rule.Reachable, which rejects a rule that could never reach a verdict. The number of blocks that a rule
//     needs depends on their noise; see samplesize.go.
//  2. Call Rule.Slot with the seed and the block number, counted from 0. It returns the order of the runs and whether
//     the block is an A/A block.
//  3. If the machine was disturbed during an attempt, or if a run was invalid, reject the attempt. Keep it in the
//     evidence, store the reason in Block.Redo, and retry with the same block number and order. If an invalid run is
//     the only reason, also set Block.Discarded. The retry then gets a new random order.
//  4. Call Redo to find out whether so many attempts were rejected that the comparison must end.
//  5. Call Judge. It returns either a verdict, or CONTINUE and the number of blocks that it needs. Judge may be called
//     at any time, because it decides only at the interim analyses of the rule.
//  6. If Judge needs confirmation blocks, get their orders from RandomOrder with a different seed.
//
// # Why the decision is valid
//
// Judge uses a randomization test. If the commits perform equally, swapping the labels A and B changes nothing, so the
// random order alone determines the distribution of the test statistic. The noise need not be normal, independent or
// stationary. The only requirement is that the runs followed the random order, which Judge verifies by recomputing the
// order from the seed. Inconsistent evidence results in ErrEvidence, never in a verdict.
//
// A sequential rule bets on the same random signs (stats.Bet), so it may stop after any block. Its brokers serve many
// blocks, and luck that lasts for their life looks like a difference between the commits. Each verdict therefore also
// needs a test that counts a start as one observation, and the error rates of such a rule are simulated rather than
// exact.
//
// The tests on single blocks judge the typical block, so a PASS must also bound the total of all runs. The total of a
// p50 counts each run as at most twice the median. The total of a p99 ignores the slowest run, and is so noisy that
// only its estimate must be within the bound.
//
// With --long and --micro, the verdict comes from an exact randomization test on all blocks. The number of blocks
// depends only on the noise, and the progress output does not reveal which commit is faster so far.
//
// Noise never causes a PASS. If a metric is too noisy to rule out a regression, the verdict is INCONCLUSIVE.
//
// An invalid run is counted against its commit, and the block is retried. Otherwise the head commit could pass because
// its worst runs were discarded as invalid. If head has more invalid runs than base, the gate blames the head commit
// instead of the machine. Blaming the machine would make CI merely retry the job, and make bisection skip the bad
// commit.
//
// The runs that decide the verdict are never profiled, because profiling changes the measurement. The functions
// responsible for a FAIL are found with additional blocks (bench/attribute).
//
// # Limitations
//
// A regression of exactly Metric.Effect is found in at most half of the comparisons.
//
// A series of regressions passes the gate if each regression is smaller than Metric.Effect. stats.Changes detects such
// a series in the history of results. A cost can also pass if it is so rare that it hardly occurs in the measured
// blocks. Retesting a regression on the same machine repeats that machine's biases, so a report should say which
// machine ran the retest.
package gate
