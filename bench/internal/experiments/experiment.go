// Package experiments defines the experiments that `dyno experiment` runs, one per file. An experiment consists of a
// question, an expectation, and a function that builds its targets and its cells, which are the configurations to
// measure. See versus_kafka.go for a short example.
package experiments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// definition describes an experiment that users can run by name.
type definition struct {
	purpose     string // one line for the list of experiments
	question    string
	expectation string // the prediction, written before the experiment first ran
	build       func(lab.ExperimentConfig) lab.Experiment
	// prepare, if set, adapts the experiment and the options to each other and to this machine.
	prepare func(*lab.Experiment, *lab.Options, lab.ExperimentConfig) error
}

// experiments contains all experiments by name.
var experiments = map[string]definition{
	"acks": acks, "age": age, "batching": batching, "compaction": compaction, "disk": disk, "faults": faults,
	"floor": againstFloor, "fsync": fsync,
	"groups": groups, "growth": growth, "idle": idle, "kafka": kafka, "latency-throughput": latencyThroughput,
	"partitions": partitions, "raft-version": raftVersion, "recovery": recovery, "replication": replication,
	"rwlock": rwlock, "security": security,
	"sustained": sustained, "transactions": transactions, "transport": transport,
}

// Plan builds the named experiment and fills in the fields that all experiments share.
func Plan(name string, cfg lab.ExperimentConfig) lab.Experiment {
	k := experiments[name]
	e := k.build(cfg)
	e.Name = name
	e.Question = k.question
	e.Expectation = k.expectation
	e.Config["quick"], e.Config["seed"] = cfg.Quick, cfg.Seed
	for _, c := range e.Cells {
		c.Params[conclusion.ParamBlock] = c.Block
	}
	return e
}

// Experiments returns the sorted names of all experiments.
func Experiments() []string {
	return slices.Sorted(maps.Keys(experiments))
}

// Purpose returns the one-line description of the named experiment.
func Purpose(name string) string { return experiments[name].purpose }

// checkName returns ErrUsage unless an experiment has the name.
func checkName(name string) error {
	if _, ok := experiments[name]; !ok {
		return fmt.Errorf("%w: unknown experiment %q; choose one of %s", process.ErrUsage, name,
			strings.Join(Experiments(), ", "))
	}
	return nil
}

// Run runs all configurations of the named experiment in interleaved order, and writes a result. It resumes an
// interrupted run that had the same options. It blocks until all processes that it started have exited. A missed
// performance target is not an error. Errors: ErrUsage, ErrBusy, ErrNoSpace, ErrStart, ErrViolation.
func Run(ctx context.Context, name string, opt lab.Options, cfg lab.ExperimentConfig) (_ *record.Run, err error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	if cfg.Repetitions < 0 || cfg.Repetitions > lab.RepetitionsMax {
		return nil, fmt.Errorf("%w: cannot run %d repetitions: want 1 to %d", process.ErrUsage, cfg.Repetitions,
			lab.RepetitionsMax)
	}
	cfg.Seed = cmp.Or(cfg.Seed, 1)
	e := Plan(name, cfg)
	if prepare := experiments[name].prepare; prepare != nil {
		if err := prepare(&e, &opt, cfg); err != nil {
			return nil, err
		}
	}
	if err := cmp.Or(checkBase(&e, cfg), e.Select(cfg)); err != nil {
		return nil, err
	}
	if cfg.Repetitions > 0 {
		e.Config[conclusion.ConfigAsked] = cfg.Repetitions
	}
	if err := e.FindPeers(ctx, cfg.Peers); err != nil {
		return nil, err
	}
	mixed, err := e.Mixed(cfg.Dyno, opt.Child)
	if err != nil {
		return nil, err
	}
	if e.NeedsDyno() {
		if err := process.CheckDyno(cfg.Dyno); err != nil {
			return nil, err
		}
		opt.Source = record.SourceOf(cfg.Dyno[0]) // Record the commit of the brokers, not of this program.
	}
	if source, ok := e.ReusedSource(); ok {
		opt.Source = source
	}
	if cfg.Quick { // A quick run is only a smoke test, so it does not need an idle machine.
		opt.Record, opt.Quiet = false, machine.AnyLoad
	}
	order := e.Order(cfg.Seed)
	x, err := lab.OpenExecution(ctx, &opt, &e, cfg, len(order))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, x.Close()) }()
	if mixed != "" {
		x.Lab.Caution(mixed)
	}
	for _, text := range e.LeftOut {
		x.Lab.CautionLast(text)
		fmt.Fprintln(opt.Err, "caution:", text)
	}
	if err := x.All(ctx, slices.Values(order)); err != nil {
		return nil, err
	}
	return x.Publish(cfg)
}
