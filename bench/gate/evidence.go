package gate

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// ErrEvidence means that a correct benchmark harness could not have produced the measurements. Examples are a run order
// that does not match the seed, a run of the wrong commit, a missing value, and a missing or duplicate block of runs.
// No verdict is returned for such measurements.
var ErrEvidence = errors.New("inconsistent evidence")

// Run is one measurement of one commit.
type Run struct {
	// Commit is the commit of the binary that actually ran, which may differ from the planned commit.
	Commit string
	// Program is the hash of the binary that ran. Base and head are relinked for each block, so a hash is shared only
	// by the two runs of one commit in one block of runs, or in the blocks of one Rule.Start.
	Program string
	// Dir is the run's private data directory, or "" if it is not known.
	Dir string
	// At is the start time, in any unit. It is compared only within a block, because the clock may have been adjusted
	// between blocks.
	At int64
	// Values holds the measurements by metric name. It must have each unsettled metric of the Rule. Other entries are
	// ignored.
	Values map[string]float64
	// Invalid is empty for a valid run. For an invalid run it names the run and the problem, and Values may be empty.
	Invalid string

	// Only a sequential rule uses Responses, which may be empty, and LongestMS.
	Responses Histogram
	LongestMS float64 // the longest wait for the brokers, also outside the measured window
	Lagged    bool    // the load generator fell behind, so its own delays are part of the response times
}

// Block is one attempt to measure a block of four runs: two of each binary, listed in the order in which they ran.
type Block struct {
	Number int
	AA     bool
	Order  Order
	// Redo is the reason why the attempt was rejected, or "" if it was accepted. The reason is a disturbance of the
	// machine or an invalid run, never a measured value. The retry has the same Number as this attempt. It also has the
	// same Order, unless Discarded is set.
	Redo string
	// Discarded is true if invalid runs are the only reason for rejecting the attempt.
	Discarded bool
	// Cut is true if a signal, a power failure or an error interrupted the attempt.
	Cut     bool
	Runs    []Run   // may be empty if the attempt was rejected
	Seconds float64 // how long the runs took
}

// side returns 0 if the run at the given position measured the base binary (A), and 1 for the other binary (B).
func (b *Block) side(run int) int { return int(b.Order[run] - 'A') }

// Evidence contains all measurements of a comparison of two commits, including the blocks of runs that were rejected.
type Evidence struct {
	Base string // hash of the base commit; equals Head when the gate itself is being tested
	Head string
	Seed uint64 // seed for the random run orders; see Rule.Slot
	// ConfirmSeed seeds the run orders of the blocks that retest a suspected regression. It must differ from Seed.
	ConfirmSeed uint64
	Blocks      []Block // base/head blocks and A/A blocks, in the order of measurement
	Confirm     []Block // blocks that retest a suspected regression; empty until Judge asks for them
}

// Counted returns how many of the given blocks of runs were accepted for the analysis.
func Counted(blocks []Block) (n int) {
	for _, b := range blocks {
		if b.Redo == "" {
			n++
		}
	}
	return n
}

// Tried returns how many attempts were made at the given block, and how many were discarded because of invalid runs.
func Tried(blocks []Block, number int) (tries, discarded int) {
	for _, b := range blocks {
		if b.Number == number {
			tries++
			if b.Discarded {
				discarded++
			}
		}
	}
	return tries, discarded
}

// attempts holds the validated blocks of runs, separately for the main stage and for the retest of a regression.
type attempts struct{ main, confirmation stageAttempts }

// stageAttempts holds the accepted and the rejected blocks of runs of one stage of a comparison.
type stageAttempts struct {
	accepted, rejected []*Block
	begun              int // number of blocks with at least one attempt
}

// If stuckAfter or more blocks of runs all have the same run order, the order is assumed not to be random. Random
// orders would all be equal in only one of half a million comparisons.
const stuckAfter = 20

// validateEvidence checks that the measurements follow the rule and the random run order. It verifies that:
//   - each run used the binary of its commit, at the position that the seed assigns, in its own directory;
//   - base and head each have two runs in each block;
//   - the binaries were relinked for each block;
//   - no block was measured again after it was accepted.
//
// It returns ErrEvidence for the first violation.
func validateEvidence(r Rule, e *Evidence) (*attempts, error) {
	if e.Base == "" || e.Head == "" {
		return nil, fmt.Errorf("%w: missing commit: base %q, head %q", ErrEvidence, e.Base, e.Head)
	}
	if len(e.Confirm) > 0 && e.ConfirmSeed == e.Seed {
		return nil, fmt.Errorf("%w: the confirmation blocks must not use the same seed as the main blocks", ErrEvidence)
	}
	c := checker{rule: r, evidence: e, programs: map[string]programOwner{}, dirs: map[string]bool{}}
	t := &attempts{}
	err := c.checkStage(&t.main, "block", e.Blocks, func(n, discarded int) Slot { return r.Slot(e.Seed, n, discarded) })
	if err == nil {
		err = c.checkStage(&t.confirmation, "confirmation", e.Confirm, func(n, discarded int) Slot {
			return Slot{Order: RandomOrder(e.ConfirmSeed, n, discarded)}
		})
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrEvidence, err)
	}
	all := slices.Concat(t.main.accepted, t.confirmation.accepted)
	if len(all) >= stuckAfter && !slices.ContainsFunc(all, func(b *Block) bool { return b.Order != all[0].Order }) {
		return nil, fmt.Errorf("%w: the run order is not random: all %d blocks have the same order", ErrEvidence,
			len(all))
	}
	return t, nil
}

// checker tracks the binaries and directories seen so far, which must not be reused.
type checker struct {
	rule     Rule
	evidence *Evidence
	programs map[string]programOwner
	dirs     map[string]bool
}

// programOwner identifies the runs that are allowed to share a binary: the two runs of one commit in one block. The
// binaries are relinked after a discarded attempt, so the number of discarded attempts is part of the identity.
type programOwner struct {
	stage                   string
	number, discarded, side int
}

// checkStage validates the blocks of runs of one stage of the comparison, and stores them in s as accepted or rejected.
// It requires consecutive block numbers, in order to detect a block that was dropped or was measured again after its
// result was known.
func (c *checker) checkStage(s *stageAttempts, name string, blocks []Block,
	slot func(number, discarded int) Slot) error {
	discarded := 0 // discarded attempts at the current block
	for i := range blocks {
		b := &blocks[i]
		next := len(s.accepted)
		want := slot(next, discarded)
		var err error
		switch {
		case b.Number != next:
			err = fmt.Errorf("out of sequence, expected block %d: a block is retried until it is accepted, and never "+
				"after that", next+1)
		case b.Order != want.Order || b.AA != want.AA:
			err = fmt.Errorf("the block has run order %s (A/A=%v), but the seed requires %s (A/A=%v)", b.Order, b.AA,
				want.Order, want.AA)
		case c.rule.Sequential != nil:
			err = c.checkRuns(b, programOwner{stage: name, number: c.rule.Start(next)})
		default:
			err = c.checkRuns(b, programOwner{stage: name, number: next, discarded: discarded})
		}
		if err != nil {
			return fmt.Errorf("%s %d: %w", name, b.Number+1, err)
		}
		s.begun = next + 1
		switch {
		case b.Redo == "":
			s.accepted, discarded = append(s.accepted, b), 0
			continue
		case b.Discarded:
			discarded++
		}
		s.rejected = append(s.rejected, b)
	}
	return nil
}

// checkRuns validates the runs of one attempt at a block.
func (c *checker) checkRuns(b *Block, of programOwner) error {
	n := len(b.Runs)
	mayLackRuns := b.Cut || n == 0 && b.Redo != ""
	if n > len(b.Order) || n < len(b.Order) && !mayLackRuns {
		return fmt.Errorf("got %d runs, want %d", n, len(b.Order))
	}
	began, invalid := int64(math.MinInt64), false
	for i, r := range b.Runs {
		of.side = b.side(i)
		commit := c.evidence.Base
		if of.side == 1 && !b.AA {
			commit = c.evidence.Head
		}
		owner, known := c.programs[r.Program]
		switch {
		case r.Commit != commit:
			return fmt.Errorf("run %d measured commit %q, but order %s requires %q", i+1, r.Commit, b.Order, commit)
		case b.Redo == "" && r.At <= began:
			return fmt.Errorf("run %d did not start after the previous run", i+1)
		case known && owner != of:
			return fmt.Errorf("run %d reuses binary %s: base and head must be relinked for each block", i+1, r.Program)
		case i >= 2 && r.Program != b.Runs[3-i].Program: // ABBA and BAAB are both palindromes
			return fmt.Errorf("run %d used binary %s, but the same commit's other run in the block used %s", i+1,
				r.Program, b.Runs[3-i].Program)
		case r.Dir != "" && c.dirs[r.Dir]:
			return fmt.Errorf("run %d reuses directory %q", i+1, r.Dir)
		}
		began, invalid = r.At, invalid || r.Invalid != ""
		c.programs[r.Program], c.dirs[r.Dir] = of, true
		for _, m := range c.rule.Metrics {
			v, ok := r.Values[m.Name]
			omitted := !ok && c.rule.narrowed(b.Number)
			if r.Invalid == "" && !omitted && !positive(v) {
				return fmt.Errorf("run %d: value %v of metric %s is missing or not positive (present=%v)", i+1, v,
					m.Name, ok)
			}
		}
	}
	mustBeRejected := invalid || b.Discarded || b.Cut
	discardedWithoutCause := b.Discarded && !invalid
	if mustBeRejected && b.Redo == "" || discardedWithoutCause {
		return fmt.Errorf("rejection reason %q is inconsistent with the attempt (has an invalid run: %v)", b.Redo,
			invalid)
	}
	return nil
}

// sample holds the validated measurements in the form that the statistical tests use: a log ratio (see logRatio) for
// each metric and each accepted block of runs.
type sample struct {
	*attempts
	compared, aa, confirm [][]float64
}

// newSample validates the measurements and computes the log ratio of each block of runs. Error: ErrEvidence.
func newSample(r Rule, e *Evidence) (*sample, error) {
	t, err := validateEvidence(r, e)
	if err != nil {
		return nil, err
	}
	var seen [][]float64 // all values of each block
	for _, b := range slices.Concat(t.main.accepted, t.confirmation.accepted) {
		var values []float64
		for _, run := range b.Runs {
			for _, m := range r.Metrics {
				values = append(values, run.Values[m.Name])
			}
		}
		// A block with only one measurement of each commit can equal another block by chance.
		distinct := len(slices.Compact(slices.Sorted(slices.Values(values))))
		if distinct != 2 && slices.ContainsFunc(seen, func(v []float64) bool { return slices.Equal(v, values) }) {
			return nil, fmt.Errorf("%w: block %d has exactly the same measurements as an earlier block",
				ErrEvidence, b.Number+1)
		}
		seen = append(seen, values)
	}
	values := func(blocks []*Block, aa bool) [][]float64 {
		out := make([][]float64, len(r.Metrics))
		for i, m := range r.Metrics {
			for _, b := range blocks {
				if b.AA == aa {
					out[i] = append(out[i], b.logRatio(m))
				}
			}
		}
		return out
	}
	return &sample{t, values(t.main.accepted, false), values(t.main.accepted, true),
		values(t.confirmation.accepted, false)}, nil
}

// logRatio returns mean(log B) - mean(log A), where A and B are the metric's values for the two binaries of an accepted
// block of runs. The sign is chosen so that a positive result means that B is worse.
func (b *Block) logRatio(m Metric) float64 {
	var logs [2]float64
	for i, r := range b.Runs {
		logs[b.side(i)] += math.Log(r.Values[m.Name])
	}
	if m.Higher {
		return (logs[0] - logs[1]) / 2
	}
	return (logs[1] - logs[0]) / 2
}
