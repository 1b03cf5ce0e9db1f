package bisect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dyno/bench/build"
	"dyno/bench/counters"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/simtime"
	"dyno/bench/paired"
	"dyno/bench/stats"
)

// These identifiers name the checks that can judge a commit. Stored results use the same identifiers.
const (
	byCounters = "x"          // compare the exact work counters of a fixed workload
	byTime     = "t"          // compare benchmark timings
	byLatency  = simtime.Lane // compare latencies in simulated time
)

// effortMax limits how many times an inconclusive benchmark of a commit is retried. Each retry doubles the runs.
const effortMax = 2

// Config configures a search for the commit that caused a regression. A zero field selects the default.
type Config struct {
	Repo   string // a directory in the checkout; default "."
	Base   string // a good revision; required
	Head   string // a bad revision; default HEAD
	Lane   string // the check to use: byCounters, byLatency or byTime; by default each in turn
	Metric string // the metric to bisect on; default: the first metric that regressed in Head
	Micro  bool   // use the single-process microbenchmark instead of brokers
	Config string // file with broker settings, as in compare.Request; implies byTime
	Blocks int    // initial number of blocks of long runs; 0 selects the default comparison; see setBlocks
	Limits paired.Limits
	// Project is the file that describes a broker other than dyno, as in compare.Request. It implies byTime.
	Project string
	// Scenario is a configuration of an experiment that replaces the benchmark, as in compare.Request. Metric must then
	// name a figure of the experiment. It implies byTime, and so does a limited disk in the lab's options.
	Scenario lab.Scenario
	// Window is the measurement window, as in compare.Request. It implies byTime.
	Window time.Duration

	pkg    string                 // the package to build; tests replace it
	judges map[string]commitJudge // the function that judges a commit, by check; tests replace these functions
}

// Judged holds the bisection verdict on one commit and the measurements behind the verdict.
type Judged struct {
	Answer Answer
	Metric string  // the metric that was judged: the requested metric, or else the first that failed
	Text   string  // the measured values, or the reason why nothing was measured
	Loss   float64 // the regression as a fraction, if the benchmark found the commit bad
}

// commitJudge compares a commit with the base commit. Each increment of the parameter effort doubles the number of
// benchmark runs. If the metric name is empty, all metrics are judged.
type commitJudge func(ctx context.Context, b *bisection, c build.Commit, metric string, effort int) (Judged, error)

// ErrNotWorse means that no regression was found between the base commit and the head commit.
var ErrNotWorse = errors.New("head is not measurably worse than base")

// Result is the outcome of a search. The first bad commit is one of Candidates. There are several candidates only if
// the commits just before the earliest known bad commit could not be judged.
type Result struct {
	Lane       string
	Metric     string
	Candidates []build.Line
	Judged     []Judged // the verdict on each candidate; Skip if the candidate was not judged
}

// bisection is a search in progress. It is not safe for concurrent use.
type bisection struct {
	cfg        *Config
	opt        *lab.Options
	repo       *build.Repo
	base, head build.Commit
	counted    *counters.Set // counters of the base commit; nil until they are measured
	loss       float64       // relative slowdown of the head commit; 0 until it is known
}

func newBisection(ctx context.Context, opt *lab.Options, cfg *Config) (_ *bisection, err error) {
	cfg.Repo = cmp.Or(cfg.Repo, ".")
	cfg.Head = cmp.Or(cfg.Head, "HEAD")
	cfg.pkg = cmp.Or(cfg.pkg, "./cmd/dyno")
	cfg.setBlocks()
	opt.SetDefaults()
	if err := cfg.requireTime(opt); err != nil {
		return nil, err
	}
	knownCheck := cfg.Lane == byCounters || cfg.Lane == byTime || cfg.Lane == byLatency
	checksLatency := cfg.Lane == byLatency || simtime.HasMetric(cfg.Metric)
	switch {
	case cfg.Base == "":
		return nil, fmt.Errorf("%w: no base commit: name a commit that was good with --base REV", process.ErrUsage)
	case cfg.Lane != "" && !knownCheck:
		return nil, fmt.Errorf("%w: unknown check %q: want %s (counters), %s or %s (time)", process.ErrUsage, cfg.Lane,
			byCounters, byLatency, byTime)
	case checksLatency && (cfg.Project != "" || cfg.Config != ""):
		return nil, fmt.Errorf("%w: the latency check runs only dyno itself, and takes no --config", process.ErrUsage)
	case cfg.Blocks<<effortMax > stats.FlipsMax || cfg.Blocks < 0:
		return nil, fmt.Errorf(
			"%w: %d blocks is out of range: bisect can double the count %d times, so the maximum is %d",
			process.ErrUsage, cfg.Blocks, effortMax, stats.FlipsMax>>effortMax)
	}
	if cfg.Project != "" {
		if cfg.Lane == byCounters {
			return nil, fmt.Errorf("%w: only dyno itself has counters: omit --check counters", process.ErrUsage)
		}
		cfg.Lane = byTime
	}
	if cfg.Lane == "" && (cfg.Metric != "" || cfg.Config != "") {
		cfg.Lane = byTime
		if strings.Contains(cfg.Metric, "/") { // only counter names contain a slash
			cfg.Lane = byCounters
		} else if simtime.HasMetric(cfg.Metric) {
			cfg.Lane = byLatency
		}
	}
	if cfg.Config != "" && (cfg.Lane == byCounters || cfg.Micro) {
		return nil, fmt.Errorf("%w: --config applies to brokers, so it cannot be combined with --check counters, "+
			"--micro, or a counter as --metric", process.ErrUsage)
	}
	if cfg.judges == nil {
		cfg.judges = map[string]commitJudge{byCounters: judgeByCounters, byLatency: judgeByLatency, byTime: judgeByTime}
	}
	b := &bisection{cfg: cfg, opt: opt}
	b.repo, b.base, b.head, err = build.Find(ctx, cfg.Repo, cfg.Base, cfg.Head)
	return b, err
}

// setBlocks fills in Blocks for the benchmarks that always take a fixed number of blocks.
func (cfg *Config) setBlocks() {
	if cfg.Micro {
		cfg.Blocks = cmp.Or(cfg.Blocks, gate.Default().Looks[0])
	} else if !cfg.Scenario.IsZero() {
		cfg.Blocks = cmp.Or(cfg.Blocks, benchmark.ScenarioBlocks)
	}
}

// requireTime selects byTime if the search has an option that the other checks would ignore. Error: ErrUsage.
func (cfg *Config) requireTime(opt *lab.Options) error {
	var flag string
	switch {
	case !cfg.Scenario.IsZero():
		flag = "--experiment"
	case !opt.Disk.IsZero():
		flag = "--disk"
	case cfg.Window != 0:
		flag = "--window"
	default:
		return nil
	}
	cfg.Lane = cmp.Or(cfg.Lane, byTime)
	if cfg.Lane == byCounters || cfg.Lane == byLatency {
		return fmt.Errorf("%w: %s applies only to brokers that run in real time: use --check time", process.ErrUsage,
			flag)
	}
	return nil
}

// judge decides whether a commit is good or bad, using either the counters or the benchmark. As long as the verdict is
// Unclear, it retries with twice as many runs, up to effortMax times. It passes every verdict to the report callback.
// It skips a commit that does not build, does not start or is too old for the check. It returns an error if the base
// commit cannot be measured or if the disk is full.
func (b *bisection) judge(ctx context.Context, check string, c build.Commit, metric string,
	report func(Judged)) (j Judged, err error) {
	for effort := 0; effort <= effortMax; effort++ {
		j, err = b.cfg.judges[check](ctx, b, c, metric, effort)
		if errors.As(err, new(*benchmark.BadHead)) && ctx.Err() == nil && !errors.Is(err, process.ErrNoSpace) {
			j, err = Judged{Answer: Skip, Metric: metric, Text: err.Error()}, nil
		}
		if err != nil {
			return j, err
		}
		report(j)
		if j.Answer != Unclear || check == byLatency { // a simulation would give the same answer again
			break
		}
	}
	return j, nil
}

// Step judges only the head commit, for use with `git bisect run`. The verdict is Bad if any check finds a regression,
// and Good if all checks pass. Otherwise Step returns the first Unclear or Skip verdict. Step blocks for minutes if it
// runs the benchmark. Errors: ErrUsage, and the errors of bench/build and compare.Run.
func Step(ctx context.Context, opt lab.Options, cfg Config) (Judged, error) {
	b, err := newBisection(ctx, &opt, &cfg)
	if err != nil {
		return Judged{}, err
	}
	_, j, err := b.findRegression(ctx)
	if errors.Is(err, ErrNotWorse) {
		err = nil
	}
	return j, err
}

// Run finds the first bad commit between base and head, following first parents, and prints each step. It looks for a
// metric that regressed in the head commit, trying the counters before the benchmark, and then bisects on that metric.
// Commits are built in temporary trees, so the checkout is not modified. Each step takes minutes if it runs the
// benchmark. Errors: ErrUsage, ErrNotWorse, and the errors of bench/build and compare.Run.
func Run(ctx context.Context, opt lab.Options, cfg Config) (*Result, error) {
	b, err := newBisection(ctx, &opt, &cfg)
	if err != nil {
		return nil, err
	}
	line, err := b.repo.History(ctx, b.base, b.head)
	if err != nil {
		return nil, err
	}
	if len(line) == 0 {
		return nil, fmt.Errorf("%w: base and head are the same commit", process.ErrUsage)
	}
	check, worst, err := b.findRegression(ctx)
	if err != nil {
		return nil, err
	}
	b.loss = worst.Loss
	judged := make([]Judged, len(line))
	for n := range judged {
		judged[n] = Judged{Answer: Skip, Text: "not judged"}
	}
	judged[len(line)-1] = worst
	b.printLine("%s is bad by %s: %s; %d commits to search", b.head.Short(), gate.CheckName(check), worst.Text,
		len(line))
	found, err := Search(len(line), func(n int) (_ Answer, err error) {
		judged[n], err = b.judge(ctx, check, line[n].Commit, worst.Metric, func(j Judged) {
			b.printLine("%s %s: %s: %s", line[n].Short(), j.Answer, line[n].Subject, j.Text)
		})
		return judged[n].Answer, err
	})
	if err != nil {
		return nil, err
	}
	res := &Result{Lane: check, Metric: worst.Metric}
	for _, n := range found {
		res.Candidates, res.Judged = append(res.Candidates, line[n]), append(res.Judged, judged[n])
	}
	b.printResult(res)
	return res, nil
}

// findRegression looks for a metric that regressed in the head commit, and returns the check that found it. If there is
// no regression, it returns ErrNotWorse, and the result j holds the first verdict other than Good, if any.
func (b *bisection) findRegression(ctx context.Context) (_ string, j Judged, _ error) {
	checks := []string{byCounters, byLatency, byTime}
	if b.cfg.Lane != "" {
		checks = []string{b.cfg.Lane}
	}
	var answers []string
	for _, check := range checks {
		next, err := b.judge(ctx, check, b.head, b.cfg.Metric, func(Judged) {})
		if err != nil || next.Answer == Bad {
			return check, next, err
		}
		answers = append(answers, fmt.Sprintf("%s: %s, %s", gate.CheckName(check), next.Answer, next.Text))
		// A commit that is too old for the latency check can still be good by the other checks.
		if optional := check == byLatency && b.cfg.Lane == "" && next.Answer == Skip; j.Answer == Good && !optional {
			j = Judged{Answer: next.Answer, Metric: b.cfg.Metric, Text: next.Text}
		}
	}
	return "", j, fmt.Errorf("%w: %s", ErrNotWorse, strings.Join(answers, "; "))
}

func (b *bisection) printLine(format string, args ...any) {
	fmt.Fprintf(b.opt.Out, format+"\n", args...)
}

// printResult prints the outcome of the search.
func (b *bisection) printResult(r *Result) {
	last := len(r.Candidates) - 1
	if last == 0 {
		b.printLine("\nfirst bad commit: %s %s", r.Candidates[0].Hash, r.Candidates[0].Subject)
	} else {
		b.printLine("\nthe first bad commit is one of these:")
		for i, c := range r.Candidates {
			b.printLine("  %s %s (%s)", c.Hash, c.Subject, r.Judged[i].Answer)
		}
	}
	b.printLine("%s: %s", r.Metric, r.Judged[last].Text)
}
