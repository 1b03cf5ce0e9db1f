// Package history tracks results over time. It records each commit's performance relative to a pinned reference commit,
// runs trials that test the regression gate itself, and writes the index of all results.
package history

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"dyno/bench/gate"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// These files hold the performance history, in the top-level results directory. The reference commit, with which all
// other commits are compared, changes only when someone edits ReferenceFile. In particular, a faster commit does not
// become the new reference.
const (
	ReferenceFile = "REFERENCE"     // its first line is the hash of the reference commit
	File          = "history.jsonl" // one line per comparison, oldest first
)

const schema = "dyno.history/1"

// Line is one entry of the performance history, which compares a commit with the reference commit. Both commits are
// measured at the same time on the same machine, so a slower machine affects both of them.
type Line struct {
	Schema      string    `json:"schema"`
	At          time.Time `json:"at"`
	Lane        string    `json:"lane"`
	Reference   string    `json:"reference"` // Reference and Commit are commit hashes
	Commit      string    `json:"commit"`
	Fingerprint string    `json:"fingerprint"`
	Work        string    `json:"work,omitempty"` // description of one run's workload; absent in old entries
	Blocks      int       `json:"blocks"`
	// Committed is the commit's timestamp, which orders the points of a trend. It is absent in old entries.
	Committed time.Time    `json:"committed,omitzero"`
	Verdict   gate.Verdict `json:"verdict"` // informational only; a FAIL here blocks nothing
	// Ratios maps each metric to the factor by which the commit is worse than the reference. For example, 1.25 means
	// 25 % more cost or 20 % less throughput. Ratios is empty if Behind is set, which means that the commit had
	// significantly more invalid runs than the reference.
	Ratios map[string]float64 `json:"ratios"`
	Behind bool               `json:"behind,omitempty"`
	Result string             `json:"result,omitempty"` // ID of the result directory, if stored next to the history
}

// ErrHistory means that the performance history or its reference commit cannot be read or updated.
var ErrHistory = errors.New("history")

// Read reads the performance history from the directory root. It returns no lines if the file does not exist. Errors
// wrap ErrHistory and include the number of the invalid line.
func Read(root string) ([]Line, error) {
	lines, err := record.ReadLines(filepath.Join(root, File), (*Line).check)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrHistory, err)
	}
	return lines, nil
}

func (l *Line) check() error {
	for name, r := range l.Ratios {
		if !(r > 0) {
			return fmt.Errorf("ratio of %s is %v, but must be positive", name, r)
		}
	}
	return record.WantSchema(l.Schema, schema)
}

// trendSeed seeds the permutation test that finds change points, so that a history always shows the same changes.
const trendSeed = 1

// Trend is the time series of one benchmark metric, over all commits that were compared with the same reference commit.
// A new reference commit starts a new trend. A new workload also starts a new trend, because the same absolute cost is
// then a different share of the total cost.
type Trend struct {
	work                    string
	Lane, Reference, Metric string
	Commits                 []string
	Ratios                  []float64 // as in Line: above 1 is worse
	Changes                 []stats.Change
}

// isThroughput reports whether higher values are better. A Line stores only the name of a metric.
func (t *Trend) isThroughput() bool { return strings.HasSuffix(t.Metric, "_per_s") }

// shown returns the trend for display, with each ratio as the commit's value divided by the reference's value.
func (t *Trend) shown() *Trend {
	if !t.isThroughput() {
		return t
	}
	s := *t
	s.Ratios, s.Changes = nil, nil
	for _, r := range t.Ratios {
		s.Ratios = append(s.Ratios, 1/r)
	}
	for _, c := range t.Changes {
		c.Before, c.After = 1/c.Before, 1/c.After
		s.Changes = append(s.Changes, c)
	}
	return &s
}

// Trends groups a history into trends ordered by commit time, and finds the change points of each trend.
func Trends(lines []Line) (trends []*Trend) {
	for _, l := range slices.SortedStableFunc(slices.Values(lines), byCommit) {
		for _, name := range slices.Sorted(maps.Keys(l.Ratios)) {
			at := slices.IndexFunc(trends, func(t *Trend) bool {
				sameSeries := t.Lane == l.Lane && t.Reference == l.Reference && t.Metric == name
				compatibleWork := t.work == l.Work || t.work == "" || l.Work == ""
				return sameSeries && compatibleWork
			})
			if at < 0 {
				at = len(trends)
				trends = append(trends, &Trend{Lane: l.Lane, Reference: l.Reference, Metric: name})
			}
			t := trends[at]
			t.work = cmp.Or(t.work, l.Work)
			t.Commits, t.Ratios = append(t.Commits, l.Commit), append(t.Ratios, l.Ratios[name])
		}
	}
	for _, t := range trends {
		t.Changes = stats.Changes(t.Ratios, trendSeed)
	}
	return trends
}

// byCommit orders history entries by commit time rather than by measurement time.
func byCommit(a, b Line) int { return a.commitTime().Compare(b.commitTime()) }

func (l *Line) commitTime() time.Time {
	if l.Committed.IsZero() {
		return l.At
	}
	return l.Committed
}

// Behind returns a message for each commit that has no ratios because it could not run the reference commit's workload.
func Behind(lines []Line) (said []string) {
	for _, l := range slices.SortedStableFunc(slices.Values(lines), byCommit) {
		if l.Behind {
			said = append(said, fmt.Sprintf("%.10s cannot run the workload of the reference %.10s (%s)", l.Commit,
				l.Reference, gate.CheckName(l.Lane)))
		}
	}
	return said
}

// WriteTrends prints each trend's change points and its latest ratio to the reference commit.
func WriteTrends(w io.Writer, trends []*Trend) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "check\tmetric\treference\tcommits\tlatest\tchanged")
	for _, s := range trends {
		s = s.shown()
		last := len(s.Ratios) - 1
		fmt.Fprintf(t, "%s\t%s\t%.10s\t%d\t%.3f\t", gate.CheckName(s.Lane), s.Metric, s.Reference, last+1,
			s.Ratios[last])
		switch {
		case len(s.Changes) > 0:
		case last+1 < stats.ChangesLeast:
			fmt.Fprintf(t, "too few commits: need at least %d", stats.ChangesLeast)
		default:
			fmt.Fprint(t, "-")
		}
		for i, c := range s.Changes {
			if i > 0 {
				fmt.Fprint(t, "; ")
			}
			fmt.Fprintf(t, "%+.1f %% at %.10s (p %.2g)", 100*c.Size(), s.Commits[c.At], c.P)
		}
		fmt.Fprintln(t)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintln(w, "A ratio is the commit's value divided by the reference's, measured at the same time. "+
		"Above 1 is worse, except for a throughput.\n"+
		"A change is reported if it has p <= 0.001, a size of at least 2 %, and five commits on each side.")
	return err
}
