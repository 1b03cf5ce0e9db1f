package bench

import (
	"io"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/history"
	"dyno/bench/internal/report"
	"dyno/bench/record"
)

type (
	// Goal is something promised: a ratio between two configurations of one run (Against and AtLeast), or, without Against, a bound on what one measures (AtMost).
	Goal = conclusion.Goal
	// HistoryLine is one commit against the reference, both measured at the same time on the same machine: a slower machine does not break the series.
	HistoryLine = history.Line
	// MetricResult is one quantity of both sides: medians of all runs that count, but not of A/A blocks.
	MetricResult = conclusion.MetricResult
	// Trend is one metric of one benchmark over all commits that were compared with one reference.
	Trend = history.Trend
	// Verdict is what a comparison says.
	Verdict = conclusion.Verdict
)

const (
	// CountersFile is the name of the verdict on exact counters that a comparison was asked
	// to keep in its result.
	CountersFile = conclusion.CountersFile
	// one line a comparison, oldest first
	HistoryFile = history.File
	// HistoryPage is the name of the drawn history, beside HistoryFile.
	HistoryPage = history.Page
	// JUnitFile is the name of a verdict as JUnit XML, for a CI system, beside it.
	JUnitFile = conclusion.JUnitFile
	// begins with the hash of the commit that all are compared with
	ReferenceFile = history.ReferenceFile
	// SummaryFile is the name of a verdict as Markdown, for a pull request: beside each
	// VerdictFile.
	SummaryFile = conclusion.SummaryFile
	// VerdictFile is the name of a written Verdict: in the result, and in the root of
	// the results for whoever only wants the last one.
	VerdictFile = conclusion.VerdictFile
)

var (
	// ErrHistory means that a file of the history cannot be used.
	ErrHistory = history.ErrHistory
)

// Behind says of each commit that could not do what its reference does, and so has no
// ratios.
func Behind(lines []HistoryLine) (said []string) {
	return history.Behind(lines)
}

// ReadHistory reads all lines below root; none where there is no file. Error:
// ErrHistory, with the line.
func ReadHistory(root string) ([]HistoryLine, error) {
	return history.Read(root)
}

// Trends sorts a history into series, in the order of their commits, and finds where each
// moved to another level.
func Trends(lines []HistoryLine) (trends []*Trend) {
	return history.Trends(lines)
}

// WriteHistoryPage draws the trends, and says what Behind does, into a page below root
// that needs nothing else, and returns its path.
func WriteHistoryPage(root string, trends []*Trend, behind []string) (string, error) {
	return history.WritePage(root, trends, behind)
}

// WriteIndex writes index.html into the directory into: a table of the results, the
// newest first, with links to their reports relative to that directory, and the trends
// where there are any. It returns the page's path.
func WriteIndex(into string, entries []record.Entry, trends []*Trend) (string, error) {
	return history.WriteIndex(into, entries, trends)
}

// Brief is a result in one row of a list: its verdict, records/s and p99 of a benchmark, by how
// much head is worse in a comparison, and a sentence; "" where it has none.
type Brief = conclusion.Brief

// BriefOf is the row of a result that could be read.
func BriefOf(e record.Entry) (Brief, error) {
	return report.Brief(e)
}

// WriteReport draws report.html of the result in dir from its other files, and from
// the profiles of the same id where there are any, and returns its path. The file is
// whole by itself: no network, no script. It may be drawn again at any time. Errors:
// record.ErrNotResult, ErrSchema, ErrInvalid.
func WriteReport(dir string) (string, error) {
	return report.Write(dir)
}

// WriteReportAgainst is WriteReport with what differs from the result in other: the
// environment, the configuration, and where both have a CPU profile what a record
// costs in which function. The comparison of two commits is `dyno compare`; this only
// shows where to look. With other "" it is WriteReport.
func WriteReportAgainst(dir string, other string) (string, error) {
	return report.WriteReportAgainst(dir, other)
}

// ErrNoChart means that a result does not have the chart that was asked for.
var ErrNoChart = report.ErrNoChart

// WriteChart writes a chart of throughput over time of the result in dir to path, as a stand-alone SVG file. An
// empty name selects the first chart. Errors: ErrNoChart and the errors of record.Open.
func WriteChart(dir, name, path string) error { return report.WriteChart(dir, name, path) }

// WriteTrends prints a history: each series' latest ratio, and where it changed.
func WriteTrends(w io.Writer, trends []*Trend) error {
	return history.WriteTrends(w, trends)
}
