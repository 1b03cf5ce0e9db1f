package gate

import (
	"fmt"
	"math"
	"slices"
)

// Redo checks whether so many blocks of runs were rejected that the comparison must end. It returns two reasons, which
// are both empty while retries are still allowed. The first reason is set if the head commit had invalid runs much more
// often than the base commit. The second reason is set if too many blocks were rejected to reach any conclusion. Error:
// ErrEvidence.
func Redo(r Rule, e *Evidence) (behind, unfit string, err error) {
	t, err := validateEvidence(r, e)
	if err != nil {
		return "", "", err
	}
	base, head := countInvalid(t.rejected(), math.MaxInt)
	if head < behindThreshold(base) {
		return "", t.unmeasurableReason(r), nil
	}
	last := ""
	for _, b := range t.rejected() {
		for i, run := range b.Runs {
			if run.Invalid != "" && b.side(i) == 1 {
				last = run.Invalid
			}
		}
	}
	return fmt.Sprintf("head had more invalid runs than base in %d attempts, and fewer in %d; last invalid run: %s",
		head, base, last), "", nil
}

// rejected returns all rejected blocks of runs, from the main stage and from the retest of a regression.
func (t *attempts) rejected() []*Block {
	return slices.Concat(t.main.rejected, t.confirmation.rejected)
}

// invalidSurplus returns the head commit's number of invalid runs in this block, minus the base commit's number. It
// returns 0 if the block was not discarded, and for an A/A block, which runs only the base commit.
func (b *Block) invalidSurplus() (n int) {
	for i, r := range b.Runs {
		if b.Discarded && !b.AA && r.Invalid != "" {
			n += 2*b.side(i) - 1
		}
	}
	return n
}

// countInvalid counts the rejected blocks in which the base commit had more invalid runs than the head commit, and
// those in which head had more than base. It ignores blocks whose number is >= slots.
func countInvalid(rejected []*Block, slots int) (base, head int) {
	for _, b := range rejected {
		switch more := b.invalidSurplus(); {
		case b.Number >= slots:
		case more > 0:
			head++
		case more < 0:
			base++
		}
	}
	return base, head
}

// behindThreshold returns the threshold at which the head commit fails because of invalid runs. The threshold applies
// to the number of discarded blocks in which head had more invalid runs than base. The argument is the number of
// discarded blocks in which base had more than head. Each discarded block has an independent random order, so if the
// commits are equal, an invalid run is equally likely to hit either commit. One of two equal commits then reaches the
// threshold in 0.9 % of comparisons, no matter how common invalid runs are.
func behindThreshold(base int) int { return 7 + 5*base }

// interruptedMax is the maximum number of interrupted attempts in one comparison, summed over all blocks of runs.
const interruptedMax = 4

// unmeasurableReason explains why too many blocks were disturbed or interrupted for a verdict. Otherwise it returns "".
func (t *attempts) unmeasurableReason(r Rule) string {
	cut := 0
	for _, b := range t.rejected() {
		if b.Cut {
			cut++
		}
	}
	if cut > interruptedMax {
		return fmt.Sprintf("%d blocks were interrupted, the limit is %d: interrupting blocks selectively could bias "+
			"the result", cut, interruptedMax)
	}
	due := 0 // number of blocks that the upcoming interim analysis needs
	for _, n := range r.Looks {
		if due < t.main.begun {
			due = r.Slots(n)
		}
	}
	if r.Sequential != nil {
		due = max(r.Sequential.Patience, t.main.begun)
	}
	for _, s := range []struct {
		rejected []*Block
		of       int
	}{{t.main.rejected, due}, {t.confirmation.rejected, r.Confirm}} {
		if n, why := countRedone(s.rejected); n > int(r.RedoShare*float64(s.of)) {
			return fmt.Sprintf("%d blocks of %d had to be set aside: %s", n, s.of, why)
		}
	}
	return ""
}

// countRedone returns how many blocks of runs were rejected because of the machine. It does not count interrupted
// blocks, or blocks in which the head commit had more invalid runs than the base commit. It also returns the reason for
// the latest rejection that was not an interruption.
func countRedone(rejected []*Block) (n int, why string) {
	for _, b := range rejected {
		if b.Cut {
			continue
		}
		why = b.Redo
		if b.invalidSurplus() <= 0 {
			n++
		}
	}
	return n, why
}
