package conclusion

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/loadgen"
)

// quantileNames lists the latency quantiles that every result shows. An SLO can also limit loadgen.FurtherQuantiles.
var quantileNames = []string{"p50", "p90", "p99", "p999", "max"}

// Quantile returns the named quantile in ns. The name must be in quantileNames.
func Quantile(q *loadgen.Quantiles, name string) int64 {
	return []int64{q.P50, q.P90, q.P99, q.P999, q.Max}[slices.Index(quantileNames, name)]
}

// ResponseQuantile returns a quantile of the response time in ns. The name must come from ParseQuantileLimit.
func ResponseQuantile(r *loadgen.Report, d *loadgen.Detail, name string) int64 {
	if slices.Contains(quantileNames, name) {
		return Quantile(r.Response, name)
	}
	return d.Percentiles["response_"+name]
}

// percentileOf returns the percentile of a quantile's name, or 0 if an SLO cannot limit that quantile.
func percentileOf(name string) float64 {
	if i := slices.Index(quantileNames, name); i >= 0 {
		return []float64{50, 90, 99, 99.9, 100}[i]
	}
	return loadgen.FurtherQuantiles()[name]
}

// ParseQuantileLimit parses a limit on a latency quantile, such as p99=10ms.
func ParseQuantileLimit(text string) (name string, atMost time.Duration, err error) {
	name, value, _ := strings.Cut(text, "=")
	name = strings.Replace(strings.ToLower(name), "p99.", "p99", 1) // p99.9 is p999
	atMost, err = time.ParseDuration(value)
	if percentileOf(name) == 0 || err != nil || atMost <= 0 {
		return "", 0, errors.New("want QUANTILE=TIME, such as p99=10ms; quantiles are p50, p75, p90, p95, p98, p99, " +
			"p99.5, p99.9, p99.95, p99.99, p99.999 and max")
	}
	return name, atMost, nil
}

// Limit is one condition of the SLO of a load. It is a lower limit if Figure is "rate", and an upper limit otherwise.
type Limit struct {
	Text   string  `json:"text"`   // as the user wrote it
	Figure string  `json:"figure"` // a LoadFigure.Name
	Limit  float64 `json:"limit"`  // in the figure's unit
}

// ParseLimit parses a condition such as p99=10ms, e2e-p99=50ms, rate=0.99, errors=0 or lag=1000. It rejects a condition
// that a load with the given configuration cannot measure.
func ParseLimit(text string, cfg *loadgen.Config) (Limit, error) {
	name, value, _ := strings.Cut(strings.ToLower(text), "=")
	l := Limit{Text: text, Figure: name}
	switch name {
	case "rate":
		digits, percent := strings.CutSuffix(value, "%")
		share, err := strconv.ParseFloat(digits, 64)
		if percent {
			share /= 100
		}
		if l.Limit = share; err != nil || !(share > 0 && share <= 1) {
			return l, fmt.Errorf("--slo %q: want a share of the requested rate between 0 and 1, such as rate=0.99",
				text)
		}
	case "errors", "lag", "duplicated", "reordered":
		n, err := strconv.ParseUint(value, 10, 63)
		if l.Limit = float64(n); err != nil {
			return l, fmt.Errorf("--slo %q: want a number of records, such as %s=0", text, name)
		}
	default:
		rest, e2e := strings.CutPrefix(strings.ToLower(text), "e2e-")
		quantile, atMost, err := ParseQuantileLimit(rest)
		if err != nil {
			return l, fmt.Errorf("--slo %q: %w; other limits are e2e-QUANTILE=TIME, rate=SHARE, errors=RECORDS, "+
				"lag=RECORDS, duplicated=RECORDS and reordered=RECORDS", text, err)
		}
		l.Figure, l.Limit = "response_"+quantile, float64(atMost)
		if e2e {
			l.Figure = "e2e_" + quantile
		}
	}
	if why := l.unmeasurable(cfg); why != "" {
		return l, fmt.Errorf("--slo %q cannot be measured: %s", text, why)
	}
	return l, nil
}

// unmeasurable says why a load with the given configuration cannot measure the limit's figure, or returns "".
func (l *Limit) unmeasurable(cfg *loadgen.Config) string {
	switch kind, _, _ := strings.Cut(l.Figure, "_"); {
	case kind == "response" && cfg.Acks == loadgen.AcksNone:
		return "with --acks 0, brokers send no responses"
	case kind == "rate" && cfg.Rate == 0:
		return "the load requests no rate; add --rate"
	case (kind == "e2e" || kind == "lag") && cfg.Consumers == 0 && cfg.Groups == 0 && cfg.Pipeline.Topic == "":
		return "the load has no consumers; add --consumers or --groups"
	case slices.Contains(faults, kind) && !cfg.Verify && !cfg.VerifyLive && cfg.Pipeline.Topic == "":
		return "the load verifies no records; add --verify"
	}
	return ""
}

// JudgedLimit is a limit and its outcome. A limit whose figure was not measured is not met.
type JudgedLimit struct {
	Limit
	Value *float64 `json:"value"` // nil if the figure was not measured
	Met   bool     `json:"met"`
	Found string   `json:"found"` // the measured value in words
}

func (l Limit) judge(figures []LoadFigure) JudgedLimit {
	f, measured := FindFigure(figures, l.Figure)
	if !measured {
		why := "not measured"
		if strings.HasPrefix(l.Figure, "e2e_") {
			why += ", because the consumers did not receive every record"
		}
		return JudgedLimit{Limit: l, Found: why}
	}
	met := f.Value <= l.Limit
	if f.Better == "higher" {
		met = f.Value >= l.Limit
	}
	return JudgedLimit{Limit: l, Value: &f.Value, Met: met, Found: fmt.Sprintf("%s: %s", f.Title, f)}
}
