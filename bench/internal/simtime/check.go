package simtime

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"

	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
)

// Lane identifies the check in reports and in the history.
const Lane = "latency"

// Work identifies the model and the scenarios in the history.
const Work = "simulated/" + wire.Version

// Caveat accompanies the figures of the check.
var Caveat = "these figures come from a model without CPU time, and are not dyno's speed: " + wire.Model

// ErrMetric means that no scenario has the requested metric.
var ErrMetric = errors.New("unknown metric")

// HasMetric reports whether the name begins like the name of a metric of this check.
func HasMetric(name string) bool {
	scenario, _, _ := strings.Cut(name, ".")
	return slices.Contains(wire.Scenarios, scenario)
}

// CheckMetric returns ErrMetric if a name is not empty and belongs to no scenario.
func CheckMetric(name string) error {
	if name == "" || HasMetric(name) {
		return nil
	}
	return fmt.Errorf("%w %s: want a name such as lone.produce.p99, or one of the scenarios %s", ErrMetric, name,
		strings.Join(wire.Scenarios, ", "))
}

// Check compares the probes of two commits.
type Check struct {
	Base, Head Probe
	Metric     string // if set, only this metric or the metrics of this scenario are judged
	Progress   io.Writer
}

// Run returns a report without the names of the commits. Errors: ErrMetric, and the errors of a Probe.
func (c *Check) Run(ctx context.Context) (*gate.Report, error) {
	r := &gate.Report{Schema: gate.ReportSchema, Lane: Lane}
	only, _, _ := strings.Cut(c.Metric, ".")
	names := slices.DeleteFunc(slices.Clone(wire.Scenarios), func(s string) bool { return only != "" && s != only })
	for i, name := range names {
		fmt.Fprintf(c.Progress, "simulating scenario %d of %d: %s\n", i+1, len(names), name)
		s := &scenario{Check: c, name: name}
		rows, err := s.decide(ctx, !slices.ContainsFunc(r.Rows, is(gate.Fail)))
		if err != nil {
			return nil, err
		}
		if r.Rows = append(r.Rows, rows...); s.headFailure != "" {
			break // each further scenario could take cpuMax
		}
	}
	if len(r.Rows) == 0 {
		return nil, fmt.Errorf("%w %s: --metric %s --all lists the scenario's metrics", ErrMetric, c.Metric, only)
	}
	r.Verdict, r.Text = conclude(r.Rows)
	r.Notes = append(r.Notes, Caveat)
	return r, nil
}

func is(v gate.Verdict) func(gate.Row) bool {
	return func(row gate.Row) bool { return row.Verdict == v }
}

func conclude(rows []gate.Row) (gate.Verdict, string) {
	if worst := Worst(rows); worst != nil {
		return gate.Fail, Describe(worst)
	}
	for _, v := range []gate.Verdict{gate.Inconclusive, gate.Unmeasurable} {
		if i := slices.IndexFunc(rows, is(v)); i >= 0 {
			return v, Describe(&rows[i])
		}
	}
	if len(rows) == 1 {
		return gate.Pass, Describe(&rows[0]) + ", which is within its limit; CPU time was not measured"
	}
	return gate.Pass, fmt.Sprintf("in simulated time, none of %d latencies and rates is worse by its limit, "+
		"which is %.0f %% for a percentile; CPU time was not measured", len(rows), 200*wire.Tolerance)
}

// Worst returns the row of a scenario that did not finish, or else the largest regression among the failed rows with
// the highest rank. It returns nil if no row has failed.
func Worst(rows []gate.Row) (worst *gate.Row) {
	for i := range rows {
		switch row := &rows[i]; {
		case row.Verdict != gate.Fail:
		case row.Base == nil:
			return row
		case worst == nil || cmp.Or(cmp.Compare(rank(row), rank(worst)), cmp.Compare(Worse(row), Worse(worst))) > 0:
			worst = row
		}
	}
	return worst
}

// rank says how much a row tells about what clients see. Only frequent operations have percentiles and a rate, and a
// maximum is a single request.
func rank(row *gate.Row) int {
	switch row.Name[strings.LastIndexByte(row.Name, '.')+1:] {
	case wire.Max:
		return 0
	case wire.Mean:
		return 1
	}
	return 2
}

// Describe states the change of a row, and its cause if that is known.
func Describe(row *gate.Row) string {
	text := row.Name
	if row.Base != nil {
		text += fmt.Sprintf(" %.2f %s to %.2f %[2]s in simulated time", *row.Base, row.Unit, *row.Head)
	}
	if row.Verdict == gate.Inconclusive {
		return text + ": the seeds differ too much to confirm a regression or to rule it out"
	}
	return strings.TrimSuffix(text+": "+row.Note, ": ")
}

// scenario holds the runs of one scenario.
type scenario struct {
	*Check
	name                     string
	seeds                    int
	metrics                  []*metric
	baseFailure, headFailure string
}

// decide runs the scenario with more and more seeds, until a metric fails or all metrics pass. Unless thorough is set,
// it stops at the first look.
func (s *scenario) decide(ctx context.Context, thorough bool) (rows []gate.Row, _ error) {
	for _, seeds := range looks {
		for s.seeds < seeds {
			switch err := s.addSeeds(ctx, min(seeds-s.seeds, max(1, runtime.GOMAXPROCS(0)/2), pairsMax)); {
			case err != nil:
				return nil, err
			case s.headFailure != "":
				return []gate.Row{{Name: s.name, Verdict: gate.Fail,
					Note: "head does not finish: " + s.headFailure}}, nil
			case s.baseFailure != "":
				return []gate.Row{{Name: s.name, Verdict: gate.Unmeasurable,
					Note: "the scenario was left out, because base does not finish: " + s.baseFailure}}, nil
			}
		}
		var judged []*metric
		rows = nil
		for _, m := range s.metrics {
			if s.Metric == "" || s.Metric == s.name || s.Metric == m.name() {
				judged, rows = append(judged, m), append(rows, m.judge())
			}
		}
		if worst := Worst(rows); worst != nil {
			i := slices.IndexFunc(judged, func(m *metric) bool { return m.name() == worst.Name })
			return rows, s.explain(ctx, judged[i], worst)
		}
		if !thorough || !slices.ContainsFunc(rows, is(gate.Inconclusive)) {
			break
		}
	}
	return rows, nil
}

// pairsMax limits the jobs that run at a time, because each probe needs up to a gigabyte of memory.
const pairsMax = 3

// pair holds the outcomes of one job for both commits.
type pair struct{ base, head wire.Outcome }

// runJobs runs all jobs on both commits at the same time.
func (c *Check) runJobs(ctx context.Context, jobs ...wire.Job) ([]pair, error) {
	pairs, errs := make([]pair, len(jobs)), make([]error, 2*len(jobs))
	var wg sync.WaitGroup
	for i, job := range jobs {
		wg.Go(func() { pairs[i].base, errs[2*i] = c.Base(ctx, job) })
		wg.Go(func() { pairs[i].head, errs[2*i+1] = c.Head(ctx, job) })
	}
	wg.Wait()
	return pairs, cmp.Or(errs...)
}

func (s *scenario) addSeeds(ctx context.Context, n int) error {
	var jobs []wire.Job
	for range n {
		s.seeds++
		jobs = append(jobs, wire.Job{Scenario: s.name, Seed: uint64(s.seeds)})
	}
	pairs, err := s.runJobs(ctx, jobs...)
	if err != nil {
		return err
	}
	for _, p := range pairs {
		if s.baseFailure, s.headFailure = p.base.Failure, p.head.Failure; s.baseFailure+s.headFailure != "" {
			break
		}
		for i, f := range p.base.Figures { // both probes have the same source, and so the same list of figures
			if i == len(s.metrics) {
				s.metrics = append(s.metrics, &metric{Figure: f, scenario: s.name})
			}
			m := s.metrics[i]
			m.base, m.head = append(m.base, f.Value), append(m.head, p.head.Figures[i].Value)
		}
	}
	return nil
}

// explain runs the scenario once more with tracing, and notes the waits that have grown most in the metric's row.
func (s *scenario) explain(ctx context.Context, m *metric, row *gate.Row) error {
	seed := slices.Index(m.head, slices.Max(m.head)) + 1
	pairs, err := s.runJobs(ctx, wire.Job{Scenario: s.name, Seed: uint64(seed), Explain: true})
	if p := pairs[0]; err == nil && p.base.Failure+p.head.Failure == "" {
		i := slices.Index(s.metrics, m)
		row.Note = grownWaits(p.base.Figures[i].Waits, p.head.Figures[i].Waits)
	}
	return err
}

// grownWaits names up to three waits. It omits those that have grown less than a quarter as much as the first.
func grownWaits(base, head map[string]float64) string {
	growth := func(name string) float64 { return head[name] - base[name] }
	names := slices.Sorted(maps.Keys(head))
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(growth(b), growth(a)) })
	var parts []string
	for _, name := range names[:min(3, len(names))] {
		if growth(name) > max(0, growth(names[0])/4) {
			parts = append(parts, fmt.Sprintf("%.2f ms more for %s", growth(name), name))
		}
	}
	return strings.Join(parts, "; ")
}
