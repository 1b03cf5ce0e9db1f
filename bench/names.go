//go:build linux

package bench

import (
	"context"
	"io"

	"dyno/bench/bisect"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/experiments"
	"dyno/bench/internal/history"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/ratesearch"
	"dyno/bench/record"
)

type (
	// BisectConfig configures a search for the commit that introduced a regression.
	BisectConfig = bisect.Config
	// BisectResult lists the commits that may have introduced the regression. The list has exactly one commit if every
	// relevant commit could be judged.
	BisectResult = bisect.Result
	// Bound is one condition of an SLO: a quantile of the response time, measured from the scheduled send time, must
	// not exceed AtMost.
	Bound = ratesearch.Bound
	// Cell is one configuration of an experiment. A cell is measured either by running a fixed amount of work, with one
	// process per job, or by calling its Measure function.
	Cell = lab.Cell
	// CompareConfig configures a comparison of two commits.
	CompareConfig = compare.Request
	// Experiment defines a falsifiable question: the configurations to measure, the targets they must meet, and the
	// expected outcome.
	Experiment = lab.Experiment
	// ExperimentConfig holds the options for running an experiment.
	ExperimentConfig = lab.ExperimentConfig
	// Fault is the error of a comparison that failed because of a fault in the compared commits or in the harness. It
	// wraps paired.ErrViolation, paired.ErrHarness or gate.ErrEvidence.
	Fault = compare.Fault
	// Interrupted is the error of an experiment or comparison that ended early.
	Interrupted = lab.Interrupted
	// Judged is the outcome of a bisection step for one commit.
	Judged = bisect.Judged
	// MaxrateConfig configures a search for the highest rate that meets an SLO.
	MaxrateConfig = ratesearch.Config
	// Mutant is a deliberate performance regression that can be built into a broker, to prove that the gate detects it.
	Mutant = compare.Mutant
	// Options configures the directories and the output of a lab.
	Options = lab.Options
	// SuiteConfig configures a run of the produce suite.
	SuiteConfig = benchmark.SuiteConfig
	// Task is the work that one process performs for a Cell.
	Task = lab.Task
	// TrialCount summarizes the trials of one kind.
	TrialCount = history.TrialCount
	// TrialLine records one trial of the gate, which compares a commit with itself and relinks it for each block of
	// runs. Without a Mutant, every FAIL is a false alarm. With a Mutant in head, every PASS is a missed regression.
	TrialLine = history.TrialLine
)

const (
	// AttributeAlways profiles both commits after every comparison.
	AttributeAlways = compare.AttributeAlways
	// AttributeFail profiles both commits only after a FAIL.
	AttributeFail  = compare.AttributeFail
	AttributeNever = compare.AttributeNever
	// TrialBegun is recorded as the verdict of a trial that is still running or never finished.
	TrialBegun = history.TrialBegun
	// TrialError is recorded as the verdict of a trial that ended in an error, because the base commit failed a
	// correctness check or the harness detected an internal error. Such a trial counts as an alarm, although the gate
	// does not report a FAIL.
	TrialError = history.TrialError
	// TrialsFile is the file in the root of the recorded results that lists every trial of the gate, oldest first.
	TrialsFile = history.TrialsFile
)

var (
	// ErrBusy means that another lab is running on this machine, or that the machine is too busy for a recorded run.
	ErrBusy = process.ErrBusy
	// ErrInvalid means that the run finished but its measurements are unusable: the load generator or the machine was
	// the bottleneck, or the system stopped responding.
	ErrInvalid = process.ErrInvalid
	// ErrNoSpace means that the disk has too little free space, either before the run starts or during the run.
	ErrNoSpace = process.ErrNoSpace
	// ErrNotWorse means that no regression from base to head was detected.
	ErrNotWorse = bisect.ErrNotWorse
	// ErrStart means that a process of the run could not be started or did not become ready.
	ErrStart = process.ErrStart
	// ErrTrials means that the trials file is unusable.
	ErrTrials = history.ErrTrials
	// ErrUsage means that the request is invalid.
	ErrUsage = process.ErrUsage
	// ErrViolation means that the system under test violated a guarantee: a record was lost, duplicated, reordered or
	// corrupted.
	ErrViolation = process.ErrViolation
	// Mutants lists the mutants that add cost or delay. Mutants that break correctness are not listed, because
	// detecting them is the job of crash tests and simulations.
	Mutants = compare.Mutants
)

// Bisect finds the commit that introduced the regression from base to head, and prints each step. It follows only first
// parents. It picks one metric on which head fails, preferring an exact counter to a timing, and bisects on that
// metric. Commits are built in temporary trees, so the checkout is not modified. A step that measures time takes
// minutes. Errors: ErrUsage, ErrNotWorse, and the errors of bench/build and Compare.
func Bisect(ctx context.Context, opt Options, cfg BisectConfig) (*BisectResult, error) {
	return bisect.Run(ctx, opt, cfg)
}

// BisectStep judges only the head commit, for use with `git bisect run`. The verdict is Bad if the counters or the
// timings regressed, and Good if both passed. Any other verdict gives the reason why the commit could not be judged. A
// step that measures time takes minutes. Errors: ErrUsage, and the errors of bench/build and Compare.
func BisectStep(ctx context.Context, opt Options, cfg BisectConfig) (Judged, error) {
	return bisect.Step(ctx, opt, cfg)
}

// Compare builds two commits and runs them against each other, in blocks of four runs, until the decision rule reaches
// a verdict. It writes the result and prints it. The measurement code runs in the calling process. The two builds
// supply only the code under test.
//
// Compare takes minutes. Even if ctx is cancelled, it stops every process and removes its builds before it returns.
// Finished blocks are saved in a ledger file, so an identical call resumes an interrupted comparison. Errors: ErrUsage,
// ErrBusy, ErrNoSpace, ErrStart, *Fault, *Interrupted, and the errors of bench/build and bench/paired.
func Compare(ctx context.Context, opt Options, cfg CompareConfig) (_ *Verdict, err error) {
	return compare.Run(ctx, opt, compare.Comparison{Request: cfg})
}

// CountTrials groups trials by benchmark, deciding metric, mutant, workload, steal limit and machine. The groups are in
// order of first appearance.
func CountTrials(lines []TrialLine) (counts []*TrialCount) {
	return history.CountTrials(lines)
}

// Experiments returns the sorted names that RunExperiment accepts.
func Experiments() []string {
	return experiments.Experiments()
}

// ForgetVerdict removes the verdict files of an earlier comparison from the results root. If the next comparison ends
// in an error, the old files then cannot be mistaken for its verdict. Results and ledgers are kept. Compare calls
// ForgetVerdict itself. A caller that rejects a comparison without calling Compare must call ForgetVerdict.
func ForgetVerdict(opt Options) error {
	return compare.ForgetVerdict(opt)
}

// Gate returns the standard comparison, which checks a commit for performance regressions.
func Gate(base string, head string) CompareConfig {
	return CompareConfig{Base: base, Head: head}
}

// ParseBound parses an SLO condition such as p99=10ms. Error: ErrUsage.
func ParseBound(text string) (Bound, error) {
	return ratesearch.ParseBound(text)
}

// ParseShare parses a fraction such as 5% or 0.05. Error: ErrUsage.
func ParseShare(text string) (float64, error) {
	return ratesearch.ParseShare(text)
}

// Purpose returns a one-line description of the named experiment.
func Purpose(name string) string {
	return experiments.Purpose(name)
}

// ReadSettings reads the broker settings for a comparison. It rejects an empty file. It also rejects settings that
// cannot be published in a result, so that no time is wasted on measuring them. Error: ErrUsage.
func ReadSettings(file string) (string, error) {
	return compare.ReadSettings(file)
}

// ReadTrials reads the trials file in root. It returns no lines if the file does not exist. Error: ErrTrials, which
// names the invalid line.
func ReadTrials(root string) ([]TrialLine, error) {
	return history.ReadTrials(root)
}

// RecordHistory compares a commit with the reference commit that is pinned in the directory root. It appends a line to
// the history regardless of the verdict, unless the machine is unfit for measuring or a guarantee is violated. It
// overrides cfg.Base, and takes as long as Compare. Errors: ErrHistory and the errors of Compare.
func RecordHistory(ctx context.Context, opt Options, cfg CompareConfig, root string) (*HistoryLine, error) {
	return history.Record(ctx, opt, compare.Comparison{Request: cfg}, root)
}

// ResampleTrials simulates count comparisons by resampling the recorded blocks of a benchmark, and prints the
// distribution of their verdicts. It first simulates identical binaries. It then simulates a regression of each metric,
// whose relative size is given by worse. Each comparison takes about 50 ms. Error: ErrTrials.
func ResampleTrials(ctx context.Context, w io.Writer, root string, micro bool, taken float64, worse float64,
	count int) error {
	return history.ResampleTrials(ctx, w, root, micro, taken, worse, count)
}

// RunExperiment runs all cells of the named experiment, interleaved, and writes a result. It resumes an interrupted run
// that has the same configuration. It blocks until every process that it started has exited. A missed target is not an
// error. Errors: ErrUsage, ErrBusy, ErrNoSpace, ErrStart, ErrViolation.
func RunExperiment(ctx context.Context, name string, opt Options, cfg ExperimentConfig) (_ *record.Run, err error) {
	return experiments.Run(ctx, name, opt, cfg)
}

// RunMaxrate searches for the highest rate that meets the SLO, prints every trial and the resulting interval, and
// writes a result. It resumes an interrupted search that has the same configuration. It blocks until every process that
// it started has exited. The run is returned even if the search is inconclusive. Errors: ErrUsage, ErrBusy, ErrNoSpace,
// ErrStart, ErrViolation, and ErrInvalid if no rate was confirmed or the generator was the bottleneck.
func RunMaxrate(ctx context.Context, opt Options, cfg MaxrateConfig) (_ *record.Run, err error) {
	return ratesearch.Run(ctx, opt, cfg)
}

// RunSuite runs the produce suite, writes a result directory and prints the table. Even if ctx is cancelled, it stops
// every process and removes its temporary data before it returns. Only one lab can run on a machine at a time. The run
// is returned even if it failed or is invalid. Errors: ErrUsage, ErrBusy, ErrNoSpace, ErrStart, ErrViolation,
// ErrInvalid.
func RunSuite(ctx context.Context, opt Options, cfg SuiteConfig) (_ *record.Run, err error) {
	return benchmark.RunSuite(ctx, opt, cfg)
}

// RunTrials runs count trials, each of which compares cfg.Head with itself. Each trial uses a new seed, and applies
// cfg.Mutant if it is set. RunTrials appends each verdict to TrialsFile in root. Each trial takes minutes. An
// interrupted trial is resumed by the next call. Errors: ErrTrials and the errors of Compare.
func RunTrials(ctx context.Context, opt Options, cfg CompareConfig, root string, count int) error {
	return history.RunTrials(ctx, opt, compare.Comparison{Request: cfg}, root, count)
}

// WriteTrials prints the verdict counts for each kind of trial. A second table breaks the counts down by workload,
// steal limit and machine.
func WriteTrials(w io.Writer, lines []TrialLine) error {
	return history.WriteTrials(w, lines)
}
