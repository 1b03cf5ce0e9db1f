package ratesearch

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/ratesearch/maxrate"
	"dyno/bench/record"
	"dyno/loadgen"
)

// Trials makes the trials of a plan: each one load on a schedule, of a cluster
// that runs or of fresh brokers. One goroutine owns it.
type Trials struct {
	Plan *maxrate.Plan
	Slo  []Bound
	Spec lab.LoadSpec  // of a trial; rate, window and seed are filled in
	Long time.Duration // window of the confirming trial
	Load loader
	made []trial
	// power is the generator's own capacity, from the probe before the first trial.
	power float64
}

// loader runs one load, and gives what its brokers counted where that is known.
type loader func(ctx context.Context, name string, spec lab.LoadSpec) (*lab.LoadResult, map[string]float64, error)

// trial is one trial and what came of it.
type trial struct {
	maxrate.Trial
	why       string // the rate is a bad one; "" where it held
	generator bool   // the generator was the bottleneck
	Rep       record.Repetition
}

func (t *trial) held() bool { return t.why == "" && t.Rep.Status == record.OK }

// nameOf is the name under which trials of one purpose and rate are kept.
func nameOf(t maxrate.Trial) string { return fmt.Sprintf("%s/%s", t.Phase, rateWord(t.Rate)) }

// rateWord writes a rate without an exponent.
func rateWord(rate float64) string {
	if rate == math.Trunc(rate) {
		return fmt.Sprintf("%.0f", rate)
	}
	return fmt.Sprintf("%.1f", rate)
}

// The values of a trial beside those of a load.
const (
	valueHeld      = "held"      // 1 or 0
	valueGenerator = "generator" // 1: the generator was the bottleneck
)

var trialUnits = []record.Unit{
	{Name: valueHeld, Unit: "trials", Better: "higher"},
	{Name: valueGenerator, Unit: "trials"},
	{Name: "response_p90", Unit: "ns", Better: "lower"},
	{Name: "response_max", Unit: "ns", Better: "lower"},
}

// Try makes one trial. A broken promise is in the repetition; an error means that
// the trial could not be made. It does not tell the plan.
func (s *Trials) Try(ctx context.Context, t maxrate.Trial) (trial, error) {
	spec := s.Spec
	spec.Rate, spec.Capacity = t.Rate, s.power
	spec.Seed += uint64(len(s.made))
	if t.Phase == maxrate.Confirm {
		spec.Window = s.Long
	}
	out := trial{Trial: t, Rep: record.Repetition{Status: record.OK}}
	res, values, err := s.Load(ctx, fmt.Sprintf("%s %s records/s", t.Phase, rateWord(t.Rate)), spec)
	if err != nil {
		return out, fmt.Errorf("at %s records/s: %w", rateWord(t.Rate), err)
	}
	if values == nil {
		values = map[string]float64{}
	}
	out.Rep.Values = values
	lab.ReportValues(values, &res.Report)
	values["offered"] = t.Rate
	if q := res.Report.Response; q != nil {
		values["response_p90"], values["response_max"] = float64(q.P90), float64(q.Max)
	}
	switch v := res.Detail.Verification; {
	case res.Violation != "":
		out.Rep.Status, out.Rep.Problem = record.Failed, res.Violation
		return out, nil
	case v == nil || res.Report.Response == nil:
		return out, fmt.Errorf("%w: the records were not verified", process.ErrInvalid)
	case v.Foreign > 0:
		return out, fmt.Errorf("%w: another client wrote %d records into the topic: give the search one of its own", process.ErrInvalid, v.Foreign)
	}
	s.power = cmp.Or(res.Detail.Capacity, s.power)
	out.why, out.generator = judgeRate(s.Slo, res)
	values[valueHeld], values[valueGenerator] = number(out.why == ""), number(out.generator)
	return out, nil
}

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Take tells the plan of a trial.
func (s *Trials) Take(t trial) {
	s.made = append(s.made, t)
	s.Plan.Take(t.held())
}

// limited says that the rate which failed is the generator's, not the cluster's.
func (s *Trials) limited(rate float64) bool {
	return slices.ContainsFunc(s.made, func(t trial) bool { return t.Rate == rate && t.generator })
}

// external loads a cluster that runs already.
func external(l *lab.Lab) loader {
	return func(ctx context.Context, name string, spec lab.LoadSpec) (*lab.LoadResult, map[string]float64, error) {
		res, err := lab.GenerateLoad(ctx, l, spec, l.Live(name))
		return &res, nil, err
	}
}

// Embedded loads brokers that it starts for this trial alone. Figures of theirs are
// given where the window was long enough to see any.
func Embedded(b *lab.CellEnv, nodes int) loader {
	return func(ctx context.Context, name string, spec lab.LoadSpec) (*lab.LoadResult, map[string]float64, error) {
		t := b.Trial(nodes, spec)
		t.Name, t.Spec = name, spec
		m, err := t.Run(ctx)
		if err != nil {
			return nil, nil, err
		}
		values, err := m.Watch.Values(spec.SizeBytes)
		if err != nil {
			values = nil // a window that nobody could look into twice
		}
		return m.Load, values, b.Lab.Work.Settle(t.Dir)
	}
}

// Bound is one demand of an SLO: a quantile of the response, counted from the
// intended start, is at most AtMost.
type Bound struct {
	Quantile string // p50, p90, p99, p999 or max
	AtMost   time.Duration
}

// quantileOf finds a quantile by its name.
var quantileOf = map[string]func(*loadgen.Quantiles) int64{
	"p50":  func(q *loadgen.Quantiles) int64 { return q.P50 },
	"p90":  func(q *loadgen.Quantiles) int64 { return q.P90 },
	"p99":  func(q *loadgen.Quantiles) int64 { return q.P99 },
	"p999": func(q *loadgen.Quantiles) int64 { return q.P999 },
	"max":  func(q *loadgen.Quantiles) int64 { return q.Max },
}

// ParseBound reads a demand such as p99=10ms. Error: ErrUsage.
func ParseBound(text string) (Bound, error) {
	name, value, _ := strings.Cut(text, "=")
	name = strings.ReplaceAll(strings.ToLower(name), ".", "") // p99.9 is p999
	d, err := time.ParseDuration(value)
	if quantileOf[name] == nil || err != nil || d <= 0 {
		return Bound{}, fmt.Errorf("%w: SLO %q: want QUANTILE=TIME, such as p99=10ms; quantiles are %s",
			process.ErrUsage, text, strings.Join(slices.Sorted(maps.Keys(quantileOf)), ", "))
	}
	return Bound{name, d}, nil
}

func (b Bound) String() string { return fmt.Sprintf("%s<=%v", b.Quantile, b.AtMost) }

func SloText(slo []Bound) string {
	words := make([]string, len(slo))
	for i, b := range slo {
		words[i] = b.String()
	}
	return strings.Join(words, ",")
}

// grown is the share of a window's records that may be unanswered when it ends; where more
// are, what waits grows with the window. A single late answer does not.
const grown = 0.05

// onTheWay is how many records wait for their answer at any moment where all take the median.
func onTheWay(res *lab.LoadResult) float64 {
	if res.Detail.Window <= 0 || res.Report.Response == nil {
		return 0
	}
	return float64(res.Detail.Confirmed) * float64(res.Report.Response.P50) / float64(res.Detail.Window)
}

// judgeRate says why an SLO did not hold in a load on a schedule, "" where it did: every demand,
// every record answered, none left behind, and the generator not what was measured. With that
// the trial says nothing of the cluster. What the ledger found is not judged here: that ends a search.
func judgeRate(slo []Bound, res *lab.LoadResult) (why string, generator bool) {
	r := &res.Report
	switch behind := lab.Unanswered(res); {
	case r.Saturated == loadgen.BottleneckGenerator:
		return "the generator is the bottleneck: " + res.Detail.Why, true
	case behind != "":
		return behind, false
	case r.Saturated != loadgen.BottleneckNone:
		return "the backlog grows: " + res.Detail.Why, false
	case float64(res.Detail.After)-onTheWay(res) > grown*float64(res.Detail.Confirmed):
		return fmt.Sprintf("the backlog grows: %d of %d records were answered after the window",
			res.Detail.After, res.Detail.Confirmed), false
	}
	for _, b := range slo {
		if v := time.Duration(quantileOf[b.Quantile](r.Response)); v > b.AtMost {
			return fmt.Sprintf("%s is %v", b.Quantile, v.Round(10*time.Microsecond)), false
		}
	}
	return "", false
}

// ParseShare reads a share such as 5% or 0.05. Error: ErrUsage.
func ParseShare(text string) (float64, error) {
	number, percent := strings.CutSuffix(text, "%")
	v, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if percent {
		v /= 100
	}
	if err != nil || !(v >= 0 && v < 1) {
		return 0, fmt.Errorf("%w: a share of %q: want a part of 1, such as 5%% or 0.05", process.ErrUsage, text)
	}
	return v, nil
}
