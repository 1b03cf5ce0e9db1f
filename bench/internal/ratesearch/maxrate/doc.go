// Package maxrate finds the highest rate at which a condition holds, using short trials whose outcomes may be wrong. It
// only chooses the next rate and computes the result. It runs no trials and reads no clock, and its only source of
// randomness is the seed.
//
// It follows the approach of MLRsearch (IETF draft-ietf-bmwg-mlrsearch). It runs many short trials, and calls a trial
// bad if the condition does not hold in it. A small share of bad trials is tolerated at each rate. A coarse search
// precedes a fine one, and the rate found is always below the lowest rate that was shown to fail.
//
// # Usage
//
//  1. Create a Plan with New.
//  2. Run the trial that Next returns and pass its outcome to Take. Repeat until Next returns false.
//  3. Call Answer for the resulting interval.
//
// # Phases
//
// The search phase doubles or halves the rate until one rate has held and one has failed. It then tries three rates
// between them in random order, and repeats this step between the two rates that enclose the boundary. A rate is
// decided by a majority of up to three trials, so a single outlier cannot mislead the search.
//
// The measure phase ignores the trials of the search phase. It tests the two ends of an interval around the boundary.
// The lower end starts 2/3 of Config.Width below the boundary, and the upper end starts 1/6 of Config.Width above it.
// Each rate is classified as follows, where Bad is the tolerated share of bad trials:
//
//   - The rate held if it had at least max(1/Bad, 5) trials, and the share of bad trials did not exceed Bad.
//   - The rate failed if it had too many bad trials to be explained by chance. This is a binomial test against the
//     share Bad, at a significance level of 1 %.
//   - Otherwise the rate is unclear, and cannot be an end of the interval.
//
// If the lower end does not hold or the upper end does not fail, that end moves outwards. The step doubles each time.
//
// The confirm phase runs one confirmation trial at the lower end. This trial is longer than the others. If it is bad,
// the rate counts as failed and the measure phase continues below that rate.
//
// The reliability of the interval depends on the noise relative to its width. The true rate is the rate at which the
// share of bad trials equals Bad. In the simulations of maxrate_test.go, the interval contains the true rate in at
// least 95 of 100 searches. This assumes that changing the rate by half of Config.Width affects a trial more than the
// noise does. Use a wider interval for noisier trials.
//
// # Invariants
//
//   - The result is monotone. Low is the highest rate that held among the rates below the first failure, even if a
//     higher rate also held. The first failure is the lowest rate that failed.
//   - Low and High were both tested in the measure phase, with trials that the search phase did not use.
//   - The same seed and outcomes produce the same trials, so a search can be replayed.
//   - The search terminates. The ends move outwards geometrically within Lowest and Highest, after which the interval
//     only shrinks. TrialsMax limits the total number of trials.
//
// Read next: search.go, measure.go, and the simulations in maxrate_test.go.
package maxrate
