package conclusion

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dyno/bench/attribute"
	"dyno/bench/gate"
	"dyno/bench/record"
)

// These files hold the verdict of a comparison. They are written to the result's directory. They are also written to
// the top-level results directory, so that the latest verdict has a fixed path.
const (
	VerdictFile = "verdict.json"
	SummaryFile = "summary.md" // the verdict as Markdown, for a pull request
	JUnitFile   = "junit.xml"  // the verdict as JUnit XML, for a CI system
	// CountersFile contains the verdict on deterministic counters, if the caller of the comparison supplied one.
	CountersFile = "verdict-x.json"
)

// VerdictSchema identifies the format version of VerdictFile.
const VerdictSchema = "dyno.verdict/1"

// Verdict is the outcome of a comparison of two commits, or of two clusters.
type Verdict struct {
	Schema  string       `json:"schema"`
	Verdict gate.Verdict `json:"verdict"`
	Text    string       `json:"text"` // one sentence
	Lane    string       `json:"lane"`
	Base    string       `json:"base"` // Base and Head are commit hashes, or A and B if Clusters is set
	Head    string       `json:"head"`
	// Fingerprint identifies the machine.
	Fingerprint string `json:"fingerprint"`
	Identical   bool   `json:"identical"` // both commits build the same binary, so nothing was timed
	// the head commit had significantly more invalid runs than base
	Behind bool `json:"behind,omitempty"`
	// valid blocks of runs, including those that measure noise or confirm a regression
	Blocks   int            `json:"blocks"`
	Redone   int            `json:"redone"`         // blocks of runs that were discarded and repeated
	Work     string         `json:"work,omitempty"` // the benchmark's description of one run's workload
	Seed     uint64         `json:"seed,omitempty"`
	Metrics  []MetricResult `json:"metrics,omitempty"`
	Decision *gate.Decision `json:"decision,omitempty"` // nil if the decision rule was not applied
	Result   string         `json:"result,omitempty"`   // id of the result directory
	Notes    []string       `json:"notes,omitempty"`
	// Attribution names the functions that got slower. It is nil unless the profiles were analyzed.
	Attribution *attribute.Attribution `json:"attribution,omitempty"`
	// Clusters describes the compared clusters. It is nil in a comparison of commits.
	Clusters *Clusters `json:"clusters,omitempty"`

	Committed time.Time `json:"-"` // the timestamp of the head commit
}

// MetricResult contains the medians of one metric for the base and head commits. The medians cover all valid runs,
// except for the runs that compare the base commit with itself. The statistical evaluation is in Decision.Findings.
type MetricResult struct {
	Name string  `json:"name"`
	Unit string  `json:"unit"`
	Base float64 `json:"base"`
	Head float64 `json:"head"`
}

// Write atomically writes the verdict to path as indented JSON. It also writes SummaryFile and JUnitFile to the same
// directory.
func (v *Verdict) Write(path string) error {
	raw, err := json.MarshalIndent(v, "", "\t")
	junit, junitErr := v.Report().JUnit()
	summary := v.Report().Markdown()
	if v.Attribution != nil {
		summary = append(summary, "\n"+v.Attribution.Markdown()...)
	}
	dir := filepath.Dir(path)
	err = errors.Join(err, junitErr, os.MkdirAll(dir, 0o755))
	for _, f := range []struct {
		path string
		text []byte
	}{{path, append(raw, '\n')}, {filepath.Join(dir, SummaryFile), summary}, {filepath.Join(dir, JUnitFile), junit}} {
		if err == nil { // Do not write a summary if the verdict could not be written.
			err = record.WriteWhole(f.path, f.text)
		}
	}
	if err != nil {
		return fmt.Errorf("write the verdict: %w", err)
	}
	return nil
}

// Report converts the verdict to the report format that all checks of the regression gate share.
func (v *Verdict) Report() *gate.Report {
	r := &gate.Report{Schema: gate.ReportSchema, Lane: v.Lane, Verdict: v.Verdict, Text: v.Text,
		Base: gate.Side{Name: "base", Commit: v.Base}, Head: gate.Side{Name: "head", Commit: v.Head}, Notes: v.Notes}
	if c := v.Clusters; c != nil {
		r.Base, r.Head = gate.Side{Name: "A", Cluster: c.A}, gate.Side{Name: "B", Cluster: c.B}
		r.Notes = slices.Concat(v.Conditions(), v.Notes)
	}
	for i := range v.Metrics {
		r.Rows = append(r.Rows, v.row(&v.Metrics[i]))
	}
	if v.Decision != nil && v.Decision.Tails != nil {
		t := v.Decision.Tails
		r.Rows = append(r.Rows, gate.Row{Name: "stalls", Unit: "blocks", Base: new(float64(t.Base.Stalls)),
			Head: new(float64(t.Head.Stalls)), Verdict: t.Stalls})
		if t.Pooled != "" {
			r.Rows = append(r.Rows, gate.Row{Name: "pooled_p99_ms", Unit: "ms", Base: &t.Base.P99MS,
				Head: &t.Head.P99MS, Change: new(t.Head.P99MS/t.Base.P99MS - 1), Verdict: t.Pooled})
		}
	}
	return r
}

// row returns the report row of one metric.
func (v *Verdict) row(m *MetricResult) gate.Row {
	row := gate.Row{Name: m.Name, Unit: m.Unit, Base: &m.Base, Head: &m.Head, Verdict: gate.Advisory,
		Note: "informational"}
	if m.Unit == "ns" {
		row.Unit = "ms"
		row.Base = new(m.Base / 1e6)
		row.Head = new(m.Head / 1e6)
	}
	if m.Base > 0 {
		change := m.Head/m.Base - 1
		row.Change = &change
	}
	if v.Decision == nil || v.Decision.Look == 0 {
		row.Note = "not judged"
		return row
	}
	f, by, ok := v.Found(m.Name)
	if !ok {
		return row
	}
	low, high := IntervalOf(f, by)
	row.Change = new(Relative(by, f.Change))
	row.Interval = &[2]float64{low, high}
	row.Note = ""
	row.Verdict = cmp.Or(map[string]gate.Verdict{WordWorse: gate.Fail, wordBetter: gate.Improved,
		WordBounded: gate.Pass}[FindingWord(f)], gate.Inconclusive)
	return row
}

// Found returns the statistical result for a metric, and the thresholds against which the metric is judged.
func (v *Verdict) Found(metric string) (_ gate.Finding, _ gate.Metric, ok bool) {
	if v.Decision != nil && v.Decision.Look > 0 {
		for i, f := range v.Decision.Findings {
			if f.Metric == metric {
				return f, v.Decision.Rule.Metrics[i], true
			}
		}
	}
	return gate.Finding{}, gate.Metric{}, false
}

const WordWorse, wordBetter, WordBounded = "worse", "better", "within its limit"

// FindingWord describes the verdict on one metric in a few words.
func FindingWord(f gate.Finding) string {
	switch {
	case f.Confirmed:
		return WordWorse
	case f.Candidate:
		return "worse, not confirmed"
	case f.Improved:
		return wordBetter
	case f.Bounded:
		return WordBounded
	}
	return "undecided"
}
