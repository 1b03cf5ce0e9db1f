// Package experiments has the questions that dyno experiment answers, one file each, and the
// list of them. An experiment is what it asks and expects, and a function that builds its cells
// and what is promised of them; kafka.go is a short one.
package experiments

import (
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

// known is an experiment that can be asked for.
type known struct {
	purpose     string // one line, for people
	question    string
	expectation string // before it ran
	build       func(lab.ExperimentConfig) lab.Experiment
}

// experiments by name.
var experiments = map[string]known{
	"acks": acks, "batching": batching, "fsync": fsync, "groups": groups, "growth": growth, "idle": idle, "kafka": kafka, "latency-throughput": latencyThroughput,
	"partitions": partitions, "raft-version": raftVersion, "recovery": recovery, "replication": replication, "rwlock": rwlock,
	"sustained": sustained, "transport": transport,
}

// plan builds an experiment, with what all of them say of themselves.
func plan(name string, cfg lab.ExperimentConfig) lab.Experiment {
	k := experiments[name]
	e := k.build(cfg)
	e.Name, e.Question, e.Expectation = name, k.question, k.expectation
	e.Config["quick"], e.Config["seed"] = cfg.Quick, cfg.Seed
	for _, c := range e.Cells {
		c.Params[conclusion.ParamBlock] = c.Block
	}
	return e
}

// Experiments lists the names that Run knows, sorted.
func Experiments() []string {
	return slices.Sorted(maps.Keys(experiments))
}

// Purpose says in one line what an experiment that Experiments lists is for.
func Purpose(name string) string { return experiments[name].purpose }

// Run runs every cell of the named experiment, all configurations interleaved,
// and writes a result. It goes on where an interrupted run of the same
// configuration stopped. It blocks until everything it started has ended. A
// missed target is an answer, not an error. Errors: ErrUsage, ErrBusy,
// ErrNoSpace, ErrStart, ErrViolation.
func Run(ctx context.Context, name string, opt lab.Options, cfg lab.ExperimentConfig) (_ *record.Run, err error) {
	if _, ok := experiments[name]; !ok {
		return nil, fmt.Errorf("%w: no experiment %q; there are %s", process.ErrUsage, name, strings.Join(Experiments(), ", "))
	}
	if cfg.Repetitions < 0 || cfg.Repetitions > lab.RepetitionsMax {
		return nil, fmt.Errorf("%w: %d repetitions: want 1 to %d", process.ErrUsage, cfg.Repetitions, lab.RepetitionsMax)
	}
	if cfg.Seed == 0 {
		cfg.Seed = 1
	}
	e := plan(name, cfg)
	if err := e.Select(cfg); err != nil {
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
		opt.Source = record.SourceOf(cfg.Dyno[0]) // the brokers are measured, not this program
	}
	if source, ok := e.ReusedSource(); ok {
		opt.Source = source
	}
	if cfg.Quick { // nothing is concluded from it, so it needs no quiet machine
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
	if err := x.All(ctx, slices.Values(order)); err != nil {
		return nil, err
	}
	return x.Publish(cfg)
}
