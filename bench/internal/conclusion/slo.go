package conclusion

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/bench/record"
	"dyno/internal/setting"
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

// splitLimit splits a condition such as p99<=10ms into its name, its operator and its value.
func splitLimit(text string) (name, operator, value string) {
	text = strings.ToLower(strings.ReplaceAll(text, " ", ""))
	i := strings.IndexAny(text, "<>=")
	if i < 0 {
		return text, "", ""
	}
	value = strings.TrimLeft(text[i:], "<>=")
	return text[:i], text[i : len(text)-len(value)], value
}

// ParseQuantileLimit parses a limit on a latency quantile, such as p99=10ms or p99<10ms.
func ParseQuantileLimit(text string) (name string, atMost time.Duration, err error) {
	name, operator, value := splitLimit(text)
	name = strings.Replace(name, "p99.", "p99", 1) // p99.9 is p999
	atMost, err = time.ParseDuration(value)
	isPositiveTime := err == nil && atMost > 0
	if percentileOf(name) == 0 || !isPositiveTime || !slices.Contains(upperBounds, operator) {
		return "", 0, errors.New("want QUANTILE=TIME, such as p99=10ms; quantiles are p50, p75, p90, p95, p98, p99, " +
			"p99.5, p99.9, p99.95, p99.99, p99.999 and max")
	}
	return name, atMost, nil
}

var upperBounds, lowerBounds = []string{"=", "==", "<", "<="}, []string{"=", "==", ">", ">="}

// Limit is one condition of the SLO of a load. It is a lower limit if Figure is "rate", and an upper limit otherwise.
type Limit struct {
	Text   string  `json:"text"`   // as the user wrote it
	Figure string  `json:"figure"` // a LoadFigure.Name, or such a name of a count followed by shareSuffix
	Limit  float64 `json:"limit"`  // in the figure's unit
}

// shareSuffix marks a limit on a count as a share of the sent records.
const shareSuffix = "_share"

// ParseLimit parses a condition such as p99<10ms, e2e-p99=50ms, rate=0.99, errors=1% or recovery=10s. It rejects a
// condition that a load with the given configuration cannot measure.
func ParseLimit(text string, cfg *loadgen.Config) (Limit, error) {
	l, err := parseLimit(strings.TrimSpace(text))
	if err != nil {
		return l, fmt.Errorf("--slo %q: %w", text, err)
	} else if why := l.unmeasurable(cfg); why != "" {
		return l, fmt.Errorf("--slo %q cannot be measured: %s", text, why)
	}
	return l, nil
}

func parseLimit(text string) (Limit, error) {
	name, operator, value := splitLimit(text)
	l := Limit{Text: text, Figure: name}
	upper := slices.Contains(upperBounds, operator)
	digits, percent := strings.CutSuffix(value, "%")
	number, err := strconv.ParseFloat(digits, 64)
	if count, ok := setting.ParseCount(digits); ok {
		number, err = float64(count), nil
	}
	l.Limit = number
	if percent {
		l.Limit /= 100
	}
	switch name {
	case "rate":
		isShare := err == nil && l.Limit > 0 && l.Limit <= 1
		if !isShare || !slices.Contains(lowerBounds, operator) {
			return l, errors.New("want a share of the requested rate between 0 and 1, such as rate=0.99")
		}
	case "errors", "lost", "duplicated", "reordered", "lag":
		if percent {
			l.Figure += shareSuffix
		} else if operator == "<" {
			l.Limit--
		}
		inRange := err == nil && l.Limit >= 0 && l.Limit < math.MaxInt64
		badShare := percent && (l.Limit > 1 || name == "lag")
		fractionalCount := !percent && number != math.Floor(number)
		badValue := !inRange || badShare || fractionalCount
		if badValue || !upper {
			return l, fmt.Errorf("want the highest number of records, such as %s=0", name)
		}
	case "outage", "client-outage", "recovery", "in-sync":
		d, ok := setting.ParseDuration(value)
		l.Limit = float64(d)
		if !ok || d < 0 || !upper {
			return l, fmt.Errorf("want the longest time, such as %s=10s", name)
		}
	default:
		rest, e2e := strings.CutPrefix(strings.ToLower(text), "e2e-")
		quantile, atMost, err := ParseQuantileLimit(rest)
		if err != nil {
			return l, fmt.Errorf("%w; other limits are e2e-QUANTILE, rate, errors, lost, duplicated, reordered, lag, "+
				"outage, client-outage, recovery and in-sync", err)
		}
		l.Figure, l.Limit = "response_"+quantile, float64(atMost)
		if e2e {
			l.Figure = "e2e_" + quantile
		}
	}
	return l, nil
}

// unmeasurable says why a load with the given configuration cannot measure the limit's figure, or returns "".
func (l *Limit) unmeasurable(cfg *loadgen.Config) string {
	kind, _, _ := strings.Cut(l.Figure, "_")
	ofFaults := slices.Contains([]string{"outage", "client-outage", "recovery", "in-sync"}, kind)
	ofConsumers := kind == "e2e" || kind == "lag"
	needsProducers := !ofConsumers && kind != "recovery" && kind != "in-sync"
	needsResponses := kind == "response" || ofFaults && kind != "in-sync"
	consumes := cfg.Consumers != 0 || cfg.Groups != 0 || cfg.Pipeline.Topic != ""
	verifies := cfg.Verify || cfg.VerifyLive || cfg.Pipeline.Topic != ""
	switch {
	case cfg.FromStart:
		return "--read only measures the rate of reading"
	case needsProducers && cfg.ConsumeOnly:
		return "the load has no producers"
	case needsResponses && cfg.Acks == loadgen.AcksNone:
		return "with --acks 0, brokers send no responses"
	case ofFaults && len(cfg.Faults) == 0:
		return "the load has no fault; add --at"
	case kind == "rate" && cfg.Rate == 0:
		return "the load requests no rate; add --rate"
	case ofConsumers && !consumes:
		return "the load has no consumers; add --consumers or --groups"
	case slices.Contains(harms, kind) && !verifies:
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

func (l Limit) judge(r *loadgen.Result) JudgedLimit {
	judged := l.compare(r)
	if why := r.Detail.Stopped; strings.HasPrefix(why, stoppedBy(l)) {
		judged.Met, judged.Found = false, judged.Found+"; the load was stopped, because "+why
	}
	return judged
}

// compare compares the limit with its figure.
func (l Limit) compare(r *loadgen.Result) JudgedLimit {
	name, share := strings.CutSuffix(l.Figure, shareSuffix)
	f, measured := FindFigure(LoadFigures(r), name)
	if ns, further := r.Detail.Percentiles[name]; further {
		f = LoadFigure{Unit: record.Unit{Unit: "ns"}, Group: GroupLatency, Value: float64(ns),
			Title: strings.NewReplacer("e2e_", "end-to-end ", "_", " ").Replace(name), Doubt: doubt(r, name)}
		measured = true
	}
	switch {
	case measured:
	case strings.HasPrefix(name, "e2e_") && r.Detail.Mode == ModeConsume:
		return JudgedLimit{Limit: l, Found: "not measured, because no record arrived"}
	case strings.HasPrefix(name, "e2e_"):
		return JudgedLimit{Limit: l, Found: "not measured, because the consumers did not receive every record"}
	case name == "recovery" && len(r.Detail.Faults) > 0 && r.Detail.Faults[0].Ran:
		return JudgedLimit{Limit: l, Found: "the load showed no recovery before it ended"}
	case name == "in-sync" && notInSync(r) != "":
		return JudgedLimit{Limit: l, Found: "not measured, because " + notInSync(r)}
	default:
		return JudgedLimit{Limit: l, Found: "not measured"}
	}
	found := fmt.Sprintf("%s: %s", f.Title, f)
	if share {
		f.Value /= float64(max(r.Sent, 1))
		found += fmt.Sprintf(", or %.3g %%", 100*f.Value)
	}
	if f.Doubt != "" {
		found += ", but " + f.Doubt
	}
	return JudgedLimit{Limit: l, Value: &f.Value, Met: f.meets(l.Limit), Found: found}
}

// notInSync says why a fault has no time until all replicas were in sync, or returns "".
func notInSync(r *loadgen.Result) string {
	for _, f := range r.Detail.Faults {
		if f.NotInSync != "" {
			return f.NotInSync
		}
	}
	return ""
}
