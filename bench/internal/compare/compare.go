// Package compare compares the performance of two commits or of two clusters. It runs both in the order that package
// gate prescribes, and writes the verdict. All kinds of comparison share session.go and write_result.go. They differ in
// their paired.Environment: dyno_commits.go for commits of dyno, other_broker_commits.go for commits of another broker,
// clusters.go for running clusters, and images.go for images on Kubernetes.
package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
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

// Request holds the user's options for a comparison of two commits. A zero field selects the default.
type Request struct {
	Repo   string        // any directory in the checkout; default "."
	Base   string        // revision; required
	Head   string        // revision; default HEAD, which requires a clean working tree unless WorkingTree is set
	Micro  bool          // run the single-process benchmark instead of three brokers
	Looks  []int         // ascending block counts at which to try for a verdict; default depends on noise
	Nulls  int           // extra blocks that compare the base commit with itself to measure noise
	Warmup time.Duration // warm-up of a run with brokers; default 3 s
	Window time.Duration // measurement window of the fixed-rate phase; default 4 s
	Config string        // settings file for `dyno up --config`; not allowed with Micro
	Seed   uint64        // seed of the run order; default random
	Limits paired.Limits // limits on interference from other work during a block of runs
	Force  bool          // resume an interrupted comparison even if it began on another machine
	Anyway bool          // run even if both commits build the same binary
	Metric string        // if set, only this metric decides the verdict; by default all metrics do
	Mutant string        // "name:size" of a deliberate regression to build into head; see Mutants
	// WorkingTree makes an empty Head stand for the working tree, including its uncommitted changes. It has no effect
	// if the result is to be recorded.
	WorkingTree bool
	// Attribute selects when additional runs are profiled to find the functions that got slower. The default is
	// AttributeFail.
	Attribute string
	// Counters, if set, is an encoded gate.Report on the deterministic cost counters. The report is stored in the
	// result and shown in the HTML page.
	Counters []byte
	// Caveat, if set, is appended to the text of the verdict. It says what another check of the gate has left open.
	Caveat string
	// Project, if set, is the path of a file that says how to build and start a broker other than dyno. Both commits
	// are measured as that file describes. Micro, Config, Mutant and AttributeAlways are then not allowed.
	Project string
	// Workload, if set, is the path of a workload file that replaces the load of the project or of dyno's benchmark.
	// The restrictions of Project apply.
	Workload string
	// Rate, if set, replaces the pace of the workload of a Project or a Workload. Examples are 10k, 5MB/s and 3x.
	Rate string
	// Clusters, if set, selects a comparison of clusters. Base, Head and Project must then be empty. In a long run,
	// Warmup defaults to 1 s and Window to 5 s. Even a cancelled comparison deletes its topics and writes the finished
	// runs as a result. If a cluster throttles the load or loses a broker, the verdict is UNMEASURABLE.
	Clusters *Clusters
	// Long selects long runs on fresh brokers, with narrower thresholds. Looks and Nulls imply it. By default, the
	// brokers keep running for many short runs, whose window is 500 ms, until the verdict is clear.
	Long bool
	// Scenario, if set, replaces the benchmark with one configuration of an experiment. Metric must then name a figure
	// of that experiment, and Window is its ExperimentConfig.Duration. No profiles are taken, and the other options
	// that describe a load are not allowed.
	Scenario lab.Scenario
}

// Comparison is a Request plus the options that are not exposed to users.
type Comparison struct {
	Request

	// Begun is a callback for tests of the regression gate itself. It is called before the first block of runs, and
	// again if the comparison resumes after an interruption.
	Begun func(*conclusion.Verdict) error

	// Effort doubles the least and the most measurements of the default comparison this many times.
	Effort int

	// FindScenario resolves Request.Scenario. It is experiments.FindScenario, whose tests depend on this package.
	FindScenario func(lab.Scenario, time.Duration, *lab.Options) (*lab.Experiment, error)

	// Tests set these fields to override the package to build, the benchmark and the decision rule.
	Package   string
	Benchmark func(*lab.Lab) benchmark.Benchmark
	Judge     paired.Judge

	settings    string  // contents of the Config file
	headMutant  *Mutant // deliberate regression built into the head commit, or nil
	plan        paired.Plan
	belowBudget bool     // the base commit does not support the phase that exceeds the WAL budget
	outputs     []string // directories that the lab writes to

	experiment *lab.Experiment // has only the configuration of Request.Scenario; nil without a scenario
}

// Fault reports that a comparison failed because of a bug in one of the commits or in the benchmark harness. It wraps
// paired.ErrViolation, paired.ErrHarness or gate.ErrEvidence. The finished runs stay saved on disk.
type Fault struct {
	Verdict *conclusion.Verdict // identifies the comparison and its progress, but has no outcome
	Err     error
}

func (e *Fault) Error() string { return e.Err.Error() }
func (e *Fault) Unwrap() error { return e.Err }

// prepare fills in the defaults and builds the decision rule. It rejects an invalid request before any commit is built.
// Error: ErrUsage.
func (c *Comparison) prepare() (err error) {
	c.Repo = cmp.Or(c.Repo, ".")
	shortest := lab.WindowMin
	c.Long = c.Long || c.Benchmark != nil
	if c.Sequential() {
		c.Warmup = cmp.Or(c.Warmup, time.Second)
		c.Window = cmp.Or(c.Window, benchmark.DefaultWindow)
		shortest = benchmark.DefaultWindow / 2
	}
	c.Warmup = cmp.Or(c.Warmup, 3*time.Second) // the brokers' CPU usage is stable after this time
	c.Window = cmp.Or(c.Window, 4*time.Second)
	c.Attribute = cmp.Or(c.Attribute, AttributeFail)
	if c.Benchmark == nil {
		c.Benchmark = c.defaultBenchmark
	}
	if err := c.prepareBlocks(); err != nil {
		return err
	}
	switch {
	case c.Attribute != AttributeFail && c.Attribute != AttributeAlways && c.Attribute != AttributeNever:
		return fmt.Errorf("%w: --attribute %s: want %s, %s or %s", process.ErrUsage, c.Attribute, AttributeFail,
			AttributeAlways, AttributeNever)
	case c.Window < shortest:
		return fmt.Errorf("%w: timed window %v is too short: want at least %v", process.ErrUsage, c.Window,
			shortest)
	case c.Config != "" && c.Micro:
		return fmt.Errorf("%w: --config configures brokers, but --micro starts none: omit --micro", process.ErrUsage)
	case c.Config != "":
		if c.settings, err = ReadSettings(c.Config); err != nil {
			return err
		}
	}
	if c.plan.Rule, err = c.rule(); err == nil {
		c.headMutant, err = c.mutant()
	}
	return err
}

// Sequential reports whether this is the default comparison, whose rule is sequential: the brokers keep running, and
// the comparison stops as soon as the verdict is clear.
func (c *Comparison) Sequential() bool {
	fixesBlocks := len(c.Looks) > 0 || c.Nulls != 0
	return !c.Long && !c.Micro && !fixesBlocks
}

// prepareBlocks fills in and checks the options that every kind of comparison has. Error: ErrUsage.
func (c *Comparison) prepareBlocks() error {
	c.Limits.SetDefaults()
	if c.Judge == nil {
		c.Judge = gate.Judge
	}
	switch {
	case c.Base == "":
		return fmt.Errorf("%w: no base commit: specify it with --base REV", process.ErrUsage)
	case len(c.Looks) > 0 && slices.Max(c.Looks) > stats.FlipsMax || c.Nulls > paired.BlocksMax-stats.FlipsMax:
		return fmt.Errorf("%w: too many blocks of runs (%v): want at most %d", process.ErrUsage, c.Looks,
			stats.FlipsMax)
	}
	return nil
}

// ReadSettings reads the broker settings for a comparison. It rejects an empty file. It also rejects settings that
// cannot be published in a result, so that the comparison fails before it measures anything. Error: ErrUsage.
func ReadSettings(file string) (string, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return "", fmt.Errorf("%w: read broker settings: %w", process.ErrUsage, err)
	}
	if strings.TrimSpace(text) == "" {
		return "", fmt.Errorf("%w: broker settings file %s is empty", process.ErrUsage, file)
	}
	if place := record.Place(text); place != "" {
		return "", fmt.Errorf("%w: broker settings file %s contains the absolute path %s: remove it, because the "+
			"settings are published with the result", process.ErrUsage, file, place)
	}
	return text, nil
}

// rule returns the benchmark's decision rule, restricted to the requested metric and block counts. Error: ErrUsage.
func (c *Comparison) rule() (gate.Rule, error) {
	if c.experiment != nil {
		return c.restrict(c.scenarioRule())
	}
	if c.Sequential() {
		block := benchmark.DefaultBlock + 2*(c.Window-benchmark.DefaultWindow)
		r := gate.SequentialRule(c.Benchmark(nil).Metrics(), block.Seconds(), true)
		// The rest of ten minutes is left for building both commits, and for profiling them after a late FAIL.
		r.Sequential.Narrows = true
		r.Sequential.LinkSeconds = 8
		r.Sequential.Seconds = 470
		r.Sequential.Luck, r.Sequential.Patience = benchmark.DefaultLuck, 32
		return c.restrict(r)
	}
	r := gate.Default()
	if !c.Micro {
		r.Looks = []int{benchmark.LongBlocks, benchmark.LongBlocksMax}
		r.Confirm = benchmark.LongConfirm
	}
	r.Metrics, r.Nulls = c.Benchmark(nil).Metrics(), c.Nulls
	return c.restrict(r)
}

// restrict limits a rule to the requested metric and block counts. It calls c.Judge to check that the rule can reach a
// verdict. Error: ErrUsage.
func (c *Comparison) restrict(r gate.Rule) (gate.Rule, error) {
	if c.Metric != "" {
		var names []string
		for _, m := range r.Metrics {
			names = append(names, m.Name)
		}
		at := slices.Index(names, c.Metric)
		if at < 0 {
			return r, fmt.Errorf("%w: unknown metric %s: choose from %s", process.ErrUsage, c.Metric,
				strings.Join(names, ", "))
		}
		r.Metrics = r.Metrics[at : at+1]
		if r.Sequential != nil {
			r.Sequential.Tails = c.Metric == benchmark.ValueP99
		}
	}
	if s := r.Sequential; s != nil {
		s.PassFrom, s.Seconds = min(s.PassFrom<<c.Effort, r.Looks[1]), math.Ldexp(s.Seconds, c.Effort)
	}
	if len(c.Looks) > 0 {
		r.Looks, r.ByNoise = c.Looks, false
	}
	if _, err := c.Judge(r, &gate.Evidence{Base: c.Base, Head: cmp.Or(c.Head, "HEAD")}); err != nil {
		return r, fmt.Errorf("%w: %w: choose more --blocks", process.ErrUsage, err)
	}
	return r, nil
}

// Rule returns the decision rule of the comparison and the name of its benchmark. Error: ErrUsage.
func (c Comparison) Rule() (gate.Rule, string, error) {
	if err := c.prepare(); err != nil {
		return gate.Rule{}, "", err
	}
	return c.plan.Rule, c.Benchmark(nil).Name(), nil
}

// Run builds two commits and runs them against each other, in blocks of four runs, until the decision rule reaches a
// verdict. It writes the result and prints it. The measurement code runs in the calling process. The two builds supply
// only the code under test.
//
// Run takes minutes. Even if ctx is cancelled, it stops every process and removes its builds before it returns.
// Finished blocks are saved in a ledger file, so an identical call resumes an interrupted comparison. Errors: ErrUsage,
// ErrBusy, ErrNoSpace, ErrStart, *benchmark.BadHead, *Fault, *lab.Interrupted, and the errors of bench/build and
// bench/paired.
func Run(ctx context.Context, opt lab.Options, cfg Comparison) (_ *conclusion.Verdict, err error) {
	if !opt.CheckOnly {
		if err := ForgetVerdict(opt); err != nil {
			return nil, err
		}
	}
	if !cfg.Scenario.IsZero() {
		if err := cfg.prepareScenario(&opt); err != nil {
			return nil, err
		}
	}
	if err := cfg.checkOptions(&opt); err != nil {
		return nil, err
	}
	if cfg.Clusters != nil {
		return runClusters(ctx, opt, &cfg)
	}
	cfg.setOutputs(opt)
	if cfg.Project != "" || cfg.Workload != "" {
		return runProject(ctx, opt, &cfg)
	}
	if cfg.Rate != "" {
		return nil, fmt.Errorf("%w: with --base, --rate sets the rate of a workload: add --workload", process.ErrUsage)
	}
	if err := cfg.prepare(); err != nil {
		return nil, err
	}
	repo, base, head, err := cfg.findCommits(ctx)
	if err != nil {
		return nil, err
	}
	opt.SetDefaults()
	fmt.Fprintln(opt.Err, cfg.announcement(&opt))
	opt.Source = sourceOf(head)
	c := &execution{session: session{cfg: &cfg, base: base, head: head},
		programs: map[paired.Side]*benchmark.Program{}}
	if c.lab, err = lab.Open(ctx, &opt, cfg.diskNeed(), 0); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.lab.Close()) }()
	c.announceSnapshots()
	c.benchmark = cfg.Benchmark(c.lab)
	c.measures = c.benchmark
	defer func() { err = errors.Join(err, c.stopBrokers()) }()
	same, err := c.build(ctx, repo)
	switch {
	case err != nil:
		return nil, err
	case same && cfg.Mutant != "":
		return nil, fmt.Errorf("%w: the head commit does not contain mutant %s: choose a later commit",
			process.ErrUsage, cfg.Mutant)
	case same && !cfg.Anyway && cfg.Micro:
		return c.identical("both commits make the same instructions, data and symbols for the microbenchmarks")
	case same && !cfg.Anyway:
		return c.identical("both commits make the same instructions, data and symbols")
	}
	return c.measure(ctx)
}

// checkOptions returns ErrUsage if the lab's options do not apply to this kind of comparison.
func (c *Comparison) checkOptions(opt *lab.Options) error {
	switch {
	case c.Clusters == nil && (opt.Agents.Count > 0 || opt.CheckOnly):
		return fmt.Errorf("%w: agents need running clusters (--a, --b) or images (--a-image, --b-image), because "+
			"the brokers of --base listen only on this machine", process.ErrUsage)
	case opt.Disk.IsZero():
	case c.Clusters != nil:
		return fmt.Errorf("%w: --disk applies only to brokers that dyno starts, not to running clusters",
			process.ErrUsage)
	case c.Micro:
		return fmt.Errorf("%w: --disk gives brokers their disks, but --micro starts none: omit --micro",
			process.ErrUsage)
	}
	return nil
}

// setOutputs tells findCommits where the result goes. Earlier results are not uncommitted changes, and a recorded
// result must name commits that other people can check out.
func (c *Comparison) setOutputs(opt lab.Options) {
	opt.SetDefaults()
	c.outputs = []string{opt.Results, opt.Profiles, opt.Data}
	c.WorkingTree = c.WorkingTree && !opt.Record
}

// findCommits resolves both revisions. Without c.Head, the head is the working tree. Uncommitted changes become a
// snapshot commit if c.WorkingTree is set, and are build.ErrDirty otherwise.
func (c *Comparison) findCommits(ctx context.Context) (repo *build.Repo, base, head build.Commit, err error) {
	repo, base, head, err = build.Find(ctx, cmp.Or(c.Repo, "."), c.Base, cmp.Or(c.Head, "HEAD"))
	switch {
	case err != nil:
	case c.WorkingTree && c.Head == "":
		head, err = repo.Snapshot(ctx, c.outputs...)
	case !c.WorkingTree && (base.Uncommitted() || head.Uncommitted()):
		err = fmt.Errorf("compare %s with %s: %w: commit them", head.Short(), base.Short(), build.ErrDirty)
	case c.Head == "":
		if err = repo.RequireClean(ctx); errors.Is(err, build.ErrDirty) {
			err = fmt.Errorf("only the result of a commit can be recorded, but %w", err)
		}
	}
	return repo, base, head, err
}

// sourceOf returns the commit that a result names as its source.
func sourceOf(head build.Commit) record.Commit {
	return record.Commit{Hash: cmp.Or(head.SnapshotOf, head.Hash), Dirty: head.Uncommitted()}
}

// announcement says how long a comparison of two commits of dyno takes, if that is known before the first block.
func (c *Comparison) announcement(opt *lab.Options) string {
	const later = "the progress gives the time left after the first block"
	if c.experiment != nil {
		rule := &c.plan.Rule
		return fmt.Sprintf("a verdict takes at least %d runs of %s, and %d more if a slowdown has to be confirmed; %s",
			2*rule.Slots(rule.Looks[0]), c.experiment.Cells[0].Arm, 2*rule.Confirm, later)
	}
	if !opt.Disk.IsZero() {
		return "the duration depends on the limits of the disks: " + later
	}
	return "once both commits are built, " + c.estimate(c.minutes)
}

// estimate says how long a verdict takes. The callback returns the minutes that a number of blocks takes.
func (c *Comparison) estimate(minutes func(blocks int) int) string {
	rule := &c.plan.Rule
	if s := rule.Sequential; s != nil {
		blocks := s.PassFrom
		if s.Luck >= 1 { // two starts cannot rule out so much luck
			blocks = max(blocks, 3*s.PerStart)
		}
		return fmt.Sprintf("a clear verdict takes about %d min, and an unclear one up to %d", minutes(blocks),
			max(minutes(s.Patience), int(math.Ceil(s.Seconds/60))+1))
	}
	least := minutes(rule.Slots(rule.Looks[0]))
	most := minutes(rule.Slots(rule.Looks[len(rule.Looks)-1]))
	span := fmt.Sprint(least)
	if most > least {
		span = fmt.Sprintf("%d to %d", least, most)
	}
	return fmt.Sprintf("a verdict takes about %s min, and %d more if a slowdown has to be confirmed", span,
		minutes(rule.Confirm))
}

// minutes estimates the duration of the given number of four-run blocks on two cores, rounded up to whole minutes.
func (c *Comparison) minutes(blocks int) int {
	block := benchmark.LongBlock
	if c.Micro {
		block = benchmark.MicroBlock
	} else if c.Sequential() {
		block = benchmark.DefaultBlock + benchmark.DefaultOverhead + 2*(c.Window-benchmark.DefaultWindow)
		block += benchmark.ReclaimWindow
	}
	return int(math.Ceil((time.Duration(blocks) * block).Minutes()))
}

// defaultBenchmark returns the benchmark that the request selects.
func (c *Comparison) defaultBenchmark(l *lab.Lab) benchmark.Benchmark {
	if c.Micro {
		return &benchmark.Micro{Lab: l}
	}
	// The phases past the WAL budget are skipped if the user has selected a metric of another phase.
	return benchmark.NewMacro(l, benchmark.MacroConfig{Long: !c.Sequential(), Warmup: c.Warmup, Window: c.Window,
		Settings: c.settings, PastBudget: !c.belowBudget && !slices.ContainsFunc(new(benchmark.Macro).Metrics(),
			func(m gate.Metric) bool { return m.Name == c.Metric })})
}

// diskNeed returns the peak disk usage of the concurrent runs and their binaries.
func (c *Comparison) diskNeed() int64 {
	const programs, microRun = 512 << 20, 384 << 20
	if c.experiment != nil {
		return programs + c.experiment.DiskNeed
	}
	if c.Micro {
		return programs + benchmark.RunsPerBlock*microRun
	}
	return 8 << 30
}

// measure runs the benchmark on both commits and publishes the verdict.
func (c *execution) measure(ctx context.Context) (*conclusion.Verdict, error) {
	for _, side := range sides {
		if err := c.check(ctx, side); err != nil {
			return nil, err
		}
	}
	if err := c.checkPastBudget(ctx); err != nil {
		return nil, err
	}
	return c.compareCommits(ctx, c.environment(), func(led *paired.Ledger, end paired.End) (*attributionResult, error) {
		return c.attribute(ctx, led, end)
	})
}
