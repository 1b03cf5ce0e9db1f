// Package maxrate finds the highest rate at which a condition holds, using short trials whose outcomes may be wrong. It
// only chooses the next rate and computes the answer. It runs no trials and reads no clock, and its only source of
// randomness is the seed.
//
// It follows the approach of MLRsearch (IETF draft-ietf-bmwg-mlrsearch): many short trials, a tolerated share of bad
// trials at each rate, a coarse search before a fine one, and an answer below the lowest rate that was shown to fail.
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
// between them in random order, and repeats this between the two rates that enclose the boundary. Two out of three
// trials decide a rate, so a single outlier cannot mislead the search.
//
// The measure phase ignores the trials of the search phase. It starts with a lower end that is 2/3 of Width below the
// boundary, and an upper end that is 1/6 of Width above it. Each rate is classified as follows:
//
//   - It held if it had at least max(1/Bad, 5) trials and at most the share Bad of them were bad.
//   - It failed if that many bad trials would have a probability of at most 1 % with a true share of Bad.
//   - Otherwise it is unclear, and cannot be an end of the interval.
//
// If the lower end does not hold or the upper end does not fail, that end moves outwards. The step doubles each time.
//
// The confirm phase runs one longer trial at the lower end. If that trial is bad, the rate counts as failed and the
// measure phase continues below it.
//
// The reliability of the interval depends on the noise relative to its width. In the simulations of maxrate_test.go,
// the interval contains the true rate, at which exactly the share Bad of trials is bad, in at least 95 of 100 searches.
// This holds as long as trials that are half a width apart differ by more than their noise. Use a wider interval for
// noisier trials.
//
// # Invariants
//
//   - The answer is monotone: Low is the highest rate that held below the lowest rate that failed, even if a higher
//     rate also held.
//   - Low and High were both tested in the measure phase, with trials that the search phase did not use.
//   - The same seed and outcomes produce the same trials, so a search can be replayed.
//   - The search terminates. The ends move outwards geometrically within Lowest and Highest, after which the interval
//     only shrinks. TrialsMax bounds both steps.
//
// Read next: search.go, measure.go, and the simulations in maxrate_test.go.
package maxrate
