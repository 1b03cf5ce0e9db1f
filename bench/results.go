package bench

import (
	"io"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/history"
	"dyno/bench/internal/report"
	"dyno/bench/record"
	"dyno/loadgen"
)

type (
	// Goal is a performance target of an experiment. If Against is set, AtLeast or AtMost limits the ratio of two
	// configurations of one run. Otherwise AtMost is an upper bound on a measurement.
	Goal = conclusion.Goal
	// HistoryLine is the comparison of one commit with the reference commit. Both are measured together on the same
	// machine, so the history does not depend on the machine's speed.
	HistoryLine = history.Line
	// MetricResult holds the medians of one metric for the base and head commits. It covers all valid runs, except the
	// runs that compare the base commit with itself.
	MetricResult = conclusion.MetricResult
	// Trend is the history of one benchmark metric over all commits that were compared with the same reference commit.
	Trend = history.Trend
	// Verdict is the outcome of a performance comparison of two commits.
	Verdict = conclusion.Verdict
)

const (
	// CountersFile names the file that stores the counter gate's verdict, if that verdict was passed to the comparison.
	CountersFile = conclusion.CountersFile
	// HistoryFile names the file that records each comparison with the reference commit, one per line, oldest first.
	HistoryFile = history.File
	// HistoryPage is the HTML rendering of the history, stored next to HistoryFile.
	HistoryPage = history.Page
	// JUnitFile is the verdict as JUnit XML for CI systems, stored next to VerdictFile.
	JUnitFile = conclusion.JUnitFile
	// ReferenceFile names the file that starts with the hash of the reference commit. The history compares all other
	// commits with that commit.
	ReferenceFile = history.ReferenceFile
	// SummaryFile is the verdict as Markdown for a pull request, stored next to each VerdictFile.
	SummaryFile = conclusion.SummaryFile
	// VerdictFile is the file that holds a Verdict. It is written to the result directory, and the latest verdict is
	// also written to the results root.
	VerdictFile = conclusion.VerdictFile
)

var (
	// ErrHistory means that a history file is unusable.
	ErrHistory = history.ErrHistory
)

// Behind returns a message for each commit that could not keep up with the workload chosen for the reference commit.
// The history has no performance ratios for such commits.
func Behind(lines []HistoryLine) (said []string) {
	return history.Behind(lines)
}

// ReadHistory reads the history file in root. It returns no lines if the file does not exist. Error: ErrHistory, which
// names the invalid line.
func ReadHistory(root string) ([]HistoryLine, error) {
	return history.Read(root)
}

// Trends splits the benchmark history into series in commit order, and finds the change points of each series.
func Trends(lines []HistoryLine) (trends []*Trend) {
	return history.Trends(lines)
}

// WriteHistoryPage writes a self-contained HTML page to the directory root, and returns the page's path. The page shows
// the trends and the messages that the function Behind returned.
func WriteHistoryPage(root string, trends []*Trend, behind []string) (string, error) {
	return history.WritePage(root, trends, behind)
}

// WriteIndex writes index.html to the given directory and returns the path of the file. The page lists the results,
// newest first, with relative links to their reports. It also shows the trends, if any.
func WriteIndex(into string, entries []record.Entry, trends []*Trend) (string, error) {
	return history.WriteIndex(into, entries, trends)
}

// Brief is a one-row summary of a result. It holds the verdict and one sentence of text. It also holds the throughput
// and p99 of a benchmark, or the regression that a comparison found. Fields that do not apply are empty.
type Brief = conclusion.Brief

// BriefOf returns the summary row of a readable result.
func BriefOf(e record.Entry) (Brief, error) {
	return report.Brief(e)
}

// WriteReport renders report.html for the result in dir and returns its path. It uses the result's files and any
// profiles with the same ID. The report is self-contained and needs no network or scripts. It can be regenerated at any
// time. For the directory of a load, WriteReport also renders bench.txt, junit.xml and summary.md. Errors:
// record.ErrNotResult, ErrSchema, ErrInvalid.
func WriteReport(dir string) (string, error) {
	return report.Write(dir)
}

// WriteReportAgainst is like WriteReport, but also compares the result with a second result in the directory named by
// other. It compares the environment and the configuration. If both results have a CPU profile, it also compares each
// function's CPU time per record. The differences are only a hint; use `dyno compare` for a verdict on two commits. If
// other is "", WriteReportAgainst is equivalent to WriteReport.
func WriteReportAgainst(dir string, other string) (string, error) {
	return report.WriteReportAgainst(dir, other)
}

type (
	// LoadLimit is one condition of the SLO of `dyno load`.
	LoadLimit = conclusion.Limit
	// LoadOutcome holds the violation, the failure and the judged limits of a load.
	LoadOutcome = conclusion.LoadOutcome
)

// ParseLoadLimit parses a condition such as p99<10ms, e2e-p99=50ms, rate=0.99, errors=0 or recovery=10s. It rejects
// a condition that a load with the given configuration cannot measure.
func ParseLoadLimit(text string, cfg *loadgen.Config) (LoadLimit, error) {
	return conclusion.ParseLimit(text, cfg)
}

// JudgeLoad judges the result of a load against the limits. err is the error that ended the run, or nil.
func JudgeLoad(r *loadgen.Result, limits []LoadLimit, err error) *LoadOutcome {
	return conclusion.JudgeLoad(r, limits, err)
}

// GuardLoad returns a function for loadgen.Config.Watch that stops a load once one of the limits has been missed in
// every second for the given time. JudgeLoad then counts that limit as missed.
func GuardLoad(limits []LoadLimit, patience time.Duration) func(*loadgen.Second) string {
	return conclusion.Guard(limits, patience)
}

// WriteLoad writes the measurements of a load, its outcome and its reports to dir.
func WriteLoad(dir string, r *loadgen.Result, outcome *LoadOutcome) error {
	return report.SaveLoad(dir, r, outcome)
}

// LoadFiles returns the names of all files that WriteLoad may write.
func LoadFiles() []string { return append(loadgen.Files(), report.LoadFiles...) }

// ErrNoChart means that a result does not have the chart that was asked for.
var ErrNoChart = report.ErrNoChart

// WriteChart plots the throughput of the result in dir, and writes the chart to path as a stand-alone SVG
// file. An empty name selects the first chart. Errors: ErrNoChart and the errors of record.Open.
func WriteChart(dir, name, path string) error { return report.WriteChart(dir, name, path) }

// WriteTrends prints each trend's change points and its latest ratio to the reference commit.
func WriteTrends(w io.Writer, trends []*Trend) error {
	return history.WriteTrends(w, trends)
}
