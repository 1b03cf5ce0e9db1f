package bisect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"dyno/bench/build"
	"dyno/bench/counters"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/experiments"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/simtime"
)

// judgeByTime benchmarks the commit against the base commit on the given metric.
func judgeByTime(ctx context.Context, b *bisection, c build.Commit, metric string, effort int) (Judged, error) {
	var looks []int // none selects the default comparison
	if b.cfg.Blocks > 0 {
		looks = []int{b.cfg.Blocks << effort}
	}
	v, err := compare.Run(ctx, *b.opt, compare.Comparison{Request: compare.Request{Repo: b.cfg.Repo, Base: b.base.Hash,
		Head: c.Hash, Micro: b.cfg.Micro, Project: b.cfg.Project,
		Config: b.cfg.Config, Metric: metric, Looks: looks, Limits: b.cfg.Limits,
		Scenario: b.cfg.Scenario, Window: b.cfg.Window, Attribute: compare.AttributeNever},
		Effort: effort, FindScenario: experiments.FindScenario})
	if err != nil {
		return Judged{}, err
	}
	j := judgedTime(v, metric, b.loss, effort)
	if b.cfg.Project != "" || !b.cfg.Scenario.IsZero() {
		j = goodIfRuledOut(j, v, b.loss)
	}
	return j, nil
}

// goodIfRuledOut changes Unclear to Good if the commit is confidently less than half as much worse as the head commit.
// Another broker or a scenario is noisier than dyno's own benchmarks, and may never be measured precisely enough for a
// PASS.
func goodIfRuledOut(j Judged, v *conclusion.Verdict, loss float64) Judged {
	f, by, ok := v.Found(j.Metric)
	if !ok || j.Answer != Unclear {
		return j
	}
	if f.Upper < loss/2 && v.Decision.Tails.Text(gate.Inconclusive) == "" {
		j.Answer = Good
		j.Text = fmt.Sprintf("%s; at worst %s", v.ChangeText(j.Metric), conclusion.LimitText(by, f.Upper))
	}
	return j
}

// judgedTime converts the verdict of a benchmark comparison into a bisection verdict. The parameter loss is the size of
// the head commit's regression, or 0 if that size is not known yet.
//
// A PASS alone does not make the commit Good, because the regression that we are looking for may be small enough to
// pass the gate. The commit's slowdown must also be less than half of the head commit's regression, and less than half
// of the metric's FAIL threshold (Effect). The final retry ignores that threshold, because no more runs will follow.
//
// If the head commit has a measured regression, a commit that fails because of invalid runs is skipped. Such a failure
// is not the regression that we are looking for.
func judgedTime(v *conclusion.Verdict, metric string, loss float64, effort int) Judged {
	j := Judged{Answer: Unclear, Metric: metric, Text: v.Text}
	switch {
	case v.Verdict == gate.Pass:
		if v.Decision == nil || !hasRegression(v.Decision, metric, loss, effort) {
			j.Answer = Good
		}
	case v.Behind && loss > 0:
		j.Answer = Skip
	case v.Behind:
		j.Answer = Bad
	case v.Verdict == gate.Fail && v.Decision == nil: // a correctness violation, not the regression we are looking for
		j.Answer = Skip
	case v.Verdict == gate.Fail:
		j.Answer = Bad
		if f := compare.Blamed(v.Decision); f.Confirmed {
			j.Metric, j.Loss = f.Metric, f.ConfirmChange
			j.Text = v.ChangeText(f.Metric)
		} else if t := v.Decision.Tails; t != nil { // only the tails are worse
			j.Loss = max(t.Head.LongestMS/t.Base.LongestMS, 2) - 1
		}
	}
	return j
}

// hasRegression reports whether the metric regressed by more than half of a limit. The limit is normally the smaller of
// the head commit's regression (loss) and the metric's FAIL threshold (Effect). In the final retry, the limit is the
// head commit's regression. If the size of that regression is not known, the limit is the FAIL threshold. The result is
// false if the metric name is empty.
func hasRegression(d *gate.Decision, metric string, loss float64, effort int) bool {
	for i, f := range d.Findings {
		if f.Metric == metric {
			limit := cmp.Or(loss, d.Rule.Metrics[i].Effect)
			if effort < effortMax {
				limit = min(limit, d.Rule.Metrics[i].Effect)
			}
			return f.Change > limit/2
		}
	}
	return false
}

// judgeByLatency compares the commit with the base commit in simulated time.
func judgeByLatency(ctx context.Context, b *bisection, c build.Commit, metric string, _ int) (Judged, error) {
	l, err := compare.RunLatency(ctx, *b.opt,
		compare.Request{Repo: b.cfg.Repo, Base: b.base.Hash, Head: c.Hash, Metric: metric}, compare.ForBisection)
	if err != nil {
		return Judged{}, err
	}
	j := Judged{Answer: Skip, Metric: metric, Text: l.Text}
	if l.Verdict == gate.Pass {
		j.Answer = Good
	} else if l.Verdict == gate.Inconclusive {
		j.Answer = Unclear
	} else if worst := simtime.Worst(l.Rows); worst != nil && strings.HasPrefix(worst.Name, metric) {
		j.Answer, j.Metric = Bad, worst.Name // a hang has the name of its scenario, and so matches no single metric
	}
	return j, nil
}

// bisectRepeats is how many times a commit's replay workload is run. All runs must produce the same counts.
const bisectRepeats = 2

// judgeByCounters runs the replay workload on the commit, and compares the counters with the base commit's counters.
func judgeByCounters(ctx context.Context, b *bisection, c build.Commit, metric string, _ int) (Judged, error) {
	if b.counted == nil {
		set, _, err := b.count(ctx, b.base)
		if err != nil {
			return Judged{}, fmt.Errorf("base: %w", err)
		}
		b.counted = set
	}
	head, unequal, err := b.count(ctx, c)
	if err != nil {
		return Judged{}, err
	}
	r := gate.JudgeCounters(gate.Counters{BaseName: b.base.Short(), HeadName: c.Short(), Base: b.counted, Head: head,
		Unequal: unequal})
	return judgedCounters(r, metric), nil
}

// judgedCounters converts a report of the counter gate into a bisection verdict on the given counter. If the metric
// name is empty, it uses the first failing counter.
func judgedCounters(r *gate.Report, metric string) Judged {
	for _, row := range r.Rows {
		if row.Name != metric && (metric != "" || row.Verdict != gate.Fail) {
			continue
		}
		j := Judged{Answer: Good, Metric: row.Name, Text: row.Name + " is missing in base or head"}
		if row.Base != nil && row.Head != nil {
			j.Text = fmt.Sprintf("%s from %.6g to %.6g %s", row.Name, *row.Base, *row.Head, row.Unit)
		}
		switch row.Verdict {
		case gate.Fail:
			j.Answer = Bad
		case gate.Unmeasurable, gate.Quarantined, gate.Advisory:
			j.Answer = Skip
		}
		return j
	}
	j := Judged{Answer: Good, Metric: metric, Text: r.Text}
	if metric != "" || r.Verdict == gate.Unmeasurable {
		j.Answer = Skip // the commit lacks the counter or has a different workload
	}
	return j
}

// count builds a commit, runs its replay workload and returns the counters.
func (b *bisection) count(ctx context.Context, c build.Commit) (set *counters.Set, unequal []counters.Unequal,
	err error) {
	b.printLine("building %s and counting its replay", c.Short())
	err = b.withBinary(ctx, c, func(path string) (err error) {
		set, unequal, err = counters.Repeat(ctx, []string{path, "replay"}, bisectRepeats)
		return err
	})
	return set, unequal, err
}

// withBinary builds a commit, calls the callback with the path of the binary, and removes the build. It holds the
// machine-wide benchmark lock throughout. If a commit other than the base commit fails to build or to run the replay
// workload, the error is a *benchmark.BadHead.
func (b *bisection) withBinary(ctx context.Context, c build.Commit, use func(path string) error) (err error) {
	lock, err := lab.Acquire(b.opt.Lock)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	work, err := lab.NewWorkDir(b.opt.Data)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, work.Close()) }()
	builder, err := build.NewBuilder(ctx, b.repo, work.Path, b.cfg.pkg)
	if err != nil {
		return err
	}
	tree, err := builder.Checkout(ctx, c)
	if err != nil {
		return err
	}
	path := filepath.Join(work.Path, "dyno")
	if err = tree.Link(ctx, 0, path); err == nil {
		err = use(path)
	}
	broken := errors.Is(err, build.ErrBuild) || errors.Is(err, counters.ErrReplay) || errors.Is(err, counters.ErrSet)
	if broken && c.Hash != b.base.Hash {
		err = &benchmark.BadHead{Err: err}
	}
	return err
}
