// Package compare compares two commits: it builds them, has their runs made in the order that
// package gate gives, and writes the verdict.
package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dyno/bench/build"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/bench/record"
	"dyno/bench/stats"
	"dyno/internal/textfile"
)

// Request is one comparison of two commits, as people ask for it. The zero value of a field
// is its default.
type Request struct {
	Repo   string        // a directory of the checkout: "."
	Base   string        // revision; required
	Head   string        // revision; the commit that is checked out, of a tree without changes
	Micro  bool          // the work of one process instead of three brokers under load
	Looks  []int         // numbers of blocks after which it is judged, ascending: by the noise of the first ones
	Nulls  int           // blocks of base against base, mixed in, which show what the machine does: none
	Warmup time.Duration // of a run with brokers: 3 s
	Window time.Duration // timed, at the fixed rate: 4 s
	Config string        // a file with settings of all brokers, as `dyno up --config` takes it; not with Micro
	Seed   uint64        // of the randomised order: drawn
	Limits paired.Limits // of what the machine may do to a block
	Force  bool          // go on with a ledger of another machine
	Anyway bool          // run also where both commits make the same program
	Metric string        // decides alone; all of the benchmark
	Mutant string        // "name:size", built into head: proves that it is found, see Mutants
	// Attribute says when further blocks are run with CPU profiles, to name the
	// functions that got slower: AttributeFail is the default.
	Attribute string
	// Counters, where set, is a written verdict on exact counters (gate.Report), kept in
	// the result and shown in its report.
	Counters []byte
}

// Comparison is a Request, and what only this program sets beside it.
type Comparison struct {
	Request

	Begun func(*conclusion.Verdict) error // of a trial: told before the first block, and again when it goes on

	// What tests replace: the package that is built, what a run does, who decides.
	Package   string
	Benchmark func(*lab.Lab) benchmark.Benchmark
	Judge     paired.Judge

	settings    string  // what the file Config holds
	planted     *Mutant // in head; nil: none
	plan        paired.Plan
	belowBudget bool // base cannot be measured past its WAL budget
}

// Fault ends a comparison by a fault of what was compared or of how: paired.ErrViolation,
// paired.ErrHarness, gate.ErrEvidence. What was measured stays in the ledger.
type Fault struct {
	Verdict *conclusion.Verdict // without one: which comparison it was, and how far it came
	Err     error
}

func (e *Fault) Error() string { return e.Err.Error() }
func (e *Fault) Unwrap() error { return e.Err }

// prepare fills in defaults and makes the rule. It refuses, before anything is built, what
// cannot be compared. Error: ErrUsage.
func (c *Comparison) prepare() (err error) {
	c.Repo, c.Package = cmp.Or(c.Repo, "."), cmp.Or(c.Package, "./cmd/dyno")
	c.Warmup = cmp.Or(c.Warmup, 3*time.Second) // the brokers' CPU is level from then on
	c.Window = cmp.Or(c.Window, 4*time.Second)
	c.Attribute = cmp.Or(c.Attribute, AttributeFail)
	c.Limits.SetDefaults()
	if c.Benchmark == nil {
		c.Benchmark = c.chosen
	}
	if c.Judge == nil {
		c.Judge = gate.Judge
	}
	switch {
	case c.Base == "":
		return fmt.Errorf("%w: name the commit to compare with: --base REV", process.ErrUsage)
	case len(c.Looks) > 0 && slices.Max(c.Looks) > stats.FlipsMax || c.Nulls > paired.BlocksMax-stats.FlipsMax:
		return fmt.Errorf("%w: %v blocks: want at most %d", process.ErrUsage, c.Looks, stats.FlipsMax)
	case c.Attribute != AttributeFail && c.Attribute != AttributeAlways && c.Attribute != AttributeNever:
		return fmt.Errorf("%w: --attribute %s: want %s, %s or %s", process.ErrUsage, c.Attribute, AttributeFail, AttributeAlways, AttributeNever)
	case c.Window < lab.WindowMin:
		return fmt.Errorf("%w: a window of %v: want at least %v", process.ErrUsage, c.Window, lab.WindowMin)
	case c.Config != "" && c.Micro:
		return fmt.Errorf("%w: --config sets up brokers, and --micro starts none: leave out --micro", process.ErrUsage)
	case c.Config != "":
		if c.settings, err = ReadSettings(c.Config); err != nil {
			return err
		}
	}
	if c.plan.Rule, err = c.rule(); err == nil {
		c.planted, err = c.mutant()
	}
	return err
}

// ReadSettings reads settings of brokers that are to be compared. It refuses, before half
// an hour of measuring, what is none, and what no result could state. Error: ErrUsage.
func ReadSettings(file string) (string, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return "", fmt.Errorf("%w: settings of the brokers: %w", process.ErrUsage, err)
	}
	if strings.TrimSpace(text) == "" {
		return "", fmt.Errorf("%w: settings of the brokers: %s is empty", process.ErrUsage, file)
	}
	if place := record.Place(text); place != "" {
		return "", fmt.Errorf("%w: settings of the brokers: %s holds the absolute path %s: results are public and state the settings", process.ErrUsage, file, place)
	}
	return text, nil
}

// rule is the benchmark's, of all its metrics or of the one that was asked for, with the
// blocks that were asked for. One that could not decide is refused by the judge before
// anything runs. Error: ErrUsage.
func (c *Comparison) rule() (gate.Rule, error) {
	r := gate.Default()
	if !c.Micro {
		r.Looks, r.Confirm = []int{benchmark.MacroBlocks, benchmark.MacroBlocksMost}, benchmark.MacroConfirm
	}
	r.Metrics, r.Nulls = c.Benchmark(nil).Metrics(), c.Nulls
	if c.Metric != "" {
		var names []string
		for _, m := range r.Metrics {
			names = append(names, m.Name)
		}
		at := slices.Index(names, c.Metric)
		if at < 0 {
			return r, fmt.Errorf("%w: no metric %s: there are %s", process.ErrUsage, c.Metric, strings.Join(names, ", "))
		}
		r.Metrics = r.Metrics[at : at+1]
	}
	if len(c.Looks) > 0 {
		r.Looks, r.ByNoise = c.Looks, false
	}
	if _, err := c.Judge(r, &gate.Evidence{Base: c.Base, Head: cmp.Or(c.Head, "HEAD")}); err != nil {
		return r, fmt.Errorf("%w: %w: choose more --blocks", process.ErrUsage, err)
	}
	return r, nil
}

// Rule is what a comparison is judged by, and the name of its benchmark. Error: ErrUsage.
func (c Comparison) Rule() (gate.Rule, string, error) {
	if err := c.prepare(); err != nil {
		return gate.Rule{}, "", err
	}
	return c.plan.Rule, c.Benchmark(nil).Name(), nil
}

// Run builds two commits and runs their programs against each other in paired
// blocks until the rule decides, writes a result and prints it. This program is the
// measuring side for both; only what is measured comes from the two builds. It
// blocks for minutes, until everything it started has ended and everything it built
// is gone, also when ctx is cancelled: the blocks that were measured stay in a
// ledger, and the same call goes on from there. Errors: ErrUsage, ErrBusy,
// ErrNoSpace, ErrStart, *benchmark.BadHead, a *Fault, an *Interrupted, those of
// bench/build and bench/paired.
func Run(ctx context.Context, opt lab.Options, cfg Comparison) (_ *conclusion.Verdict, err error) {
	if err := ForgetVerdict(opt); err != nil {
		return nil, err
	}
	if err := cfg.prepare(); err != nil {
		return nil, err
	}
	repo, base, head, err := build.Find(ctx, cfg.Repo, cfg.Base, cmp.Or(cfg.Head, "HEAD"))
	if err == nil && cfg.Head == "" {
		err = repo.RequireClean(ctx)
	}
	if err != nil {
		return nil, err
	}
	opt.SetDefaults()
	fmt.Fprintln(opt.Err, cfg.duration())
	opt.Source = record.Commit{Hash: head.Hash}
	c := &execution{cfg: &cfg, base: base, head: head, programs: map[paired.Side]*benchmark.Program{}, next: &linking{}}
	if c.lab, err = lab.Open(ctx, &opt, cfg.diskNeed(), 0); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.lab.Close()) }()
	c.benchmark = cfg.Benchmark(c.lab)
	same, err := c.build(ctx, repo)
	switch {
	case err != nil:
		return nil, err
	case same && cfg.Mutant != "":
		return nil, fmt.Errorf("%w: head does not know the mutant %s: choose a later commit", process.ErrUsage, cfg.Mutant)
	case same && !cfg.Anyway:
		return c.identical()
	}
	return c.measure(ctx)
}

// duration says beforehand how long a comparison takes on two cores.
func (c *Comparison) duration() string {
	rule := &c.plan.Rule
	least, most := c.minutes(rule.Slots(rule.Looks[0])), c.minutes(rule.Slots(rule.Looks[len(rule.Looks)-1]))
	span := fmt.Sprint(least)
	if most > least {
		span = fmt.Sprintf("%d to %d", least, most)
	}
	return fmt.Sprintf("once both commits are built, a verdict takes some %s min, and %d more where something looks slower and has to be confirmed", span, c.minutes(rule.Confirm))
}

// minutes is about how long so many blocks take, rounded up.
func (c *Comparison) minutes(blocks int) int {
	block := benchmark.MacroBlock
	if c.Micro {
		block = benchmark.MicroBlock
	} else if c.pastBudget() {
		block += benchmark.PastBudgetBlock
	}
	return int(math.Ceil((time.Duration(blocks) * block).Minutes()))
}

// chosen is the benchmark that was asked for.
func (c *Comparison) chosen(l *lab.Lab) benchmark.Benchmark {
	if c.Micro {
		return &benchmark.Micro{Lab: l}
	}
	m := benchmark.NewMacro(l, c.Warmup, c.Window, c.settings)
	m.PastBudget = c.pastBudget()
	return m
}

// pastBudget reports whether runs with brokers have the phase past the WAL budget. The phase is skipped if another
// metric decides alone.
func (c *Comparison) pastBudget() bool {
	decides := func(m gate.Metric) bool { return m.Name == c.Metric }
	return !c.belowBudget && !slices.ContainsFunc(gate.Default().Metrics, decides)
}

// diskNeed is the most that the runs of one moment and their programs may write.
func (c *Comparison) diskNeed() int64 {
	const programs, microRun = 512 << 20, 384 << 20
	if c.Micro {
		return programs + benchmark.RunsPerBlock*microRun
	}
	offered := time.Duration(benchmark.MacroLoad * float64(c.Warmup+c.Window)) // as long as base needs for it
	return programs + lab.DiskNeed(max(c.Warmup+benchmark.MacroProbe, 2*(offered+benchmark.MacroSaturated)))
}

// identical concludes without a run.
func (c *execution) identical() (*conclusion.Verdict, error) {
	v := c.verdict()
	v.Verdict, v.Identical = gate.Pass, true
	v.Text = "identical: nothing was run, both commits make the same instructions, data and symbols"
	c.lab.Progress.Clear()
	fmt.Fprintf(c.lab.Opt.Out, "\nbase %s\nhead %s\n%s: %s\n", c.base.Short(), c.head.Short(), v.Verdict, v.Text)
	return v, v.Write(filepath.Join(c.lab.Opt.Results, conclusion.VerdictFile))
}

// measure runs the blocks and publishes what they say.
func (c *execution) measure(ctx context.Context) (_ *conclusion.Verdict, err error) {
	for _, side := range sides {
		if err := c.check(ctx, side); err != nil {
			return nil, err
		}
	}
	if err := c.checkPastBudget(ctx); err != nil {
		return nil, err
	}
	led, err := c.openLedger(c.lab.Opt.Results, "", c.described(), c.cfg.Seed)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, led.Close()) }()
	if led.Resumed == 0 {
		for _, path := range paired.Elsewhere(c.lab.Opt.Results, led.Header) {
			c.lab.Caution(fmt.Sprintf("%s among the results holds blocks of this comparison, which another build of dyno measured: this one begins anew", filepath.Base(path)))
		}
	}
	if c.cfg.Begun != nil {
		v := c.verdict()
		v.Seed = led.Header.Seed
		if err = led.Announce(); err == nil {
			err = c.cfg.Begun(v)
		}
		if err != nil {
			return nil, err
		}
	}
	run := &paired.Comparison{Plan: c.cfg.plan, Limits: c.cfg.Limits, Ledger: led, Environment: c, Judge: c.cfg.Judge}
	end, err := run.Run(ctx)
	c.close() // before an attribution links at the same place
	v := c.verdict()
	v.Seed, v.Blocks, v.Redone = led.Header.Seed, led.Kept(), led.Redone()
	if errors.Is(err, paired.ErrViolation) || errors.Is(err, paired.ErrHarness) || errors.Is(err, gate.ErrEvidence) {
		v.Text = err.Error()
		return nil, &Fault{v, fmt.Errorf("%w (what was measured is in %s: the same command ends the same way until that file is removed)", err, led.Path())}
	}
	if err != nil {
		rule := &run.Plan.Rule
		return nil, &lab.Interrupted{What: "blocks", Kept: v.Blocks, Of: max(v.Blocks, rule.Slots(rule.Looks[0])), Err: err}
	}
	found, err := c.attribute(ctx, led, end)
	if err != nil {
		return nil, err
	}
	return c.publish(led, end, v, found)
}
