package ratesearch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

// Trials runs the trials of a rate search. Each trial is a fixed-rate load on an existing cluster or on fresh brokers.
// Trials is not safe for concurrent use.
type Trials struct {
	Plan *maxrate.Plan
	Slo  []Bound
	Spec lab.LoadSpec  // workload template; each trial sets the rate, duration and seed
	Long time.Duration // measured duration of the confirmation trial
	Load loader
	made []trial
	// capacity is the load generator's maximum rate, which is measured before the first trial.
	capacity float64
}

// loader puts one load on a cluster. It returns the result and the values sampled from the brokers, if any.
type loader func(ctx context.Context, name string, spec lab.LoadSpec) (*lab.LoadResult, map[string]float64, error)

// trial is a finished trial with its outcome.
type trial struct {
	maxrate.Trial
	why       string // reason why the rate missed the SLO, or "" if it met the SLO
	generator bool   // whether the load generator was the bottleneck
	Rep       record.Repetition
}

func (t *trial) held() bool { return t.why == "" && t.Rep.Status == record.OK }

// nameOf returns the configuration name for trials of the same phase and rate.
func nameOf(t maxrate.Trial) string { return fmt.Sprintf("%s/%s", t.Phase, formatRate(t.Rate)) }

// formatRate formats a rate without an exponent.
func formatRate(rate float64) string {
	if rate == math.Trunc(rate) {
		return fmt.Sprintf("%.0f", rate)
	}
	return fmt.Sprintf("%.1f", rate)
}

// formatMultiple formats a ratio with three significant digits, and without an exponent.
func formatMultiple(ratio float64) string {
	return strconv.FormatFloat(ratio, 'f', max(0, 2-int(math.Floor(math.Log10(ratio)))), 64)
}

// These names identify the values that a search trial records in addition to the usual load measurements.
const (
	valueHeld      = "held"      // 1 if the rate met the SLO, otherwise 0
	valueGenerator = "generator" // 1 if the load generator was the bottleneck
	valueEndToEnd  = "e2e_p99"   // only if the workload has consumers
)

var trialUnits = []record.Unit{
	{Name: valueHeld, Unit: "trials", Better: "higher"},
	{Name: valueGenerator, Unit: "trials"},
	{Name: "response_p90", Unit: "ns", Better: "lower"},
	{Name: "response_max", Unit: "ns", Better: "lower"},
	{Name: valueEndToEnd, Unit: "ns", Better: "lower"},
}

// Try runs one trial without updating the search plan. A correctness violation is recorded in the trial's outcome. An
// error means that the trial could not be run.
func (s *Trials) Try(ctx context.Context, t maxrate.Trial) (trial, error) {
	spec := s.Spec
	spec.Rate, spec.Capacity = t.Rate, s.capacity
	spec.Seed += uint64(len(s.made))
	if t.Phase == maxrate.Confirm {
		spec.Window = s.Long
	}
	out := trial{Trial: t, Rep: record.Repetition{Status: record.OK}}
	res, values, err := s.Load(ctx, fmt.Sprintf("%s %s records/s", t.Phase, formatRate(t.Rate)), spec)
	if err != nil {
		return out, fmt.Errorf("trial at %s records/s: %w", formatRate(t.Rate), err)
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
	if q := res.Report.E2E; q != nil {
		values[valueEndToEnd] = float64(q.P99)
	}
	switch v := res.Detail.Verification; {
	case res.Violation != "":
		out.Rep.Status, out.Rep.Problem = record.Failed, res.Violation
		return out, nil
	case v == nil || res.Report.Response == nil:
		return out, fmt.Errorf("%w: the records were not verified", process.ErrInvalid)
	case v.Foreign > 0:
		return out, fmt.Errorf("%w: another client wrote %d records into the topic: use a dedicated topic for the "+
			"search", process.ErrInvalid, v.Foreign)
	}
	s.capacity = cmp.Or(res.Detail.Capacity, s.capacity)
	delay := spec.CommitEvery
	if spec.Shape != nil {
		delay += spec.Shape.Client.ProcessingTime
	}
	out.why, out.generator = judgeRate(s.Slo, res, delay)
	values[valueHeld], values[valueGenerator] = number(out.why == ""), number(out.generator)
	return out, nil
}

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Take records a finished trial and passes its outcome to the plan.
func (s *Trials) Take(t trial) {
	s.made = append(s.made, t)
	s.Plan.Take(t.held())
}

// generatorLimited reports whether the load generator was the bottleneck in any trial at the given rate.
func (s *Trials) generatorLimited(rate float64) bool {
	return slices.ContainsFunc(s.made, func(t trial) bool { return t.Rate == rate && t.generator })
}

// external returns a function that puts load on an existing cluster.
func external(l *lab.Lab) loader {
	return func(ctx context.Context, name string, spec lab.LoadSpec) (*lab.LoadResult, map[string]float64, error) {
		res, err := lab.GenerateLoad(ctx, l, spec, l.Live(name))
		return &res, nil, err
	}
}

// onAgents returns a function that puts load on an existing cluster from the lab's agents.
func onAgents(l *lab.Lab) loader {
	return func(ctx context.Context, name string, spec lab.LoadSpec) (*lab.LoadResult, map[string]float64, error) {
		cfg, err := spec.Config()
		if err != nil {
			return nil, nil, err
		}
		cfg.Progress = l.Live(name)
		r, err := l.Opt.Agents.Run(ctx, cfg)
		hasVerification := r != nil && r.Detail.Verification != nil
		onlyIncomplete := errors.Is(err, loadgen.ErrIncomplete) && !errors.Is(err, loadgen.ErrUnreachable)
		behind := onlyIncomplete && hasVerification // only the consumers fell behind, which the result shows
		switch {
		case ctx.Err() != nil:
			return nil, nil, ctx.Err()
		case errors.Is(err, loadgen.ErrUsage):
			return nil, nil, fmt.Errorf("%w: %w", process.ErrUsage, err)
		case err != nil && !behind:
			return nil, nil, err
		}
		return &lab.LoadResult{Report: r.Report, Detail: r.Detail, Violation: r.Violation()}, nil, nil
	}
}

// Embedded returns a load function that starts fresh brokers for each trial. The function returns broker metrics only
// if the trial was long enough to sample them.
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
			values = nil // typically, the trial was too short for two samples
		}
		return m.Load, values, b.Lab.Work.Settle(t.Dir)
	}
}

// ParseShare parses a fraction such as 5% or 0.05. Error: ErrUsage.
func ParseShare(text string) (float64, error) {
	number, percent := strings.CutSuffix(text, "%")
	v, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if percent {
		v /= 100
	}
	if err != nil || !(v >= 0 && v < 1) {
		return 0, fmt.Errorf("%w: invalid share %q: want a fraction below 1, such as 5%% or 0.05", process.ErrUsage,
			text)
	}
	return v, nil
}
