package simtime

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
)

// workload holds the runs of one workload.
type workload struct {
	*Check
	name        string
	first       *wire.Outcome // the base's outcome for seed 1, if it is known
	seeds       int
	metrics     []*metric
	reached     map[string]bool       // the changed functions that have run
	taken       map[ChangedBlock]bool // the changed blocks that have run
	headFailure string                // a failure for which the head is to blame
	leftOut     string                // why the commits cannot be compared in some seed

	hasRoles             bool // both commits have wire.Outcome.HasRoles
	baseWaits, headWaits dependencies
}

// decide runs the workload with more and more seeds, until a metric fails or all metrics pass.
func (w *workload) decide(ctx context.Context) (rows []gate.Row, _ error) {
	for _, seeds := range looks {
		switch err := w.addSeeds(ctx, seeds); {
		case err != nil:
			return nil, err
		case w.headFailure != "":
			return []gate.Row{{Name: w.name, Verdict: gate.Fail, Note: "head does not finish: " + w.headFailure}}, nil
		case w.leftOut != "" && rows != nil: // the undecided metrics of the earlier seeds must not pass
			return rows, nil
		case w.leftOut != "":
			clear(w.taken)
			return []gate.Row{{Name: w.name, Verdict: gate.Unmeasurable,
				Note: "the workload was left out, because " + w.leftOut}}, nil
		}
		// A change that has not moved a single event needs no second seed.
		inStep := slices.ContainsFunc(w.metrics, (*metric).isTime) &&
			!slices.ContainsFunc(w.metrics, func(m *metric) bool { return m.isTime() && !m.identical() })
		needsSecondSeed := !inStep || w.Changed == nil
		if seeds == 1 && slices.Contains(wire.Scenarios, w.name) && needsSecondSeed {
			continue
		}
		var judged []*metric
		rows = nil
		for _, m := range w.metrics {
			if w.isSelected(m.name()) && w.canJudge(m) {
				row := m.judge(inStep)
				if row.Verdict == gate.Fail || row.Verdict == gate.Inconclusive {
					waive(&row, m, w.Waivers, nil)
				}
				judged, rows = append(judged, m), append(rows, row)
			}
		}
		if Worst(rows) != nil {
			if err := w.explain(ctx, judged, rows); err != nil {
				return nil, err
			}
		}
		if w.hasRoles && !w.ForHistory && w.isSelected(w.name+"."+newWaits) {
			rows = append(rows, w.judgeWaits())
		}
		if Worst(rows) != nil || !slices.ContainsFunc(rows, is(gate.Inconclusive)) {
			break
		}
	}
	return rows, nil
}

func (w *workload) isSelected(metric string) bool {
	return w.Metric == "" || w.Metric == w.name || w.Metric == metric
}

// canJudge reports whether a metric is meaningful. A metric that needs roles must have them, and must occur.
func (w *workload) canJudge(m *metric) bool {
	return !m.NeedsRoles || w.hasRoles && m.occurs()
}

// noteFailure decides who is to blame if a commit has not finished. With the real kernel, an error or a timeout may be
// the machine's fault, but a crash or an endless loop is not.
func (w *workload) noteFailure(p pair) {
	base, head := p.base.Failure, p.head.Failure
	crashesOrSpins := strings.HasPrefix(head, crashes) || strings.HasPrefix(head, spins)
	mayBlameMachine := slices.Contains(wire.RealTime, w.name) && !crashesOrSpins
	switch {
	case head != "" && kindOf(head) != kindOf(base) && !mayBlameMachine:
		w.headFailure = cmp.Or(w.headFailure, head)
	case base != "":
		w.leftOut = cmp.Or(w.leftOut, "base does not finish: "+base)
	case head != "":
		w.leftOut = cmp.Or(w.leftOut, "head does not finish on this machine: "+head)
	}
}

// kindOf removes the function from a failure, because a probe that spins is stopped in any function.
func kindOf(failure string) string {
	kind, _, _ := strings.Cut(failure, " in ")
	return kind
}

// pair holds the outcomes of one job for both commits.
type pair struct{ base, head wire.Outcome }

// runJobs runs all jobs on both commits.
func (w *workload) runJobs(ctx context.Context, jobs ...wire.Job) ([]pair, error) {
	pairs, errs := make([]pair, len(jobs)), make([]error, 2*len(jobs))
	var wg sync.WaitGroup
	for i, job := range jobs {
		if w.first != nil && job.Seed == 1 && !job.Explain {
			pairs[i].base = *w.first
		} else {
			wg.Go(func() { pairs[i].base, errs[2*i] = w.Base(ctx, job) })
		}
		wg.Go(func() { pairs[i].head, errs[2*i+1] = w.Head(ctx, job) })
	}
	wg.Wait()
	return pairs, cmp.Or(errs...)
}

// addSeeds runs the seeds up to the given number.
func (w *workload) addSeeds(ctx context.Context, seeds int) error {
	var jobs []wire.Job
	for ; w.seeds < seeds; w.seeds++ {
		jobs = append(jobs, wire.Job{Scenario: w.name, Seed: uint64(w.seeds + 1)})
	}
	pairs, err := w.runJobs(ctx, jobs...)
	if err != nil {
		return err
	}
	for _, p := range pairs {
		w.noteFailure(p)
		if w.headFailure+w.leftOut != "" {
			continue
		}
		w.hasRoles = p.base.HasRoles && p.head.HasRoles
		w.baseWaits.add(p.base)
		w.headWaits.add(p.head)
		for _, name := range w.changedAmong(p.head.Called) {
			w.reached[name] = true
		}
		for _, b := range w.Blocks {
			takenInBase := b.Deleted && p.base.Took(b.Number)
			takenInHead := !b.Deleted && p.head.Took(b.Number)
			if takenInBase || takenInHead {
				w.taken[b] = true
			}
		}
		for i, f := range p.base.Figures { // both probes have the same source, and so the same list of figures
			if i == len(w.metrics) {
				w.metrics = append(w.metrics, &metric{Figure: f, workload: w.name, changed: w.Changed})
			}
			w.metrics[i].add(f, p.head.Figures[i])
		}
	}
	return nil
}

// explain runs the workload once more with tracing. It applies the waivers for functions, and notes the causes of the
// worst row that remains.
func (w *workload) explain(ctx context.Context, judged []*metric, rows []gate.Row) error {
	metricOf := func(row *gate.Row) *metric {
		return judged[slices.IndexFunc(judged, func(m *metric) bool { return m.name() == row.Name })]
	}
	worst := metricOf(Worst(rows))
	seed := slices.Index(worst.head, slices.Max(worst.head)) + 1
	pairs, err := w.runJobs(ctx, wire.Job{Scenario: w.name, Seed: uint64(seed), Explain: true})
	p := pairs[0]
	if err != nil || p.base.Failure+p.head.Failure != "" {
		return err
	}
	grown := func(m *metric) map[string]float64 {
		i := slices.Index(w.metrics, m)
		return w.growthOf(p.base.Figures[i], p.head.Figures[i])
	}
	for i := range rows {
		if rows[i].Verdict == gate.Fail || rows[i].Verdict == gate.Inconclusive {
			waive(&rows[i], judged[i], w.Waivers, grown(judged[i]))
		}
	}
	if row := Worst(rows); row != nil {
		row.Note = w.causes(metricOf(row), grown(metricOf(row)))
	}
	return nil
}
