package conclusion

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"dyno/bench/gate"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// headlinesMax is the maximum number of key figures at the top of a report.
const headlinesMax = 4

// comparisonAnswer summarizes whether the head commit is worse than the base commit, and by how much.
func comparisonAnswer(run *record.Run, v *Verdict) Answer {
	a := Answer{Title: fmt.Sprintf("Is commit %.10s worse than %.10s?", v.Head, v.Base), Result: run.Verdict.Result}
	if mutant := run.Config["mutant"]; mutant != nil && mutant != "" {
		a.Title = fmt.Sprintf("Is commit %.10s worse with the fault %v?", v.Head, mutant)
	}
	if v.Decision != nil && v.Decision.Look > 0 {
		decides, _ := Deciding(v)
		for i, f := range v.Decision.Findings {
			h := findingHeadline(v, f, v.Decision.Rule.Metrics[i])
			if f.Metric == decides.Metric {
				a.Figures = slices.Insert(a.Figures, 0, h)
			} else {
				a.Figures = append(a.Figures, h)
			}
		}
		a.Figures = a.Figures[:min(len(a.Figures), headlinesMax)]
	}
	a.Text = comparisonText(v)
	a.Judgements = []Judgement{{record.OK, "Commits comparable",
		"base and head alternated on the same machine, so background load affected both alike. Across days, compare " +
			"the changes rather than the values"}}
	if v.Verdict == gate.Unmeasurable {
		a.Text = "No answer: too few valid runs"
		a.Judgements[0] = Judgement{record.Unclear, "Commits not comparable", v.Text}
	}
	if v.Clusters != nil {
		a.Title = fmt.Sprintf("Is %s B worse than %[1]s A?", v.Clusters.Kind())
		a.Judgements = clusterJudgements(v)
		a.Detail = fmt.Sprintf("A is %s. B is %s.", v.Clusters.A, v.Clusters.B)
		if v.Verdict == gate.Unmeasurable {
			a.Text = "No answer: " + v.Text
		}
	}
	return a
}

// comparisonText states the verdict and the metric that decided it.
func comparisonText(v *Verdict) string {
	f, ok := Deciding(v)
	if !ok || v.Identical || v.Behind {
		return v.Text
	}
	switch v.Verdict {
	case gate.Fail:
		return "Yes: " + WithCause(cmp.Or(v.regressions(), v.Text), v.Attribution)
	case gate.Pass:
		return "No: every metric is within its limit; " + v.scope()
	}
	return fmt.Sprintf("Undecided after %d blocks: %s", v.Blocks,
		cmp.Or(v.Decision.Tails.Text(gate.Inconclusive), v.ChangeText(f.Metric)))
}

// worseBy formats how much worse the median of the deciding metric is in head, as a percentage of the median in base.
func worseBy(v *Verdict) string {
	f, _ := Deciding(v)
	m := v.medians(f.Metric)
	if f.OnlyInTotal {
		return fmt.Sprintf("%+.1f %%", 100*f.Total)
	} else if m == nil || m.Base == 0 {
		return ""
	}
	worse := m.Head - m.Base
	if _, by, _ := v.Found(f.Metric); by.Higher {
		worse = m.Base - m.Head
	}
	return fmt.Sprintf("%+.1f %%", 100*worse/m.Base)
}

// Deciding returns the per-metric finding that determines the verdict of a comparison. It prefers confirmed
// regressions, then undecided metrics, and then all other findings. Within each of these groups it picks the worst
// change. ok is false if there are no findings.
func Deciding(v *Verdict) (_ gate.Finding, ok bool) {
	if len(v.findings()) == 0 {
		return gate.Finding{}, false
	}
	rank := func(f gate.Finding) int {
		switch {
		case f.Confirmed:
			return 2
		case !f.Bounded:
			return 1
		}
		return 0
	}
	return slices.MaxFunc(v.Decision.Findings, func(x, y gate.Finding) int {
		return cmp.Or(cmp.Compare(rank(x), rank(y)), cmp.Compare(x.Change, y.Change))
	}), true
}

// WorseWord formats a relative change as "x % worse", or as "x % better" if the change is negative.
func WorseWord(change float64) string {
	if change < 0 {
		return fmt.Sprintf("%.1f %% better", -100*change)
	}
	return fmt.Sprintf("%.1f %% worse", 100*change)
}

func findingHeadline(v *Verdict, f gate.Finding, by gate.Metric) Headline {
	limit := by.Bound // the limit for a PASS
	if f.Confirmed {
		limit = by.Effect
	}
	h := Headline{Value: "-", About: NameOf(f.Metric), Result: record.Unclear,
		Range: fmt.Sprintf("interval %s; the limit is %s", IntervalText(f, by), LimitText(by, limit))}
	if f.OnlyInTotal {
		h.Value, h.Unit = LimitText(by, f.Total), "in total"
	} else if m := v.medians(f.Metric); m != nil {
		base, head, unit := m.shown()
		h.Value, h.Unit = base+" to "+head, unit
	}
	switch {
	case f.Confirmed:
		h.Result = record.Failed
	case f.Bounded, f.Improved:
		h.Result = record.OK
	}
	return h
}

// experimentAnswer summarizes an experiment by its performance targets, with missed targets first. If the experiment
// has no targets, the summary names its best configuration.
func experimentAnswer(run *record.Run) Answer {
	_, name, _ := strings.Cut(run.ID, "-")
	a := Answer{Title: "Experiment: " + strings.ReplaceAll(name, "-", " "), Result: run.Verdict.Result}
	targets := slices.Clone(run.Verdict.Targets)
	slices.SortStableFunc(targets, func(x, y record.Target) int {
		return cmp.Compare(slices.Index(urgency, x.Result), slices.Index(urgency, y.Result))
	})
	for i := range targets[:min(len(targets), headlinesMax)] {
		a.Figures = append(a.Figures, targetHeadline(run, &targets[i]))
	}
	// A result stores the experiment's answer, the tally and the invalid repetitions as one text, in this order.
	met, _, counted := tally(targets)
	said, _, found := strings.Cut(run.Verdict.Text, counted)
	if found {
		said = strings.TrimSuffix(said, "; ")
	}
	if len(targets) > 0 {
		a.Text = fmt.Sprintf("%d of %d targets met. %s: %s, target %s", met, len(targets), a.Figures[0].About,
			a.Figures[0].Value, TextOf(run, &targets[0]).Want)
	} else if strings.HasPrefix(name, SearchName) {
		a.Title = "The highest rate that meets " + fmt.Sprint(run.Config["slo"])
		a.Figures = searchHeadlines(&run.Verdict)
	} else if best, measure := bestHeadline(run); measure != "" {
		a.Figures = []Headline{best}
		a.Text = fmt.Sprintf("%s has the best %s of %d configurations", best.About, measure, len(run.Arms))
	}
	if len(targets) == 0 && said != "" && len(said) <= sentenceMax {
		a.Text = said
	} else {
		a.Detail = said
	}
	a.Judgements = []Judgement{speedOf(run)}
	if slices.ContainsFunc(run.Arms, func(arm record.Arm) bool { return len(arm.Values("lost")) > 0 }) {
		a.Judgements = append([]Judgement{safetyOf(run)}, a.Judgements...)
	}
	return a
}

// searchHeadlines returns the result of a search. The fastest trial is usually one that has failed.
func searchHeadlines(v *record.Verdict) (list []Headline) {
	add := func(rate float64, about string) {
		if rate > 0 {
			list = append(list, Headline{Value: Grouped(rate), Unit: "records/s", About: about})
		}
	}
	add(v.HoldsAt, "the highest rate that met the SLO")
	add(v.FailsAt, "the lowest rate that missed it")
	return list
}

// sentenceMax is the maximum length of a verdict text that is used as the one-sentence summary.
const sentenceMax = 160

// urgency orders the outcomes of performance targets from most to least urgent.
var urgency = []string{record.Failed, record.Unclear, record.Invalid, record.OK}

func targetHeadline(run *record.Run, t *record.Target) Headline {
	text := TextOf(run, t)
	if t.Repetitions == 0 && t.Result != record.Failed {
		text.Found, text.interval = "-", "not measured"
	}
	return Headline{Value: text.Found, About: t.Name, Range: text.interval + "; target " + text.Want, Result: t.Result}
}

// bestHeadline returns the configuration with the best median. It ranks by the first quantity that has a preferred
// direction (higher or lower). The result measure is the display name of that quantity, or "" if there is none.
func bestHeadline(run *record.Run) (_ Headline, measure string) {
	for _, u := range run.Units {
		best, at := math.Inf(-1), -1
		for i := range run.Arms {
			vs := run.Arms[i].Values(u.Name)
			if len(vs) == 0 || u.Better == "" {
				continue
			}
			v := stats.Median(vs)
			if u.Better == "lower" {
				v = -v
			}
			if v > best {
				best, at = v, i
			}
		}
		if at >= 0 {
			return Headline{Value: Grouped(math.Abs(best) * ScaleOf(u)), Unit: unitWord(u), About: run.Arms[at].Name},
				NameOf(u.Name)
		}
	}
	return Headline{}, ""
}
