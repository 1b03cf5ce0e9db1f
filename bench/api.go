//go:build linux

package bench

import (
	"context"
	"io"

	"dyno/bench/bisect"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/experiments"
	"dyno/bench/internal/history"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/ratesearch"
	"dyno/bench/internal/scoreboard"
	"dyno/bench/record"
	"dyno/internal/textfile"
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
	// Cell is one configuration of an experiment. It is measured either by child processes that each do a fixed amount
	// of work, or by calling its Measure function.
	Cell = lab.Cell
	// ClustersConfig makes Compare compare two running clusters, or two settings of one cluster.
	ClustersConfig = compare.Clusters
	// CompareConfig configures a comparison of two commits.
	CompareConfig = compare.Request
	// Endpoint says how to reach a running cluster.
	Endpoint = anybroker.Endpoint
	// Experiment defines a benchmark that tests a hypothesis: the configurations to measure, the performance targets
	// that they must meet, and the expected outcome.
	Experiment = lab.Experiment
	// ExperimentConfig holds the options for running an experiment.
	ExperimentConfig = lab.ExperimentConfig
	// Fault is the error that a comparison returns if a compared commit or the benchmark harness misbehaved. It wraps
	// paired.ErrViolation, paired.ErrHarness or gate.ErrEvidence.
	Fault = compare.Fault
	// Interrupted is the error that an experiment or a comparison returns if it was stopped before it finished.
	Interrupted = lab.Interrupted
	// Judged is the outcome of a bisection step for one commit.
	Judged = bisect.Judged
	// MaxrateConfig configures a search for the highest rate that meets an SLO.
	MaxrateConfig = ratesearch.Config
	// Mutant is a deliberate performance regression that can be built into a broker, to prove that the gate detects it.
	Mutant = compare.Mutant
	// Options configures the directories and the output of a benchmark run.
	Options = lab.Options
	// ScoreboardConfig configures a run of the scoreboard.
	ScoreboardConfig = scoreboard.Config
	// SuiteConfig configures a run of the standard suite of produce benchmarks.
	SuiteConfig = benchmark.SuiteConfig
	// Task is the work that one process performs to measure one configuration (Cell) of an experiment.
	Task = lab.Task
	// TrialCount counts the verdicts of a group of similar trials. A trial tests the regression gate itself.
	TrialCount = history.TrialCount
	// TrialLine records one trial of the regression gate, in which a commit is compared with itself. Normally every
	// FAIL is a false alarm. If a deliberate regression (Mutant) was built into the head binary, every PASS is a miss.
	TrialLine = history.TrialLine
	// WorkflowSource says where the workflow of another broker gets dyno.
	WorkflowSource = anybroker.Source
)

const (
	// AttributeAlways profiles both commits after every comparison, to find the functions that got slower.
	AttributeAlways = compare.AttributeAlways
	// AttributeFail profiles both commits only if their comparison ends in a FAIL.
	AttributeFail  = compare.AttributeFail
	AttributeNever = compare.AttributeNever
	// TrialBegun is recorded as the verdict of a gate trial that is still running or never finished.
	TrialBegun = history.TrialBegun
	// TrialError is recorded as the verdict of a gate trial that ended in an error, because the base commit failed a
	// correctness check or the harness detected an internal error. Such a trial counts as an alarm, although the gate
	// does not report a FAIL. CountTrials counts it separately from the FAIL verdicts.
	TrialError = history.TrialError
	// TrialsFile names the file in the results directory that lists every trial of the regression gate, oldest first.
	TrialsFile = history.TrialsFile
)

var (
	// ErrBusy means that another benchmark is running on this machine, or that the machine is too busy to record a
	// result.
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
	// ErrTrials means that the file of gate trials (TrialsFile) is unusable.
	ErrTrials = history.ErrTrials
	// ErrUsage means that the request is invalid.
	ErrUsage = process.ErrUsage
	// ErrViolation means that the system under test violated a guarantee: a record was lost, duplicated, reordered or
	// corrupted.
	ErrViolation = process.ErrViolation
	// Mutants lists the deliberate performance regressions that can be built into a broker to test the gate. Faults
	// that break correctness are not listed, because detecting them is the job of crash tests and simulations.
	Mutants = compare.Mutants
)

// Bisect finds the commit that introduced the regression from base to head, and prints each step. It follows only first
// parents. It picks one metric that regressed in the head commit, preferring an exact counter to a timing, and bisects
// on that metric. Commits are built in temporary trees, so the checkout is not modified. A step that measures time
// takes minutes. Errors: ErrUsage, ErrNotWorse, and the errors of bench/build and Compare.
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
// a verdict. It writes the result and prints it. The calling program supplies the measurement code for both commits,
// and the two builds supply only the code under test. The exception is the micro benchmark, in which each commit
// supplies its own benchmark code.
//
// Compare takes minutes. Even if ctx is cancelled, it stops every process and removes its builds before it returns.
// Finished blocks are saved in a ledger file, so an identical call resumes an interrupted comparison. Errors:
// ErrUsage, ErrBusy, ErrNoSpace, ErrStart, *Fault, *Interrupted, and the errors of bench/build and bench/paired.
func Compare(ctx context.Context, opt Options, cfg CompareConfig) (_ *Verdict, err error) {
	return compare.Run(ctx, opt, compare.Comparison{Request: cfg, FindScenario: experiments.FindScenario})
}

// CountTrials groups the gate's trials by benchmark, deciding metric, injected regression, workload, CPU steal limit
// and machine. The groups are in order of first appearance.
func CountTrials(lines []TrialLine) (counts []*TrialCount) {
	return history.CountTrials(lines)
}

// Experiments returns the sorted names that RunExperiment accepts.
func Experiments() []string {
	return experiments.Experiments()
}

// FindProject returns the value for CompareConfig.Project: the path of dyno.yaml in the repository that contains dir.
// It returns "" in a checkout of dyno and outside any repository. Error: ErrUsage if another repository lacks the file.
func FindProject(ctx context.Context, dir string) (string, error) {
	return anybroker.FindProject(ctx, dir)
}

// ForgetVerdict removes the verdict files of an earlier comparison from the results directory. If the next comparison
// ends in an error, the old files then cannot be mistaken for its verdict. Stored results and the ledgers of
// unfinished comparisons are kept. Compare calls ForgetVerdict itself. A caller that rejects a comparison without
// calling Compare must call ForgetVerdict.
func ForgetVerdict(opt Options) error {
	return compare.ForgetVerdict(opt)
}

// Gate returns the configuration of the standard comparison, which checks a commit for performance regressions.
func Gate(base string, head string) CompareConfig {
	return CompareConfig{Base: base, Head: head}
}

// InitProject writes dyno.yaml, a workload and a GitHub workflow to the repository that contains dir. It keeps the
// files that exist, and returns a line about each file.
func InitProject(ctx context.Context, dir string) ([]string, error) {
	return InitProjectFrom(ctx, dir, WorkflowSource{})
}

// InitProjectFrom is InitProject for a workflow that gets dyno from the given source. It returns ErrUsage if the source
// is invalid, or if a source is given and the workflow exists.
func InitProjectFrom(ctx context.Context, dir string, source WorkflowSource) ([]string, error) {
	return anybroker.WriteStarterFrom(ctx, dir, source)
}

// ParseBound parses an SLO condition such as p99=10ms. Error: ErrUsage.
func ParseBound(text string) (Bound, error) {
	return ratesearch.ParseBound(text)
}

// ParseShare parses a fraction such as 5% or 0.05. Error: ErrUsage.
func ParseShare(text string) (float64, error) {
	return ratesearch.ParseShare(text)
}

// ProjectKeys lists the keys of dyno.yaml and what they mean.
func ProjectKeys() []textfile.Key {
	return anybroker.ProjectKeys()
}

// Purpose returns a one-line description of the named experiment.
func Purpose(name string) string {
	return experiments.Purpose(name)
}

// ReadSettings reads the broker settings for a comparison. It rejects an empty file. It also rejects settings that
// cannot be published in a result, so that the comparison fails before it measures anything. Error: ErrUsage.
func ReadSettings(file string) (string, error) {
	return compare.ReadSettings(file)
}

// ReadTrials reads the recorded trials of the gate from TrialsFile in the directory root. It returns no trials if the
// file does not exist. Error: ErrTrials, which names the invalid line.
func ReadTrials(root string) ([]TrialLine, error) {
	return history.ReadTrials(root)
}

// RecordHistory compares a commit with the reference commit that ReferenceFile in the directory root names. It appends
// a line to the history file regardless of the verdict, unless the machine is unfit for measuring or a correctness
// guarantee is violated. It overrides cfg.Base, and takes as long as Compare. Errors: ErrHistory and the errors of
// Compare.
func RecordHistory(ctx context.Context, opt Options, cfg CompareConfig, root string) (*HistoryLine, error) {
	return history.Record(ctx, opt, compare.Comparison{Request: cfg}, root)
}

// ResampleResult is like ResampleTrials, but draws the blocks of runs from the result directory of a comparison of a
// cluster with itself. If the argument blocks is 0, the noise determines the number of blocks. Error: ErrTrials.
func ResampleResult(ctx context.Context, w io.Writer, dir string, blocks int, worse float64, count int) error {
	return history.ResampleResult(ctx, w, dir, blocks, worse, count)
}

// ResampleTrials simulates the given number of comparisons by resampling the recorded blocks of runs of one benchmark,
// and prints the distribution of the verdicts. It first simulates identical binaries. It then simulates a regression of
// each metric, whose relative size is the parameter worse. Each comparison takes about 50 ms. Error: ErrTrials.
func ResampleTrials(ctx context.Context, w io.Writer, root string, micro bool, taken float64, worse float64,
	count int) error {
	return history.ResampleTrials(ctx, w, root, micro, taken, worse, count)
}

// RunExperiment measures all configurations of the named experiment, interleaved, and writes a result. It resumes an
// interrupted run that has the same options. It blocks until every process that it started has exited. A missed
// performance target is not an error. Errors: ErrUsage, ErrBusy, ErrNoSpace, ErrStart, ErrViolation.
func RunExperiment(ctx context.Context, name string, opt Options, cfg ExperimentConfig) (_ *record.Run, err error) {
	return experiments.Run(ctx, name, opt, cfg)
}

// RunMaxrate searches for the highest rate that meets the SLO, and writes a result. It prints every rate that it tries,
// and the range that contains the highest rate. It resumes an interrupted search that has the same configuration. It
// blocks until every process that it started has exited. The result is returned even if the search is inconclusive.
// Errors: ErrUsage, ErrBusy, ErrNoSpace, ErrStart, ErrViolation, and ErrInvalid if no rate was confirmed or the load
// generator was the bottleneck.
func RunMaxrate(ctx context.Context, opt Options, cfg MaxrateConfig) (_ *record.Run, err error) {
	return ratesearch.Run(ctx, opt, cfg)
}

// RunSuite runs the standard produce benchmarks, writes a result directory and prints a table of results. Even if ctx
// is cancelled, it stops every process and removes its temporary data before it returns. Only one benchmark can run on
// a machine at a time. The result is returned even if the run failed or is invalid. Errors: ErrUsage, ErrBusy,
// ErrNoSpace, ErrStart, ErrViolation, ErrInvalid.
func RunSuite(ctx context.Context, opt Options, cfg SuiteConfig) (_ *record.Run, err error) {
	return benchmark.RunSuite(ctx, opt, cfg)
}

// RunTrials tests the gate by comparing cfg.Head with itself the given number of times. Each trial uses a new seed, and
// injects the regression cfg.Mutant if it is set. RunTrials appends each verdict to TrialsFile in the directory root.
// Each trial takes minutes. An interrupted trial is resumed by the next call. Errors: ErrTrials and the errors of
// Compare.
func RunTrials(ctx context.Context, opt Options, cfg CompareConfig, root string, count int) error {
	return history.RunTrials(ctx, opt, compare.Comparison{Request: cfg}, root, count)
}

// WriteTrials prints the verdict counts for each kind of gate trial. A second table breaks the counts down by workload,
// CPU steal limit and machine.
func WriteTrials(w io.Writer, lines []TrialLine) error {
	return history.WriteTrials(w, lines)
}

// Scoreboard measures one commit beside Apache Kafka and the floor, and generates the pages that show the figures. It
// takes hours, and resumes an interrupted call. The working directory must be the root of a checkout of dyno.
func Scoreboard(ctx context.Context, cfg ScoreboardConfig) error { return scoreboard.Run(ctx, cfg) }
