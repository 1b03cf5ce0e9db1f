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
	// BisectConfig is one search for the commit that made something worse.
	BisectConfig = bisect.Config
	// BisectResult is the end of a search: the commits of which the first is to blame, one of them if all that mattered could be judged.
	BisectResult = bisect.Result
	// Bound is one demand of an SLO: a quantile of the response, counted from the intended start, is at most AtMost.
	Bound = ratesearch.Bound
	// Cell is one configuration: either a fixed amount of work, in as many processes as it has jobs, or whatever its Measure does with a cluster.
	Cell = lab.Cell
	// CompareConfig is one comparison of two commits.
	CompareConfig = compare.Request
	// Experiment is a question that can be answered wrongly: its cells, what each ratio must reach and each measure must keep, and what was expected before it ran.
	Experiment = lab.Experiment
	// ExperimentConfig chooses how an experiment runs.
	ExperimentConfig = lab.ExperimentConfig
	// Fault ends a comparison by a fault of what was compared or of how: paired.ErrViolation, paired.ErrHarness, gate.ErrEvidence.
	Fault = compare.Fault
	// Interrupted is an experiment or a comparison that ended early.
	Interrupted = lab.Interrupted
	// Judged is what one commit came to.
	Judged = bisect.Judged
	// MaxrateConfig is one search for the largest rate that keeps an SLO.
	MaxrateConfig = ratesearch.Config
	// Mutant is one way to build a broker that does more than it must, to prove that the gate stops it.
	Mutant = compare.Mutant
	// Options says where a lab works and speaks.
	Options = lab.Options
	// SuiteConfig is one run of a suite.
	SuiteConfig = benchmark.SuiteConfig
	// Task is the work of one process of a cell.
	Task = lab.Task
	// TrialCount sums up the trials of one kind.
	TrialCount = history.TrialCount
	// TrialLine is one comparison of a commit with itself, linked anew for each block: as it is, where every FAIL is a false alarm, or with a mutant in head, where every PASS is a miss.
	TrialLine = history.TrialLine
)

const (
	// after each comparison
	AttributeAlways = compare.AttributeAlways
	// after a FAIL
	AttributeFail  = compare.AttributeFail
	AttributeNever = compare.AttributeNever
	// TrialBegun stands for the verdict of a trial that is not over, or never was.
	TrialBegun = history.TrialBegun
	// TrialError stands for the verdict of a trial that ended with an error of what was
	// tried: base broke a promise, or the comparison its own rules. It is an alarm that the
	// gate does not call one.
	TrialError = history.TrialError
	// TrialsFile lists every trial of the gate itself, oldest first, below the root of
	// recorded results.
	TrialsFile = history.TrialsFile
)

var (
	// ErrBusy means another lab runs on this machine, or the machine is too
	// busy for a run that is meant to be recorded.
	ErrBusy = process.ErrBusy
	// ErrInvalid means the run ended but says nothing about the system: the
	// generator or the machine was the bottleneck, or the system fell silent.
	ErrInvalid = process.ErrInvalid
	// ErrNoSpace means the disk cannot hold the run, before or during it.
	ErrNoSpace = process.ErrNoSpace
	// ErrNotWorse means that head is not worse than base, as far as could be seen.
	ErrNotWorse = bisect.ErrNotWorse
	// ErrStart means a process of the run could not be started or did not
	// become ready.
	ErrStart = process.ErrStart
	// ErrTrials means that the file of trials cannot be used.
	ErrTrials = history.ErrTrials
	// ErrUsage means the request itself is wrong.
	ErrUsage = process.ErrUsage
	// ErrViolation means the system under test broke a promise: a record was
	// lost, duplicated, reordered or corrupted.
	ErrViolation = process.ErrViolation
	// Mutants are all that cost or wait. Those that break a promise are no matter of the
	// gate: crash tests and simulations find them.
	Mutants = compare.Mutants
)

// Bisect finds the first commit after base, along first parents, that made head worse,
// and tells each step. It looks for something that head fails by, a counter or
// else a time, and follows that one metric. The checkout is left alone: commits are
// built in trees that are gone when it returns. It blocks, for minutes a step where it
// measures time. Errors: ErrUsage, ErrNotWorse, those of bench/build and Compare.
func Bisect(ctx context.Context, opt Options, cfg BisectConfig) (*BisectResult, error) {
	return bisect.Run(ctx, opt, cfg)
}

// BisectStep judges head alone, as `git bisect run` asks for one commit: Bad if the counters
// or the time say so, Good if both do, otherwise what kept it from an answer. It blocks for
// minutes where it measures time. Errors: ErrUsage, those of bench/build and Compare.
func BisectStep(ctx context.Context, opt Options, cfg BisectConfig) (Judged, error) {
	return bisect.Step(ctx, opt, cfg)
}

// Compare builds two commits and runs their programs against each other in paired
// blocks until the rule decides, writes a result and prints it. This program is the
// measuring side for both; only what is measured comes from the two builds. It
// blocks for minutes, until everything it started has ended and everything it built
// is gone, also when ctx is cancelled: the blocks that were measured stay in a
// ledger, and the same call goes on from there. Errors: ErrUsage, ErrBusy,
// ErrNoSpace, ErrStart, a *Fault, an *Interrupted, those of bench/build and
// bench/paired.
func Compare(ctx context.Context, opt Options, cfg CompareConfig) (_ *Verdict, err error) {
	return compare.Run(ctx, opt, compare.Comparison{Request: cfg})
}

// CountTrials sums up by benchmark, deciding metric, mutant, work, limit of steal and machine, in
// the order in which the kinds first appear.
func CountTrials(lines []TrialLine) (counts []*TrialCount) {
	return history.CountTrials(lines)
}

// Experiments lists the names RunExperiment knows, sorted.
func Experiments() []string {
	return experiments.Experiments()
}

// ForgetVerdict removes what an earlier comparison wrote into the root of the results, so
// that nobody takes it for the word of one that comes to none. The results themselves and
// every ledger stay. Compare calls it; so does who refuses a comparison before that.
func ForgetVerdict(opt Options) error {
	return compare.ForgetVerdict(opt)
}

// Gate is the comparison that decides whether a commit may pass: the one that anybody makes.
func Gate(base string, head string) CompareConfig {
	return CompareConfig{Base: base, Head: head}
}

// ParseBound reads a demand such as p99=10ms. Error: ErrUsage.
func ParseBound(text string) (Bound, error) {
	return ratesearch.ParseBound(text)
}

// ParseShare reads a share such as 5% or 0.05. Error: ErrUsage.
func ParseShare(text string) (float64, error) {
	return ratesearch.ParseShare(text)
}

// Purpose says in one line what an experiment that Experiments lists is for.
func Purpose(name string) string {
	return experiments.Purpose(name)
}

// ReadSettings reads settings of brokers that are to be compared. It refuses, before half
// an hour of measuring, what is none, and what no result could state. Error: ErrUsage.
func ReadSettings(file string) (string, error) {
	return compare.ReadSettings(file)
}

// ReadTrials reads all lines below root; none where there is no file. Error: ErrTrials,
// with the line.
func ReadTrials(root string) ([]TrialLine, error) {
	return history.ReadTrials(root)
}

// RecordHistory compares a commit with the reference that root names and adds a line to
// its history, whatever the verdict; only an unfit machine and a broken promise add
// none. cfg.Base is filled in. It blocks like Compare. Errors: ErrHistory, those of
// Compare.
func RecordHistory(ctx context.Context, opt Options, cfg CompareConfig, root string) (*HistoryLine, error) {
	return history.Record(ctx, opt, compare.Comparison{Request: cfg}, root)
}

// ResampleTrials draws count comparisons from the recorded blocks of a benchmark, see readBlocks
// and resample, and writes how they fell: of equal programs, and with each metric in turn
// made worse by the fraction worse. It blocks for some 50 ms a comparison. Error: ErrTrials.
func ResampleTrials(ctx context.Context, w io.Writer, root string, micro bool, taken float64, worse float64, count int) error {
	return history.ResampleTrials(ctx, w, root, micro, taken, worse, count)
}

// RunExperiment runs every cell of the named experiment, all configurations interleaved,
// and writes a result. It goes on where an interrupted run of the same
// configuration stopped. It blocks until everything it started has ended. A
// missed target is an answer, not an error. Errors: ErrUsage, ErrBusy,
// ErrNoSpace, ErrStart, ErrViolation.
func RunExperiment(ctx context.Context, name string, opt Options, cfg ExperimentConfig) (_ *record.Run, err error) {
	return experiments.Run(ctx, name, opt, cfg)
}

// RunMaxrate searches for the largest rate at which the SLO holds, prints the
// interval with every trial, and writes a result. It blocks until everything that it
// started has ended, and goes on where an interrupted search of the same
// configuration stopped. The run is returned also where it is no answer. Errors:
// ErrUsage, ErrBusy, ErrNoSpace, ErrStart, ErrViolation; ErrInvalid where no rate was
// confirmed or the generator was the limit.
func RunMaxrate(ctx context.Context, opt Options, cfg MaxrateConfig) (_ *record.Run, err error) {
	return ratesearch.Run(ctx, opt, cfg)
}

// RunSuite measures the suite `produce`, writes a result directory and prints
// the table. It blocks until everything it started has ended, also when ctx is
// cancelled; nothing is left behind then. One lab runs per machine. The run is
// returned also when it is not good. Errors: ErrUsage, ErrBusy, ErrNoSpace,
// ErrStart, ErrViolation, ErrInvalid.
func RunSuite(ctx context.Context, opt Options, cfg SuiteConfig) (_ *record.Run, err error) {
	return benchmark.RunSuite(ctx, opt, cfg)
}

// RunTrials judges cfg.Head against itself count times, with the mutant of cfg where
// there is one and a fresh seed for each, and adds a line for each verdict to
// TrialsFile below root. It blocks for minutes a trial. After an interruption the trial that was
// cut off goes on where it stopped. Errors: ErrTrials, those of Compare.
func RunTrials(ctx context.Context, opt Options, cfg CompareConfig, root string, count int) error {
	return history.RunTrials(ctx, opt, compare.Comparison{Request: cfg}, root, count)
}

// WriteTrials prints the counts as they fell: by what was tried, then apart by work, limit
// of steal and machine.
func WriteTrials(w io.Writer, lines []TrialLine) error {
	return history.WriteTrials(w, lines)
}
