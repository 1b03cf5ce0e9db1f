package lab

import (
	"context"
	"errors"
	"fmt"

	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// Fixture is state that is too costly to prepare for each configuration, such as a cluster with warm JVMs. It is
// prepared once per repetition. Its configurations are then measured in the order of Experiment.Cells.
type Fixture struct {
	Name string // shown in progress output
	// With prepares the state in b.Dir, passes the state to the callback, and stops its processes. b.Rep is nil. If
	// With returns ErrInvalid, the configurations that were not measured get an invalid repetition.
	With func(ctx context.Context, b *CellEnv, measure func(ctx context.Context, shared any) error) error
}

// measureTogether measures the repetition first.Number of all configurations that share the fixture of the given turn.
// Execution.All skips their own turns, because it finds them in the ledger.
func (x *Execution) measureTogether(ctx context.Context, first Turn) error {
	fixture, n := x.Cells[first.Cell].Fixture, first.Number
	var pending []Turn
	for i, c := range x.Cells {
		if c.Fixture == fixture && n <= c.Repetitions && x.Ledger.Line(c.Arm, n) == nil {
			pending = append(pending, Turn{i, n, first.Seed, fmt.Sprintf("%s, repetition %d", c.Arm, n)})
		}
	}
	dir, err := x.Lab.Work.Fresh()
	if err != nil {
		return err
	}
	first.Name = fmt.Sprintf("%s, repetition %d", fixture.Name, n)
	err = fixture.With(ctx, x.env(first, dir, nil), func(ctx context.Context, shared any) error {
		for ; len(pending) > 0; pending = pending[1:] {
			if err := x.measureAndSave(ctx, pending[0], shared); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil && (ctx.Err() != nil || !errors.Is(err, process.ErrInvalid)) {
		return fmt.Errorf("%s: %w", fixture.Name, BlameDisk(dir, err))
	}
	for _, t := range pending {
		rep := record.Repetition{Number: n, Seed: t.Seed, Status: record.Invalid, Problem: fmt.Sprint(err),
			Values: map[string]float64{}}
		if err := x.save(LedgerLine{Arm: x.Cells[t.Cell].Arm, Repetition: rep}); err != nil {
			return err
		}
	}
	return x.Lab.Work.Settle(dir)
}
