package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"dyno/bench/build"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/simtime"
	"dyno/bench/paired"
	"dyno/bench/record"
)

// LatencyDir is the directory below the results directory that holds the report of the last latency check.
const LatencyDir = "gate-latency"

// Latencies is the result of the latency check.
type Latencies struct {
	*gate.Report
	Committed time.Time // the timestamp of the head commit
}

// Purpose says who asks for a latency check. Waivers apply only in the gate.
type Purpose int

const (
	ForGate Purpose = iota
	ForBisection
	ForHistory
)

// RunLatency compares two commits in simulated time; see package simtime. It uses only the request's commits, its
// metric and its mutant. If the check has to be left out, the verdict is UNMEASURABLE, and its text says why. Errors:
// ErrUsage, *benchmark.BadHead, and the errors of bench/build.
func RunLatency(ctx context.Context, opt lab.Options, req Request, purpose Purpose) (_ *Latencies, err error) {
	c := &Comparison{Request: req}
	c.setOutputs(opt)
	if c.headMutant, err = c.mutant(); err != nil {
		return nil, err
	}
	if err := simtime.CheckMetric(c.Metric); err != nil {
		return nil, fmt.Errorf("%w: %w", process.ErrUsage, err)
	}
	repo, base, head, err := c.findCommits(ctx)
	if err != nil {
		return nil, err
	}
	opt.SetDefaults()
	work, err := os.MkdirTemp("", "dyno-simulated-") // the check takes no lock, so that two can run at once
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	builder, err := build.NewBuilder(ctx, repo, work, simtime.Package)
	if err != nil {
		return nil, err
	}
	fmt.Fprintln(opt.Err, "building both commits for the latency check; the first build on a machine takes minutes")
	check, err := c.buildCheck(ctx, builder, base, head)
	check.Progress, check.ForHistory = opt.Err, purpose == ForHistory
	if purpose != ForGate {
		check.Waivers = nil
	}
	var r *gate.Report
	if err == nil {
		r, err = check.Run(ctx)
	}
	if errors.Is(err, simtime.ErrLeftOut) {
		r = &gate.Report{Schema: gate.ReportSchema, Lane: simtime.Lane, Verdict: gate.Unmeasurable, Text: err.Error()}
	} else if err != nil {
		return nil, err
	}
	r.Base = gate.Side{Name: c.Base, Commit: base.Hash}
	r.Head = gate.Side{Name: cmp.Or(c.Head, "HEAD"), Commit: sourceOf(head).Hash, Dirty: head.Uncommitted()}
	return &Latencies{r, head.At}, nil
}

// unsupported matches the errors of a build whose commit lacks something that the probe needs, or whose runtime cannot
// be patched. Other errors, such as a full disk or a failed download, must not switch the check off.
var unsupported = regexp.MustCompile(`# (?:dyno/\S+/probe|runtime)\n(\S+\.go:\d.*)|` +
	`(.*(?:is not in std|no required module provides).*)`)

// leftOutIfUnsupported converts a build error of the base commit to ErrLeftOut with the first unsupported line, if any.
func leftOutIfUnsupported(err error) error {
	m := unsupported.FindStringSubmatch(err.Error())
	if m == nil {
		return err
	}
	return fmt.Errorf("%w: its workloads do not build with the base commit: %s", simtime.ErrLeftOut, m[1]+m[2])
}

// buildCheck builds the probes of both commits, and compares their sources. If this program's workloads need a name
// that the base lacks, both commits run the workloads of the base.
func (c *Comparison) buildCheck(ctx context.Context, b *build.Builder, base, head build.Commit) (simtime.Check, error) {
	check, err := c.buildCheckFrom(ctx, simtime.OwnSource, b, base, head)
	if !errors.Is(err, simtime.ErrLeftOut) {
		return check, err
	}
	tree, checkoutErr := b.Checkout(ctx, base)
	if checkoutErr != nil {
		return check, checkoutErr
	}
	source := simtime.SourceIn(tree)
	if source == nil {
		return check, err
	}
	older, olderErr := c.buildCheckFrom(ctx, source, b, base, head)
	if errors.Is(olderErr, build.ErrBuild) || errors.Is(olderErr, simtime.ErrLeftOut) {
		return check, err
	}
	older.Caveat = "both commits ran the workloads of base, because the newer workloads do not build with it"
	return older, olderErr
}

func (c *Comparison) buildCheckFrom(ctx context.Context, source simtime.Source, b *build.Builder,
	base, head build.Commit) (simtime.Check, error) {
	check := simtime.Check{Metric: c.Metric}
	old, err := c.buildProbe(ctx, source, b, base, paired.Base)
	if err != nil {
		return check, err
	}
	changed, err := c.buildProbe(ctx, old.Source, b, head, paired.Head)
	if err != nil {
		return check, err
	}
	check.Base, check.Head = old.Probe, changed.Probe
	check.HeadLine = changed.Line
	if check.Waivers, err = simtime.NewWaivers(old, changed); err != nil {
		return check, &benchmark.BadHead{Err: err}
	}
	if c.headMutant == nil { // a mutant changes no source
		check.Changes, err = simtime.FindChanges(ctx, old, changed)
	}
	return check, err
}

func (c *Comparison) buildProbe(ctx context.Context, source simtime.Source, b *build.Builder, commit build.Commit,
	side paired.Side) (*simtime.Built, error) {
	tree, err := b.Checkout(ctx, commit)
	if err != nil {
		return nil, err
	}
	probe, err := simtime.Build(ctx, source, tree, c.variant(side))
	switch {
	case !errors.Is(err, build.ErrBuild):
		return probe, err
	case side == paired.Head:
		return nil, &benchmark.BadHead{Err: err}
	}
	return nil, leftOutIfUnsupported(err)
}

// Write stores the report in LatencyDir.
func (l *Latencies) Write(opt lab.Options) error {
	opt.SetDefaults()
	dir := filepath.Join(opt.Results, LatencyDir)
	verdict, jsonErr := l.JSON()
	junit, junitErr := l.JUnit()
	if err := errors.Join(jsonErr, junitErr, os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	return errors.Join(record.WriteWhole(filepath.Join(dir, conclusion.VerdictFile), verdict),
		record.WriteWhole(filepath.Join(dir, conclusion.SummaryFile), l.Markdown()),
		record.WriteWhole(filepath.Join(dir, conclusion.JUnitFile), junit))
}

// ForgetLatencies removes the report of an earlier latency check.
func ForgetLatencies(opt lab.Options) error {
	opt.SetDefaults()
	opt.Results = filepath.Join(opt.Results, LatencyDir)
	return ForgetVerdict(opt)
}
