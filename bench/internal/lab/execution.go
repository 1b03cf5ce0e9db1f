package lab

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/process"
	"dyno/bench/internal/report"
	"dyno/bench/record"
)

// Execution holds the state of a running experiment. It is not safe for concurrent use.
type Execution struct {
	*Experiment
	Lab           *Lab
	Ledger        *Ledger
	Peers         string       // the dyno-peers executable
	Dyno          []string     // executable and leading arguments
	Http          *http.Client // client for the brokers' admin addresses
	cautionsSaved int          // number of warnings that are already saved to disk
}

// OpenExecution reserves the machine for an experiment. The argument turns is the experiment's total number of
// repetitions. If an interrupted run had the same configuration, OpenExecution loads that run's saved measurements. It
// returns the same errors as Open.
func OpenExecution(ctx context.Context, opt *Options, e *Experiment, cfg ExperimentConfig,
	turns int) (*Execution, error) {
	for i := range e.Cells {
		e.DiskNeed = max(e.DiskNeed, e.Cells[i].DiskNeed)
	}
	l, err := Open(ctx, opt, e.DiskNeed, turns)
	if err != nil {
		return nil, err
	}
	x := &Execution{Experiment: e, Lab: l, Ledger: &Ledger{}, Peers: cfg.Peers, Dyno: cfg.Dyno,
		Http: &http.Client{Transport: &http.Transport{}}}
	if opt.Source.Exact() && !e.Anew { // without an exact commit, the code may have changed since the last run
		if err := x.resume(turns); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	return x, nil
}

// resume opens the file of saved measurements (the ledger) and restores the warnings that are stored in it.
func (x *Execution) resume(turns int) (err error) {
	if x.Ledger, err = openLedger(x.Lab.Opt.Results, x.Experiment, &x.Lab.Env, x.Lab.Opt.Source, turns); err != nil {
		return err
	}
	var said []string
	for _, line := range x.Ledger.lines {
		said = append(said, line.Cautions...)
	}
	x.Lab.Cautions, x.cautionsSaved = append(said, x.Lab.Cautions...), len(said)
	return nil
}

// Close releases the machine. Any saved measurements are kept, so that the next invocation can resume.
func (x *Execution) Close() error {
	x.Http.CloseIdleConnections()
	return errors.Join(x.Ledger.close(), x.Lab.Close())
}

// All runs the given repetitions, skipping those that an interrupted run has already finished.
func (x *Execution) All(ctx context.Context, turns iter.Seq[Turn]) error {
	for t := range turns {
		if x.Ledger.Line(x.Cells[t.Cell].Arm, t.Number) != nil {
			x.Lab.Progress.Skip()
			continue
		}
		begun := time.Now()
		err := x.turn(ctx, t)
		if err != nil && !x.Anew {
			err = &Interrupted{Kept: x.Ledger.kept(), Of: x.Lab.Progress.Total, Err: err}
		}
		if err != nil {
			return err
		}
		x.Lab.Progress.Step(time.Since(begun))
	}
	return nil
}

// turn measures one configuration once, together with the configurations that share its fixture.
func (x *Execution) turn(ctx context.Context, t Turn) error {
	if err := x.Lab.WaitQuiet(ctx, t.Name); err != nil {
		return err
	}
	if err := RequireFree(x.Lab.Work.Path, x.DiskNeed); err != nil {
		return err
	}
	if x.Cells[t.Cell].Fixture != nil {
		return x.measureTogether(ctx, t)
	}
	return x.measureAndSave(ctx, t, nil)
}

// measureAndSave measures one repetition and saves the result.
func (x *Execution) measureAndSave(ctx context.Context, t Turn, shared any) error {
	line, err := x.measure(ctx, t, shared)
	if err != nil {
		return fmt.Errorf("%s: %w", t.Name, err)
	}
	return x.save(line)
}

// save adds a repetition to the ledger, together with any warnings that are not yet saved.
func (x *Execution) save(line LedgerLine) error {
	line.Repetition.Order, line.Cautions = len(x.Ledger.lines)+1, x.Lab.Cautions[x.cautionsSaved:]
	x.cautionsSaved = len(x.Lab.Cautions)
	return x.Ledger.add(line)
}

// env returns the environment of a turn that keeps its data in dir.
func (x *Execution) env(t Turn, dir string, rep *record.Repetition) *CellEnv {
	return &CellEnv{Lab: x.Lab, Http: x.Http, Dyno: x.Dyno, Peers: x.Peers, Dir: dir, Seed: t.Seed, Rep: rep,
		Name: t.Name, Earlier: x.Ledger.median}
}

// measure runs one repetition of a configuration in a fresh directory.
func (x *Execution) measure(ctx context.Context, t Turn, shared any) (LedgerLine, error) {
	c := &x.Cells[t.Cell]
	line := LedgerLine{Arm: c.Arm, Repetition: record.Repetition{Number: t.Number, Seed: t.Seed, Status: record.OK,
		Values: map[string]float64{}}}
	rep := &line.Repetition
	dir, err := x.Lab.Work.Fresh()
	if err != nil {
		return line, err
	}
	b := x.env(t, dir, rep)
	b.Shared = shared
	measure := c.Measure
	if measure == nil {
		measure = c.work
	}
	begun := time.Now()
	x.Lab.Disks.takeUse() // The use by earlier repetitions does not count.
	err = measure(ctx, b)
	switch {
	case errors.Is(err, process.ErrViolation):
		rep.Status, rep.Problem = record.Failed, err.Error()
	case err != nil:
		return line, BlameDisk(dir, err)
	}
	if rep.Seconds == 0 {
		rep.Seconds = time.Since(begun).Seconds()
	}
	if rep.Status == record.OK {
		b.addDiskUse(c.Arm)
	}
	line.Phase, line.Observed = b.Phase, b.Observed
	return line, x.Lab.Work.Settle(dir)
}

// Result returns the measurements as a run without a verdict.
func (x *Execution) Result() *record.Run {
	run := &record.Run{Kind: record.KindExperiment, Question: x.Question, Expectation: x.Expectation, Config: x.Config,
		Units: x.Units}
	for _, c := range x.Cells {
		arm := x.Ledger.arm(c.Arm)
		arm.Params = c.Params
		run.Arms = append(run.Arms, arm)
		for _, rep := range arm.Repetitions {
			run.Seeds = append(run.Seeds, rep.Seed)
		}
	}
	slices.Sort(run.Seeds)
	run.Seeds = slices.Compact(run.Seeds)
	return run
}

// Seal writes a run and its verdict to a result directory with the given name and removes the file that was kept for
// resuming. The optional callback writes additional files. The returned text tells the user where the result is.
func (x *Execution) Seal(run *record.Run, name string, other func(*record.Dir) error) (where string, err error) {
	dir, page, err := x.Lab.Seal(run, name, other)
	if err != nil {
		return "", err
	}
	x.Lab.Progress.Clear()
	where = fmt.Sprintf("\nresult: %s\nreport: %s\n", dir.Path(), page)
	chart, err := report.WritePathChart(dir.Path(), run)
	if chart != "" {
		where += "chart:  " + chart + "\n"
	}
	return where, errors.Join(err, x.Ledger.done())
}

// Publish evaluates the experiment's performance targets, writes the result and prints it.
func (x *Execution) Publish(cfg ExperimentConfig) (*record.Run, error) {
	run := x.Result()
	if x.Derive != nil {
		x.Derive(run)
	}
	if x.Long {
		run.Verdict = x.concludeLong(run, cfg.Quick)
	} else {
		run.Verdict = conclusion.Conclude(run, x.Targets)
	}
	tally, answer := run.Verdict.Text, ""
	if x.Answer != nil {
		answer, run.Verdict.Factors = x.Answer(run)
		run.Verdict.Text = conclusion.Join(answer, tally)
	}
	run.Verdict.Fits = conclusion.Fits(run)
	if x.Ledger.Resumed > 0 {
		x.Lab.CautionLast(fmt.Sprintf(
			"%d repetitions come from an interrupted invocation on the same machine and commit", x.Ledger.Resumed))
	}
	x.Lab.Finish(run)
	name := x.Name
	if _, part := x.Config["only"]; part {
		name += "-part"
	}
	if cfg.Quick {
		name += "-quick"
		run.Notes = append(run.Notes, "a quick run: sizes and repetitions are too few to conclude anything")
	}
	where, err := x.Seal(run, name, nil)
	if err != nil {
		return nil, err
	}
	shown := *run
	shown.Verdict.Text = tally // The answer is too long for the verdict's line, and follows as a list.
	if err := conclusion.WriteExperiment(x.Lab.Opt.Out, &shown, x.Columns); err != nil {
		return run, err
	}
	if answer != "" {
		fmt.Fprintf(x.Lab.Opt.Out, "\nanswer of %s:\n  %s\n", x.Name, strings.ReplaceAll(answer, "; ", "\n  "))
	}
	fmt.Fprint(x.Lab.Opt.Out, where)
	for _, arm := range run.Arms { // a missed performance target is not an error, but a correctness violation is
		for _, rep := range arm.Repetitions {
			if rep.Status == record.Failed {
				return run, fmt.Errorf("%w: %s, repetition %d: %s", process.ErrViolation, arm.Name, rep.Number,
					rep.Problem)
			}
		}
	}
	return run, nil
}

// VerdictError returns the error that determines the exit code of a failed or invalid run, or nil for any other run.
func VerdictError(run *record.Run) error {
	switch run.Verdict.Result {
	case record.Failed:
		return fmt.Errorf("%w: %s", process.ErrViolation, run.Verdict.Text)
	case record.Invalid:
		return fmt.Errorf("%w: %s", process.ErrInvalid, run.Verdict.Text)
	}
	return nil
}
