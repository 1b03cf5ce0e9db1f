package paired

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"dyno/bench/gate"
)

// ErrViolation means that the base commit violated a correctness guarantee, so it cannot serve as the reference.
var ErrViolation = errors.New("the base commit violated a guarantee")

// Environment builds and runs the two binaries for each block of runs. Its methods are called from a single goroutine.
type Environment interface {
	// Probe chooses the workload parameters for all runs. They are stored in the ledger and used for the whole
	// comparison, even after an interruption.
	Probe(ctx context.Context, seed uint64) (map[string]float64, error)
	// Link links the binaries for a block of runs and returns their hashes. In an A/A block, both are built from the
	// base commit.
	Link(ctx context.Context, s Slot, a Assignment) (map[Side]string, error)
	// Ahead announces the block of runs after the next one, so that its binaries can be linked in the background. Link
	// is still called for the announced block if that block runs.
	Ahead(ctx context.Context, s Slot, a Assignment)
	// Rest waits until the machine has settled after linking.
	Rest(ctx context.Context, s Slot) error
	// Run executes the given runs with the binaries of the most recently linked block, either sequentially or
	// interleaved in rounds. Each run uses fresh processes and a fresh directory, which are all gone once the last
	// outcome has been yielded. The outcomes are yielded in the order of the input, and an error ends the sequence.
	Run(ctx context.Context, turns []Turn) iter.Seq2[Outcome, error]
	// Look reads the machine's clocks and CPU and pressure counters.
	Look() Reading
}

// Turn describes one run to execute.
type Turn struct {
	Slot
	Null  bool
	Place int // position of the run within its block, from 1 to 4
	Side  Side
	Load  map[string]float64 // workload parameters, from Environment.Probe
	Done  int                // accepted blocks so far, for progress output
	Of    int                // total blocks needed for the next interim analysis
	// Settled lists the metrics that the run need not measure.
	Settled []string
}

// Judge returns a verdict on the measurements so far, or asks for more runs. It is normally gate.Judge.
type Judge func(gate.Rule, *gate.Evidence) (*gate.Decision, error)

// Comparison benchmarks two programs against each other. Set its fields before calling Run.
type Comparison struct {
	Plan        Plan
	Limits      Limits
	Ledger      *Ledger
	Environment Environment
	Judge       Judge
}

// End is the outcome of a comparison. If the comparison ended early, Decision is nil and one of the other fields gives
// the reason.
type End struct {
	Decision *gate.Decision
	Unfit    string // why the comparison is unmeasurable
	Broken   string // the correctness guarantee that the head commit violated
	Behind   string // set if the head commit had many more invalid runs than the base commit
}

// Run measures blocks of runs until the judge reaches a verdict or the comparison ends early. It usually takes minutes.
// If ctx is cancelled or the environment fails, the current block is lost and the ledger keeps the earlier blocks.
// Errors: ErrHarness, ErrViolation, and errors from ctx, the environment and the judge.
func (c *Comparison) Run(ctx context.Context) (End, error) {
	c.Limits.SetDefaults()
	if rule := &c.Plan.Rule; len(rule.Looks) == 0 || len(rule.Metrics) == 0 {
		return End{}, fmt.Errorf("%w: the plan needs at least one interim analysis and one metric", gate.ErrRule)
	}
	for {
		e, end, err := c.Ledger.audit(&c.Plan, &c.Limits)
		if err == nil {
			err = c.checkViolations(&end)
		}
		if err != nil || end != (End{}) {
			return end, err
		}
		d, err := c.Judge(c.Plan.Rule, e)
		if err != nil {
			return End{}, fmt.Errorf("judge: %w", err)
		}
		if d.Verdict != gate.Continue {
			return End{Decision: d}, nil
		}
		due, err := c.neededBlocks(e, d.Need)
		if err != nil {
			return End{}, err
		}
		if err := c.runBlock(ctx, due, e, d.Settled()); err != nil {
			return End{}, fmt.Errorf("%s: %w", due[0], err)
		}
	}
}

// neededBlocks returns the blocks of runs that must be measured before the next analysis.
func (c *Comparison) neededBlocks(e *gate.Evidence, need gate.Need) (slots []Slot, err error) {
	rule := &c.Plan.Rule
	for _, s := range []struct {
		stage            Stage
		kept, more, most int
	}{{Main, gate.Counted(e.Blocks), need.Blocks, rule.Slots(rule.Looks[len(rule.Looks)-1])},
		{Confirm, gate.Counted(e.Confirm), need.Confirm, rule.Confirm}} {
		if s.kept+s.more > s.most {
			return nil, fmt.Errorf("%w: %d more %s blocks were requested with %d done, but the limit is %d in total",
				ErrHarness, s.more, s.stage, s.kept, s.most)
		}
		for n := range s.more {
			slots = append(slots, Slot{s.stage, s.kept + n})
		}
	}
	if len(slots) == 0 {
		return nil, fmt.Errorf("%w: the verdict is CONTINUE, but no further runs were requested", ErrHarness)
	}
	return slots, nil
}

// checkViolations looks for a run that violated a correctness guarantee. It stores a violation by the head commit in
// *end. It returns ErrViolation for a violation by the base commit.
func (c *Comparison) checkViolations(end *End) error {
	for _, line := range c.Ledger.Lines {
		switch r := line.Run; {
		case r == nil || r.Status != Failed:
		case r.Side == Head && !c.Plan.Null(c.Ledger.Header.Seed, r.Slot):
			*end = End{Broken: fmt.Sprintf("%s, run %d (%s): %s", r.Slot, r.Place, r.Side, r.Problem)}
			return nil
		default:
			return fmt.Errorf("%w: %s, run %d: %s: choose a different base", ErrViolation, r.Slot, r.Place, r.Problem)
		}
	}
	return nil
}

// load returns the workload parameters for all runs. It calls Environment.Probe only if the ledger has none yet.
func (c *Comparison) load(ctx context.Context) (map[string]float64, error) {
	if load := c.Ledger.Load(); load != nil {
		return load, nil
	}
	load, err := c.Environment.Probe(ctx, c.Ledger.Header.Seed)
	if err != nil {
		return nil, fmt.Errorf("probe: %w", err)
	}
	if len(load) == 0 { // there is nothing to store, and another probe would also return nothing
		return load, nil
	}
	return load, c.Ledger.add(Line{Load: load})
}

// runBlock makes one attempt to measure the first of the given blocks of runs.
func (c *Comparison) runBlock(ctx context.Context, due []Slot, e *gate.Evidence, settled []string) error {
	load, err := c.load(ctx)
	if err != nil {
		return err
	}
	s, seed := due[0], c.Ledger.Header.Seed
	tries, discarded := gate.Tried(*stageBlocks(e, s.Stage), s.Number)
	try, assigned := tries+1, c.Plan.Assign(seed, s, discarded)
	programs, err := c.Environment.Link(ctx, s, assigned)
	if err != nil {
		return err
	}
	if err := c.Environment.Rest(ctx, s); err != nil {
		return err
	}
	if err := c.Ledger.add(Line{Linked: &Linked{Slot: s, Try: try, Layouts: assigned.Layouts,
		Programs: programs}}); err != nil {
		return err
	}
	turns, kept := make([]Turn, runsPerBlock), c.Ledger.Kept()
	for place := range turns {
		turns[place] = Turn{Slot: s, Null: assigned.Null, Place: place + 1, Side: assigned.side(place), Load: load,
			Done: kept, Of: kept + len(due), Settled: settled}
	}
	before := c.Environment.Look()
	if len(due) > 1 {
		c.Environment.Ahead(ctx, due[1], c.Plan.Assign(seed, due[1], 0))
	}
	invalid, place := "", 0
	for out, err := range c.Environment.Run(ctx, turns) {
		t := turns[place]
		if err == nil {
			err = c.Ledger.add(Line{Run: &Run{s, try, t.Place, t.Side, out}})
		}
		if err != nil {
			return fmt.Errorf("run %d (%s): %w", t.Place, t.Side, err)
		}
		switch out.Status {
		case Failed:
			return nil // checkViolations reports the failure
		case Invalid: // finish the block, so that machine disturbance is measured over all four runs
			invalid = fmt.Sprintf("run %d (%s) is invalid: %s", t.Place, t.Side, out.Problem)
		}
		place++
	}
	closed := &Closed{Slot: s, Try: try, Order: assigned.Order, Signals: Between(before, c.Environment.Look()),
		At: time.Now()}
	if closed.Redo = c.Limits.exceeded(closed.Signals); len(closed.Redo) == 0 {
		closed.Discarded = invalid
	}
	return c.Ledger.add(Line{Closed: closed})
}
