package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/limiteddisk"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/internal/report"
	"dyno/bench/record"
	"dyno/loadgen"
)

// Options configures the directories and the output of a lab. A zero field selects the default.
type Options struct {
	Results  string    // parent of the result directories; default results/local, or results if Record
	Profiles string    // parent of the profiles; default profiles/local, or profiles if Record
	Data     string    // directory for temporary broker and log data; default Results
	Record   bool      // the result will be committed to git
	Child    []string  // command that starts a child process for measurements; required
	Out      io.Writer // receives the human-readable report; required
	Err      io.Writer // receives progress output; required
	Terminal bool      // whether the Err writer is a terminal
	// PlainProgress replaces the JSON lines of progress with a few lines of text. It has no effect on a terminal.
	PlainProgress bool
	// Disk, if set, gives each broker a disk of its own with these limits. Disk.Set reads the limits from a text such
	// as "125MB/s,3000iops,2ms". Such disks need root.
	Disk limiteddisk.Limits
	// Queue makes the lab wait while another lab measures on this machine, instead of returning ErrBusy.
	Queue bool
	// Agents, if its Count is set, sends the loads of a comparison of clusters or a search on a running cluster.
	Agents Agents
	// CheckOnly makes a comparison of clusters or a rate search return once it has validated the request. It then
	// contacts no cluster, writes no file and has no result.
	CheckOnly bool

	settings
}

// Agents is a fixed set of processes that share each load.
type Agents struct {
	Count int
	// Wait, if set, returns once all agents have joined. Run must wait itself if Wait has not been called.
	Wait func(context.Context) error
	// Run is like loadgen.Run. It returns loadgen.ErrAgent if an agent is missing, which ends the benchmark.
	Run func(context.Context, loadgen.Config) (*loadgen.Result, error)
}

// settings are options that the lab sets itself. Only tests override them.
type settings struct {
	Source record.Commit     // commit under test; default is the commit of this program
	Lock   string            // name of the machine-wide lock
	Quiet  machine.QuietRule // defines when the machine counts as idle

	Probe func(dir string) (machine.Probes, error) // measures the speed of the machine
}

func (o *Options) SetDefaults() {
	local := func(dir string) string {
		if o.Record {
			return dir
		}
		return dir + "/local"
	}
	o.Results = cmp.Or(o.Results, local("results"))
	o.Profiles = cmp.Or(o.Profiles, local("profiles"))
	o.Data = cmp.Or(o.Data, o.Results)
	o.Source = cmp.Or(o.Source, record.Source())
	o.Lock = cmp.Or(o.Lock, lockName)
	o.Quiet = cmp.Or(o.Quiet, machine.DefaultQuiet)
	if o.Probe == nil {
		o.Probe = machine.Probe
	}
}

// Lab is a reservation of the machine for one run. It holds the machine-wide lock, a work directory, the environment at
// the start of the run, and the warnings for the result. Close releases the machine.
type Lab struct {
	Opt         *Options
	lock        io.Closer
	Work        *workDir
	Disks       Disks
	Child       []string
	Progress    *progress
	Env         record.Environment
	Prioritized atomic.Bool // whether a load generator ran at raised priority
	started     time.Time

	// Started, if set, is called with each cluster that a Trial has started. An error stops that cluster.
	Started func(*process.Cluster) error

	cautionsMu sync.Mutex // guards Cautions, because loads may run concurrently
	Cautions   []string   // appended to by Caution and CautionOnce
	last       []string   // warnings that are listed last and do not count towards cautionsMax
}

// Open reserves the machine for a benchmark run. The argument need is the peak disk usage of one measurement, in bytes.
// Errors: ErrUsage, ErrBusy, ErrNoSpace.
func Open(ctx context.Context, opt *Options, need int64, steps int) (_ *Lab, err error) {
	opt.SetDefaults()
	if opt.Record && !opt.Source.Exact() {
		return nil, fmt.Errorf("%w: a recorded run needs a clean commit, but this executable was built "+
			"from %s: commit and run `make build` in a checkout of dyno, or omit --record",
			process.ErrUsage, describeSource(opt.Source))
	}
	if err := opt.CheckDisk(); err != nil {
		return nil, err
	}
	l := &Lab{Opt: opt, Child: opt.Child, started: time.Now(), Progress: NewProgress(opt, steps)}
	if l.lock, err = acquireInTurn(ctx, opt); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
		}
	}()
	if l.Work, err = NewWorkDir(opt.Data); err != nil {
		return nil, err
	}
	l.Disks.limits = opt.Disk
	l.Disks.keeper = opt.Child
	l.Work.disks = &l.Disks
	if err := record.Sweep(opt.Results); err != nil {
		return nil, err
	}
	if err := requireWritable(opt.Results); err != nil {
		return nil, err
	}
	if err := RequireFree(l.Work.Path, need); err != nil {
		return nil, err
	}
	caution, err := requireQuiet(ctx, opt.Quiet, opt.Record)
	if err != nil {
		return nil, err
	}
	if caution != "" {
		l.Caution(caution)
		fmt.Fprintln(opt.Err, "caution:", caution)
	}
	if l.Env, err = machine.Capture(l.Work.Path); err != nil {
		return nil, err
	}
	l.Env.Facts.Disk = opt.Disk.String()
	l.Env.Fingerprint = l.Env.Facts.Fingerprint()
	l.Env.Probes, err = opt.Probe(l.Work.Path)
	return l, err
}

func describeSource(c record.Commit) string {
	if c.Dirty {
		return fmt.Sprintf("commit %.10s with uncommitted changes", c.Hash)
	}
	return "an unknown commit"
}

// Close removes the work directory and releases the lock. It must be called only once.
func (l *Lab) Close() error {
	l.Progress.Clear()
	var err error
	if l.Work != nil {
		err = l.Work.Close()
	}
	return errors.Join(err, l.lock.Close())
}

// WaitQuiet waits for the machine to become idle before the named measurement starts, and adds a warning to the result
// if the machine stays busy.
func (l *Lab) WaitQuiet(ctx context.Context, name string) error {
	l.Progress.Say(name, "wait for quiet", "")
	share, err := machine.WaitQuiet(ctx, l.Opt.Quiet.Between())
	if err != nil {
		return err
	}
	if share > l.Opt.Quiet.Share {
		// Package conclusion parses this text, and recorded results contain it, so the wording must not change.
		l.Caution(fmt.Sprintf("other work used %.0f %% of the CPU before %s", 100*share, name))
	}
	return nil
}

// cautionsMax limits the number of warnings in a result, not counting those added by CautionLast.
const cautionsMax = 20

// Caution adds a warning for readers of the result. Each measurement should add only a few warnings.
func (l *Lab) Caution(text string) {
	l.cautionsMu.Lock()
	defer l.cautionsMu.Unlock()
	l.Cautions = append(l.Cautions, text)
}

// CautionLast adds a warning that applies to the whole run. The warning is listed last and is never dropped.
func (l *Lab) CautionLast(text string) { l.last = append(l.last, text) }

func (l *Lab) CautionOnce(text string) {
	l.cautionsMu.Lock()
	defer l.cautionsMu.Unlock()
	if !slices.Contains(l.Cautions, text) {
		l.Cautions = append(l.Cautions, text)
	}
}

// Finish fills in the fields that are common to all kinds of run.
func (l *Lab) Finish(run *record.Run) {
	l.Env.After = machine.ReadPressures()
	run.Environment = l.Env
	if n := l.Opt.Agents.Count; n > 0 {
		run.Config["agents"] = n
	}
	if l.Prioritized.Load() {
		run.Config["generator_nice"] = process.PriorityNice
	}
	if !l.Opt.Disk.IsZero() {
		run.Config[conclusion.ConfigDisk] = l.Opt.Disk.String()
		conclusion.DeclareDiskUnits(run)
	}
	run.Started = l.started.UTC().Truncate(time.Second)
	run.Seconds = time.Since(l.started).Seconds()
	run.Commit = l.Opt.Source
	if steal := l.Env.StealShare(); steal > stealMax {
		l.CautionLast(fmt.Sprintf("the hypervisor stole %.1f %% of the CPU time", 100*steal))
	}
	run.Notes = append(run.Notes, l.Cautions[:min(len(l.Cautions), cautionsMax)]...)
	if more := len(l.Cautions) - cautionsMax; more > 0 {
		run.Notes = append(run.Notes, fmt.Sprintf("%d more cautions were omitted", more))
	}
	run.Notes = append(run.Notes, l.last...)
}

// Seal writes a run to a result directory with the given name. The optional callback writes additional files there.
// Seal then renders the report and, if Options.Record is set, rewrites the index of results. If the result cannot be
// written completely, its directory is removed.
func (l *Lab) Seal(run *record.Run, name string,
	other func(dir *record.Dir) error) (dir *record.Dir, page string, err error) {
	if dir, err = record.Create(l.Opt.Results, name, time.Now(), l.Opt.Profiles); err != nil {
		return nil, "", err
	}
	if other != nil {
		err = other(dir)
	}
	if err == nil {
		err = dir.Seal(run)
	}
	if err != nil {
		return nil, "", fmt.Errorf("write the result: %w", errors.Join(err, dir.Abandon()))
	}
	if page, err = report.Write(dir.Path()); err == nil && l.Opt.Record {
		err = record.WriteIndex(l.Opt.Results)
	}
	return dir, page, err
}

// stealMax is a share of CPU time. If the hypervisor steals more than this share, the result gets a warning. The
// regression gate uses the same threshold to retry a block of runs.
const stealMax = 0.01

// requireQuiet waits for the machine to become idle. If the machine stays busy, it returns ErrBusy if Options.Record is
// set, and a warning otherwise.
func requireQuiet(ctx context.Context, rule machine.QuietRule, record bool) (caution string, err error) {
	share, err := machine.WaitQuiet(ctx, rule)
	if err != nil || share <= rule.Share {
		return "", err
	}
	// Package conclusion parses this warning up to the word "before". Recorded results contain the same text, so the
	// wording up to that word must not change.
	text := fmt.Sprintf("other work uses %.0f %% of the CPU", 100*share)
	if record {
		return "", fmt.Errorf("%w: %s; a recorded run needs an idle machine. Stop that work, or run without --record",
			process.ErrBusy, text)
	}
	return text + " before the run: results will be worse than on an idle machine", nil
}

// Interrupted is the error of an experiment or comparison that ended early. Err is the cause.
type Interrupted struct {
	What     string // what the fields Kept and Of count; default "repetitions"
	Kept, Of int    // Kept steps are saved for resuming, out of a total given by Of
	Err      error
}

func (e *Interrupted) Error() string { return fmt.Sprintf("%v (%s)", e.Err, e.Left()) }
func (e *Interrupted) Unwrap() error { return e.Err }

// Left returns a clause for an error message that says how much of the work was saved for resuming.
func (e *Interrupted) Left() string {
	what := cmp.Or(e.What, "repetitions")
	if e.Kept == 0 {
		return fmt.Sprintf("none of %d %s is kept", e.Of, what)
	}
	return fmt.Sprintf("%d of %d %s are kept: rerun the same command to resume", e.Kept, e.Of, what)
}
