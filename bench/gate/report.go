package gate

import "math"

// ReportSchema identifies the format of verdict.json.
const ReportSchema = "dyno.gate/1"

// Report is the result of the timing gate or the counter gate. It can be rendered as a table, as verdict.json, as
// Markdown for a pull request (render_table_markdown.go) and as JUnit XML (render_junit.go).
type Report struct {
	Schema  string   `json:"schema"`
	Lane    string   `json:"lane"` // the kind of check; see CheckName
	Verdict Verdict  `json:"verdict"`
	Text    string   `json:"text"` // the verdict's reason, in a sentence
	Base    Side     `json:"base"`
	Head    Side     `json:"head"`
	Rows    []Row    `json:"rows"`
	Notes   []string `json:"notes,omitempty"` // additional remarks, one sentence each
}

// CheckName returns the display name of a kind of check, given the short code that Report.Lane stores. An unknown code
// is returned unchanged.
func CheckName(lane string) string {
	switch lane {
	case "x":
		return "counters"
	case "t":
		return "time"
	case "micro":
		return "time (--micro)"
	case "broker":
		return "time (dyno.yaml)"
	case "latency":
		return "latency (simulated time)"
	}
	return lane
}

// Side describes one of the two compared commits, base or head, or one of two compared clusters.
type Side struct {
	Name   string `json:"name"`   // a file, a revision or "this program"
	Commit string `json:"commit"` // "unknown" if the commit is not known
	Dirty  bool   `json:"dirty"`
	Go     string `json:"go,omitempty"`
	// Cluster describes the cluster in a comparison of clusters. Name is then A or B, and Commit is empty.
	Cluster string `json:"cluster,omitempty"`
}

// Row is the result for one metric. A pointer field is nil if the value is not available.
type Row struct {
	Name string   `json:"name"`
	Unit string   `json:"unit"`
	Base *float64 `json:"base"`
	Head *float64 `json:"head"`
	// Change is the relative change from the base commit to the head commit. For example, 0.02 is an increase of 2 %.
	Change *float64 `json:"change"`
	// Interval is the confidence interval of Change. It is nil for exact counts.
	Interval *[2]float64 `json:"interval,omitempty"`
	Verdict  Verdict     `json:"verdict"`
	Note     string      `json:"note,omitempty"`
	// Bound is the lowest value that the model of the latency check allows.
	Bound *float64 `json:"bound,omitempty"`
}

// unchangedMax is the relative change below which a passing metric is considered unchanged. It is not zero, because
// allocation counts of the same code vary slightly.
const unchangedMax = 0.0005

// Still reports whether the row's metric passed without a note and without a noticeable change.
func (r *Row) Still() bool {
	unchanged := r.Change == nil || math.Abs(*r.Change) < unchangedMax
	return r.Verdict == Pass && r.Note == "" && unchanged
}
