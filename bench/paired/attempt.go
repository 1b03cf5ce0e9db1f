package paired

import (
	"cmp"
	"errors"
	"fmt"
	"maps"

	"dyno/bench/gate"
	"dyno/bench/stats"
)

// attempt holds the ledger lines of one attempt to measure a block of four runs.
type attempt struct {
	Slot
	number int // attempt number, starting at 1
	linked *Linked
	runs   []*Run
	closed *Closed // nil if the attempt was interrupted or is still running
}

// attempts groups the ledger's lines by attempt at a block of runs, in chronological order. A line that does not
// belong to the latest attempt starts a new attempt.
func (l *Ledger) attempts() (attempts []*attempt) {
	at := func(s Slot, number int) *attempt {
		if n := len(attempts); n == 0 || !attempts[n-1].isOpen(s, number) {
			attempts = append(attempts, &attempt{Slot: s, number: number})
		}
		return attempts[len(attempts)-1]
	}
	for _, line := range l.Lines {
		switch {
		case line.Linked != nil:
			k := line.Linked
			attempts = append(attempts, &attempt{Slot: k.Slot, number: k.Try, linked: k})
		case line.Run != nil:
			t := at(line.Run.Slot, line.Run.Try)
			t.runs = append(t.runs, line.Run)
		case line.Closed != nil:
			at(line.Closed.Slot, line.Closed.Try).closed = line.Closed
		}
	}
	return attempts
}

// isOpen reports whether t is the attempt with the given slot and number, and has not been closed.
func (t *attempt) isOpen(s Slot, number int) bool {
	return t.Slot == s && t.number == number && t.closed == nil
}

func (t *attempt) accepted() bool {
	return t.closed != nil && len(t.closed.Redo) == 0 && t.closed.Discarded == ""
}

// Kept returns the number of blocks of runs that were accepted for the analysis.
func (l *Ledger) Kept() (n int) {
	for _, t := range l.attempts() {
		if t.accepted() {
			n++
		}
	}
	return n
}

// Redone returns how many completed blocks of runs were rejected because the machine was disturbed or a run was
// invalid.
func (l *Ledger) Redone() (n int) {
	for _, t := range l.attempts() {
		if t.closed != nil && !t.accepted() {
			n++
		}
	}
	return n
}

// Foreign returns the median, over all completed blocks of runs, of the fraction of CPU time that other processes used.
func (l *Ledger) Foreign() float64 {
	var shares []float64
	for _, t := range l.attempts() {
		if t.closed != nil {
			shares = append(shares, t.closed.Signals.Foreign)
		}
	}
	if len(shares) == 0 {
		return 0
	}
	return stats.Median(shares)
}

// Stored returns the runs to include in a result, in chronological order: all runs of accepted blocks, and all failed
// or invalid runs.
func (l *Ledger) Stored() (runs []*Run) {
	for _, t := range l.attempts() {
		for _, r := range t.runs {
			if r.Status != OK || t.accepted() {
				runs = append(runs, r)
			}
		}
	}
	return runs
}

// audit converts the ledger into gate.Evidence, including rejected blocks, and validates the evidence. Package
// gate checks the evidence against the plan and the random run order. In addition, audit checks the link orders and the
// measurements of machine disturbance, which only the ledger contains. If so many blocks were rejected that the
// comparison must end, the returned End has the reason. The first violation is returned as ErrHarness.
func (l *Ledger) audit(p *Plan, limits *Limits) (e *gate.Evidence, end End, err error) {
	if e, err = l.evidence(p, limits); err == nil {
		end.Behind, end.Unfit, err = gate.Redo(p.Rule, e)
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrHarness, err)
	}
	return e, end, err
}

// evidence converts all recorded blocks of runs to gate.Evidence. The result is complete even if an error is returned.
func (l *Ledger) evidence(p *Plan, limits *Limits) (*gate.Evidence, error) {
	e := &gate.Evidence{Base: l.Header.Base, Head: l.Header.Head, Seed: l.Header.Seed,
		ConfirmSeed: ConfirmSeed(l.Header.Seed)}
	var wrong error
	for _, t := range l.attempts() {
		blocks := stageBlocks(e, t.Stage)
		attempts, discarded := gate.Tried(*blocks, t.Number)
		assigned := p.Assign(l.Header.Seed, t.Slot, discarded)
		if err := t.check(assigned, attempts+1, limits); err != nil && wrong == nil {
			wrong = fmt.Errorf("%s: %w", t.Slot, err)
		}
		*blocks = append(*blocks, t.block(assigned, e))
	}
	return e, wrong
}

// stageBlocks returns a pointer to the field of e that holds the blocks of runs of the given stage.
func stageBlocks(e *gate.Evidence, stage Stage) *[]gate.Block {
	if stage == Main {
		return &e.Blocks
	}
	return &e.Confirm
}

// check verifies that a block of runs followed its random assignment. It also verifies that the block was marked for a
// retry (Closed.Redo) if and only if the machine was disturbed.
func (t *attempt) check(assigned Assignment, number int, limits *Limits) error {
	switch {
	case t.linked == nil || t.number != number:
		return fmt.Errorf("attempt %d is out of sequence, or the ledger does not list its binaries", t.number)
	case !maps.Equal(t.linked.Layouts, assigned.Layouts):
		return errors.New("the recorded link orders differ from those derived from the seed")
	case t.closed == nil:
		return nil
	}
	signals := t.closed.Signals
	rejected, disturbed := len(t.closed.Redo) > 0, len(limits.exceeded(signals)) > 0
	// The ledger may have been written by a version of dyno that rejects a block of runs if the clock jumps forward.
	// Treat such a rejection as valid.
	if forward := signals.Step > limits.Step; rejected != disturbed && !(rejected && forward) {
		return fmt.Errorf("the ledger has rejected=%v, but the measured machine noise implies rejected=%v", rejected,
			disturbed)
	}
	return nil
}

// block converts the attempt to a gate.Block. The commit of a run is derived from the binary that actually ran. The
// commit is left empty if the run was out of order or used an unknown binary, so that package gate rejects the
// evidence.
func (t *attempt) block(assigned Assignment, e *gate.Evidence) gate.Block {
	b := gate.Block{Number: t.Number, AA: assigned.Null, Order: assigned.Order}
	if t.closed == nil {
		b.Cut, b.Redo = true, "the attempt was interrupted"
	} else {
		b.Order = t.closed.Order
		b.Redo = t.closed.Discarded
		b.Discarded = t.closed.Discarded != ""
		b.Seconds = t.closed.Signals.Seconds
		if len(t.closed.Redo) > 0 {
			b.Redo = t.closed.Redo[0]
		}
	}
	for i, r := range t.runs {
		run := gate.Run{At: r.Began.UnixNano(), Values: r.Values, Program: r.Program, Dir: cmp.Or(r.Dir, "none"),
			Responses: r.Responses, LongestMS: r.LongestMS, Lagged: r.Lagged}
		knownBinary := t.linked != nil && r.Program == t.linked.Programs[r.Side]
		inPlace := i < runsPerBlock && r.Place == i+1
		if knownBinary && inPlace && r.Side == assigned.side(i) {
			run.Commit = e.Base
			if r.Side == Head && !assigned.Null {
				run.Commit = e.Head
			}
		}
		if r.Status != OK {
			run.Invalid = fmt.Sprintf("%s, run %d (%s): %s", r.Slot, r.Place, r.Side, r.Problem)
		}
		b.Runs = append(b.Runs, run)
	}
	return b
}
