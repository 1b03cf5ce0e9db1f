package benchmark

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/bench/record"
)

const (
	// ScenarioBlocks is the lowest number of blocks with which a rule of two analyses can reach every verdict on one
	// metric. The second analysis follows after as many blocks again.
	ScenarioBlocks = 9
	// ScenarioConfirm blocks can confirm a regression even if the smallest difference has the wrong sign.
	ScenarioConfirm = 6
)

// Scenario benchmarks two commits with one configuration of an experiment. The running program supplies the load and
// the measurements, and the commits supply only the brokers. A measurement needs fresh brokers and takes up to
// minutes, so each commit is measured once in a block, and both of its runs share that measurement.
type Scenario struct {
	Lab        *lab.Lab
	Experiment *lab.Experiment // has exactly one configuration
	Figure     record.Unit     // the value that decides the verdict; see FigureOf

	measured map[paired.Side]paired.Outcome // the latest measurement of each side
	offered  float64                        // the rate of the first valid run, or 0 for a load at full speed
}

// FigureOf returns the named value of an experiment, which must be better if it is lower or if it is higher. Error:
// ErrUsage.
func FigureOf(e *lab.Experiment, name string) (record.Unit, error) {
	figures := figuresOf(e)
	if at := slices.IndexFunc(figures, func(u record.Unit) bool { return u.Name == name }); at >= 0 {
		return figures[at], nil
	}
	problem := "unknown metric " + name
	if name == "" {
		problem = "--experiment needs --metric"
	}
	return record.Unit{}, fmt.Errorf("%w: %s: choose from the figures of experiment %s: %s", process.ErrUsage, problem,
		e.Name, unitNames(figures))
}

// figuresOf returns the values that have a better direction. It omits the exact counts, which are usually 0.
func figuresOf(e *lab.Experiment) []record.Unit {
	return slices.DeleteFunc(slices.Clone(e.Units), func(u record.Unit) bool { return u.Better == "" || u.Exact })
}

func unitNames(units []record.Unit) string {
	var names []string
	for _, u := range units {
		names = append(names, u.Name)
	}
	return strings.Join(names, ", ")
}

func (s *Scenario) Name() string         { return "scenario" }
func (s *Scenario) Concurrent() int      { return 1 }
func (s *Scenario) Phase(string) string  { return s.Experiment.Cells[0].Arm }
func (s *Scenario) Units() []record.Unit { return s.Experiment.Units }

func (s *Scenario) Described() map[string]any {
	cell := &s.Experiment.Cells[0]
	d := map[string]any{"experiment": s.Experiment.Name, "only": cell.Arm, "scenario": cell.Params}
	if seconds, ok := s.Experiment.Config["duration_s"]; ok {
		d["duration_s"] = seconds
	}
	return d
}

// Metrics has the thresholds of the default comparison, because a block has only one measurement of each commit.
func (s *Scenario) Metrics() []gate.Metric {
	kind := anybroker.Cost
	if s.Figure.Better == "higher" {
		kind = anybroker.Throughput
	} else if strings.Contains(s.Figure.Name, "p99") {
		kind = anybroker.Tail
	}
	return []gate.Metric{anybroker.Short.Metric(s.Figure.Name, kind)}
}

// Columns returns the deciding figure, and then the other columns of the experiment's table.
func (s *Scenario) Columns() []conclusion.Column {
	deciding := conclusion.Column{Name: s.Figure.Name, Label: conclusion.TitleOf(s.Figure),
		Scale: conclusion.ScaleOf(s.Figure), Form: "%.2f"}
	others := slices.DeleteFunc(slices.Clone(s.Experiment.Columns),
		func(c conclusion.Column) bool { return c.Name == deciding.Name })
	return append([]conclusion.Column{deciding}, others...)
}

// Check accepts every program. Each scenario needs other settings and features, and its first run reports their lack.
func (s *Scenario) Check(context.Context, *Program, string) error { return nil }

// Probe measures nothing, because the experiment defines the load.
func (s *Scenario) Probe(context.Context, *Program, string, uint64) (map[string]float64, error) {
	return nil, nil
}

// Run performs one run. Only the first half of a block is measured, which has one run of each side. If the scenario
// cannot run on the head commit, the error is a *BadHead.
func (s *Scenario) Run(ctx context.Context, runs []Run, programOf func(int) (string, error)) ([]paired.Outcome, error) {
	r := runs[0]
	if r.Turn.Place > RunsPerBlock/2 {
		return []paired.Outcome{s.repeat(s.measured[r.Turn.Side])}, nil
	}
	out, err := s.measure(ctx, r, programOf)
	if err != nil {
		return nil, blameCommit(ctx, r, err)
	}
	if s.measured == nil {
		s.measured = map[paired.Side]paired.Outcome{}
	}
	s.measured[r.Turn.Side] = out
	return []paired.Outcome{out}, nil
}

// repeat returns the outcome of a run that shares an earlier measurement. It has only the deciding figure, so that the
// result counts no other value twice.
func (s *Scenario) repeat(first paired.Outcome) paired.Outcome {
	out := paired.Outcome{Program: first.Program, Began: time.Now(), Status: first.Status, Problem: first.Problem,
		Lagged: first.Lagged, Values: map[string]float64{}}
	if value, ok := first.Values[s.Figure.Name]; ok {
		out.Values[s.Figure.Name] = value
	}
	return out
}

// blameCommit marks the error of a run of the head commit as a BadHead, unless the user or the machine has caused it.
// A bisection then skips a commit that lacks a setting or a feature that the scenario needs.
func blameCommit(ctx context.Context, r Run, err error) error {
	if commitOf(r) == paired.Base || ctx.Err() != nil || errors.Is(err, process.ErrNoSpace) {
		return err
	}
	if errors.Is(err, process.ErrUsage) && !errors.Is(err, errNoFigure) {
		return err
	}
	return &BadHead{Err: err}
}

// errNoFigure means that a valid run has not measured the deciding figure.
var errNoFigure = errors.New("is missing or 0")

// measure performs one run on fresh brokers.
func (s *Scenario) measure(ctx context.Context, r Run, programOf func(int) (string, error)) (paired.Outcome, error) {
	// A scenario that starts its nodes without `dyno up` reports no cluster, and is trusted to run the given binary.
	out := paired.Outcome{Program: r.Program.Hash, Began: time.Now()}
	s.Lab.Started = func(c *process.Cluster) error {
		running, err := oneProgram(c, programOf)
		if running != r.Program.Hash {
			out.Program = running
		}
		return err
	}
	defer func() { s.Lab.Started = nil }()
	line, err := s.Lab.MeasureAlone(ctx, *s.Experiment, r.Program.Path, RunName(r.Turn), uint64(r.Turn.Number)+1)
	if err != nil {
		return out, err
	}
	out.Seconds = time.Since(out.Began).Seconds()
	out.Status = line.Repetition.Status
	out.Problem = line.Repetition.Problem
	out.Values = line.Repetition.Values
	_, out.Lagged = line.Observed[lab.ObservedLag]
	if failed := line.Observed[lab.ObservedErrors]; failed != "" && out.Status == record.OK {
		out.Status, out.Problem = record.Invalid, failed
	}
	if out.Status != record.OK {
		return out, nil
	}
	if !(out.Values[s.Figure.Name] > 0) {
		return out, s.missingFigure(r, out.Values)
	}
	return out, s.requireOneRate(out.Values["offered"])
}

// requireOneRate refuses a scenario that derives its rate from the brokers' throughput. A slower commit would get less
// load, which hides its regression. Error: ErrUsage.
func (s *Scenario) requireOneRate(offered float64) error {
	if s.offered = cmp.Or(s.offered, offered); offered == s.offered {
		return nil
	}
	return fmt.Errorf("%w: %s sets a different rate in each run (%.0f, and then %.0f records/s), so the "+
		"commits would get different loads: choose another --only", process.ErrUsage, s.Experiment.Cells[0].Arm,
		s.offered, offered)
}

// missingFigure returns the error for a run that lacks the deciding figure. It lists the figures that the run has.
func (s *Scenario) missingFigure(r Run, values map[string]float64) error {
	measured := slices.DeleteFunc(figuresOf(s.Experiment), func(u record.Unit) bool { return !(values[u.Name] > 0) })
	return fmt.Errorf("%w: the figure %s of %s %w on the %s commit: choose --metric from %s", process.ErrUsage,
		s.Figure.Name, s.Experiment.Cells[0].Arm, errNoFigure, commitOf(r), unitNames(measured))
}
