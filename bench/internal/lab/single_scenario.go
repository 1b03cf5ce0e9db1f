package lab

import (
	"context"
	"fmt"
	"net/http"

	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// Scenario selects one configuration of an experiment as the load of a comparison. The zero value selects none.
type Scenario struct {
	Experiment string // the name of the experiment
	Only       string // as in ExperimentConfig.Only; must select exactly one configuration of dyno
}

// IsZero reports whether s selects no scenario.
func (s Scenario) IsZero() bool { return s == Scenario{} }

// MeasureAlone measures the only configuration of an experiment once, on fresh brokers of the given dyno binary. The
// name is for the progress output. Error: ErrUsage, if the configuration needs the result of another configuration.
func (l *Lab) MeasureAlone(ctx context.Context, e Experiment, dyno, name string,
	seed uint64) (LedgerLine, error) {
	cell, needed := e.Cells[0], ""
	measure := cell.Measure
	cell.Measure = func(ctx context.Context, b *CellEnv) error {
		b.Name = name
		b.Earlier = func(configuration, _ string) (float64, bool) {
			needed = configuration
			return 0, false
		}
		return measure(ctx, b)
	}
	if shared := cell.Fixture; shared != nil {
		cell.Fixture = &Fixture{Name: shared.Name,
			With: func(ctx context.Context, b *CellEnv, measure func(context.Context, any) error) error {
				b.Name = name
				return shared.With(ctx, b, measure)
			}}
	}
	e.Cells = []Cell{cell}
	x := &Execution{Experiment: &e, Lab: l, Ledger: &Ledger{}, Dyno: []string{dyno},
		Http: &http.Client{Transport: &http.Transport{}}}
	defer x.Http.CloseIdleConnections()
	var line LedgerLine
	err := x.turn(ctx, Turn{Number: 1, Seed: seed, Name: name})
	if err == nil {
		line = *x.Ledger.Line(cell.Arm, 1)
	}
	if needed != "" && line.Repetition.Status != record.OK && ctx.Err() == nil {
		return line, fmt.Errorf("%w: %s cannot run alone, because it needs the result of %s: choose another --only",
			process.ErrUsage, cell.Arm, needed)
	}
	return line, err
}
