package lab

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// ObservedResult is a key of record.Arm.Observed. If a configuration's measurements were copied from an earlier result,
// the value names that result and its commit.
const ObservedResult = "measured-in"

// durationMin is the lowest allowed ExperimentConfig.Duration. Rates are sampled only once a second, so a shorter load
// would have too few samples.
const durationMin = 10 * time.Second

// Select keeps the configurations that cfg asks for. If cfg.With is empty, it keeps the configurations in cfg.Only, or
// all of them if cfg.Only is empty too. If cfg.With is set, the configurations in cfg.Only are measured, and all others
// are copied from the earlier results. If several results contain a configuration, the last result is used. Error:
// ErrUsage.
func (e *Experiment) Select(cfg ExperimentConfig) error {
	switch {
	case !e.Long && (cfg.Duration != 0 || len(cfg.With) > 0):
		return fmt.Errorf("%w: experiment %s takes neither --duration nor --with", process.ErrUsage, e.Name)
	case cfg.Duration != 0 && cfg.Duration < durationMin:
		return fmt.Errorf("%w: --duration %v: want at least %v", process.ErrUsage, cfg.Duration, durationMin)
	case len(cfg.With) == 0:
		return e.Restrict(cfg.Only)
	}
	var ids []string
	for _, dir := range cfg.With {
		run, err := record.Open(dir)
		if err == nil {
			err = e.reuse(run, cfg)
		}
		if err != nil {
			return fmt.Errorf("%w: --with %s: %w", process.ErrUsage, dir, err)
		}
		ids = append(ids, run.ID)
	}
	e.Config["with"] = strings.Join(ids, ",")
	keep, all := slices.Clone(cfg.Only), len(e.Cells)
	for _, c := range e.Cells {
		if c.reused {
			keep = append(keep, c.Arm)
		}
	}
	if len(keep) == 0 {
		return fmt.Errorf("%w: --with: the given results contain no configuration with valid measurements",
			process.ErrUsage)
	}
	err := e.Restrict(keep)
	if len(e.Cells) == all {
		delete(e.Config, "only") // The combined result covers all configurations.
	}
	return err
}

// reuse makes configurations copy their repetitions from an earlier run. It skips the configurations that are listed in
// cfg.Only, and those that the earlier run did not measure.
func (e *Experiment) reuse(run *record.Run, cfg ExperimentConfig) error {
	if _, name, _ := strings.Cut(run.ID, "-"); !strings.HasPrefix(name+"-", e.Name+"-") {
		return fmt.Errorf("%s is not a result of experiment %s", run.ID, e.Name)
	}
	if run.Config["quick"] != cfg.Quick {
		return fmt.Errorf("%s cannot be included: quick runs and full runs cannot be combined", run.ID)
	}
	valid := func(rep record.Repetition) bool { return rep.Status != record.Invalid }
	for i := range e.Cells {
		c := &e.Cells[i]
		arm := run.Arm(c.Arm)
		if c.named(cfg.Only) || arm == nil || !slices.ContainsFunc(arm.Repetitions, valid) {
			continue
		}
		if arm.Params[conclusion.ParamSystem] == "dyno" || e.reusedSource == (record.Commit{}) {
			e.reusedSource = run.Commit
		}
		// Copied configurations run first, so that a result from another machine is rejected before anything is
		// measured.
		*c = Cell{Arm: c.Arm, Block: c.Block, Params: arm.Params, Repetitions: len(arm.Repetitions), First: true,
			Measure: copyFrom(run, arm), reused: true}
	}
	for key, value := range run.Config {
		if strings.HasPrefix(key, conclusion.VersionOf) {
			e.Config[key] = value
		}
	}
	return nil
}

// copyFrom returns a Cell.Measure function that copies a repetition from an earlier run.
func copyFrom(run *record.Run, arm *record.Arm) func(context.Context, *CellEnv) error {
	return func(_ context.Context, b *CellEnv) error {
		then, now := &run.Environment, &b.Lab.Env
		if then.Facts.Disk != now.Facts.Disk {
			return fmt.Errorf("%w: --with: %s was measured with --disk %q, not %q", process.ErrUsage, run.ID,
				then.Facts.Disk, now.Facts.Disk)
		}
		if then.Fingerprint != now.Fingerprint {
			return fmt.Errorf("%w: --with: %s was measured on another machine or file system (fingerprint %s, want %s)",
				process.ErrUsage, run.ID, then.Fingerprint, now.Fingerprint)
		}
		if b.Lab.Opt.Record && !run.Commit.Exact() {
			return fmt.Errorf("%w: --with: cannot record %s: its binary was not built from a clean commit",
				process.ErrUsage, run.ID)
		}
		*b.Rep, b.Observed = arm.Repetitions[b.Rep.Number-1], maps.Clone(arm.Observed)
		for _, note := range run.Notes {
			if strings.HasPrefix(note, b.Name+":") {
				b.Lab.CautionOnce(note)
			}
		}
		if b.Observed[ObservedResult] == "" { // If the key is set, the earlier run had itself copied the data.
			b.Observe(ObservedResult, fmt.Sprintf("%s, of commit %.10s", run.ID, run.Commit.Hash))
		}
		return nil
	}
}

// ReusedSource returns the commit of the earlier results if this run copies all dyno measurements from them. The new
// result is then attributed to that commit.
func (e *Experiment) ReusedSource() (record.Commit, bool) {
	return e.reusedSource, e.reusedSource != (record.Commit{}) && !e.NeedsDyno()
}
