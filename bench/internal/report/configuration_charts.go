package report

import (
	"fmt"
	"slices"
	"strings"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// block is a group of configurations (arms) that have the same value for one parameter. Configurations with the same
// ParamBlock were compared with each other.
type block struct {
	Name, family string
	Arms         []*record.Arm
}

// blocksOf groups the configurations of a run by a parameter, in order of appearance.
func blocksOf(run *record.Run, param string) []block {
	var out []block
	for i := range run.Arms {
		arm := &run.Arms[i]
		name := arm.Params[param]
		at := slices.IndexFunc(out, func(b block) bool { return b.Name == name })
		if at < 0 {
			family, _, _ := strings.Cut(arm.Name, "/")
			at, out = len(out), append(out, block{Name: name, family: family})
		}
		out[at].Arms = append(out[at].Arms, arm)
	}
	return out
}

func (b *block) has(measure string) bool {
	return slices.ContainsFunc(b.Arms, func(a *record.Arm) bool { return len(a.Values(measure)) > 0 })
}

// shortName returns the display name of a configuration within its group of compared configurations. It omits the
// "family/" prefix if all configurations of the group share that prefix.
func (b *block) shortName(arm *record.Arm) string {
	if arm.Params[conclusion.ParamPath] != "" {
		return arm.Params[conclusion.ParamPath]
	}
	if slices.ContainsFunc(b.Arms, func(a *record.Arm) bool { return !strings.HasPrefix(a.Name, b.family+"/") }) {
		return conclusion.ArmTitle(arm.Name)
	}
	return conclusion.ArmTitle(strings.TrimPrefix(arm.Name, b.family+"/"))
}

// arms plots every repetition of every configuration, with one axis per group of compared configurations. Comparisons
// of commits are plotted by page.comparison instead.
func (p *page) arms() (section, error) {
	s := section{ID: "arms", Title: "Every repetition",
		Words: []string{"Each ring is one repetition, and the diamond is the median. The bar is the confidence " +
			"interval of the median: 75 % with three repetitions, 97 % with six."}}
	blocks := blocksOf(p.Run, conclusion.ParamBlock)
	if p.Run.Kind == record.KindComparison {
		blocks = nil
	}
	for i := range blocks {
		b := &blocks[i]
		figures := p.strips(b, len(blocks) < foldedBlocks)
		switch {
		case len(figures) == 0:
		case len(blocks) < foldedBlocks || b.family == blocks[0].family && len(s.Figures) < foldedBlocks:
			s.Figures = append(s.Figures, figures...)
		case len(s.Folds) > 0 && s.Folds[len(s.Folds)-1].Title == b.family:
			last := &s.Folds[len(s.Folds)-1]
			last.Figures = append(last.Figures, figures...)
		default:
			s.Folds = append(s.Folds, section{Title: b.family, Figures: figures})
		}
	}
	return s, nil
}

// strips plots the first quantity that was measured for a group of configurations. If the latency argument is true, it
// also plots the p99.
func (p *page) strips(b *block, latency bool) []draw.Figure {
	var out []draw.Figure
	for _, u := range shownUnits(p.Run) {
		wanted := len(out) == 0 || latency && u.Name == "response_p99"
		if b.has(u.Name) && wanted {
			out = append(out, p.strip(b, u))
		}
	}
	return out
}

func (p *page) strip(b *block, u record.Unit) draw.Figure {
	st := draw.Strip{Title: strings.TrimPrefix(b.Name+": "+conclusion.TitleOf(u), ": ")}
	var words []string
	for i, arm := range b.Arms {
		vs := arm.Values(u.Name)
		for k := range vs {
			vs[k] *= conclusion.ScaleOf(u)
		}
		if len(vs) == 0 {
			continue
		}
		iv := stats.MedianInterval(vs, conclusion.Confidence)
		r := draw.Row{Name: b.shortName(arm), Hue: p.armHue(arm, i), Dots: vs}
		r.Low = iv.Low
		r.Mid = stats.Median(vs)
		r.High = iv.High
		r.Note = repsText(r)
		words = append(words, r.Name+" "+r.Note)
		st.Rows = append(st.Rows, r)
	}
	st.Text = strings.Join(words, "; ") + "."
	st.Fit(conclusion.TitleOf(u), valueAxis)
	return st.Figure()
}

// armHue returns the colour of a configuration. Each variant of the produce path has the same colour in every chart.
// Other configurations are coloured by their position in their group.
func (p *page) armHue(arm *record.Arm, place int) int {
	if path := arm.Params[conclusion.ParamPath]; path != "" {
		return p.hue(path)
	}
	return place
}

// An axis is logarithmic if its largest value is more than logAxisRatio times its smallest value.
const logAxisRatio = 30

// valueAxis returns a linear or logarithmic axis for non-negative values.
func valueAxis(label string, low, high float64) draw.Axis {
	if low > 0 && high/low > logAxisRatio {
		return draw.Log(label, low, high)
	}
	return fromZero(label, low, high)
}

func fromZero(label string, _, high float64) draw.Axis { return draw.Linear(label, 0, high) }

// repsText formats the median of a row, followed by its range if the row has more than one value.
func repsText(r draw.Row) string {
	if len(r.Dots) == 1 {
		return draw.Short(r.Mid)
	}
	return conclusion.Estimate(1, r.Mid, &[2]float64{r.Low, r.High})
}

// The measured method tabulates every quantity of every configuration. Configurations that were compared with each
// other share a table.
func (p *page) measured() (section, error) {
	s := section{ID: "measured", Title: "Measurements",
		Words: []string{"Median and range of the valid repetitions. Counts are summed over all repetitions."}}
	units := shownUnits(p.Run)
	if len(p.Run.Arms) <= columnsMax {
		rows := conclusion.SideBySide(p.Run, units, conclusion.TitleOf, cellOf)
		s.Tables = []draw.Table{{Head: rows[0], Rows: rows[1:], About: aboutAll(units)}}
		return s, nil
	}
	for _, b := range blocksOf(p.Run, conclusion.ParamBlock) {
		t := draw.Table{Title: b.Name, Head: []string{"configuration", "n"}, About: aboutAll(units)}
		var has []record.Unit
		for _, u := range units {
			if b.has(u.Name) {
				has = append(has, u)
				t.Head = append(t.Head, conclusion.TitleOf(u))
			}
		}
		for _, arm := range b.Arms {
			row := []string{b.shortName(arm), conclusion.RepetitionsWord(arm)}
			for _, u := range has {
				row = append(row, cellOf(u, arm))
			}
			t.Rows = append(t.Rows, row)
		}
		s.Tables = append(s.Tables, t)
	}
	if len(s.Tables) > foldedBlocks {
		s.Folds = []section{{Title: fmt.Sprintf("All %d tables", len(s.Tables)), Tables: s.Tables}}
		s.Tables = nil
	}
	return s, nil
}

// aboutAll returns the descriptions of the quantities, keyed by title.
func aboutAll(units []record.Unit) map[string]string {
	about := map[string]string{"n": "valid repetitions", conclusion.SpaceTitle: conclusion.SpaceAbout}
	for _, u := range units {
		if text := conclusion.AboutOf(u.Name); text != "" {
			about[conclusion.TitleOf(u)] = text
		}
	}
	return about
}

// columnsMax is the maximum number of configurations that are shown as columns. If there are more, each configuration
// is a row.
const columnsMax = 3

// shownUnits returns the quantities that appear in the report.
func shownUnits(run *record.Run) []record.Unit {
	return slices.DeleteFunc(slices.Clone(run.Units), func(u record.Unit) bool {
		return u.Name == "acked" || u.Name == "offered"
	})
}

// cellOf formats one quantity of one configuration. Times are in ms.
func cellOf(u record.Unit, arm *record.Arm) string {
	vs := arm.Values(u.Name)
	if u.Unit == "B" && len(vs) > 0 { // sizes are abbreviated, as in 1.06G
		return repsText(draw.Row{Dots: vs, Low: slices.Min(vs), Mid: stats.Median(vs), High: slices.Max(vs)})
	}
	r := conclusion.Column{Name: u.Name, Scale: conclusion.ScaleOf(u), Form: "%.0f"}
	if len(vs) > 0 && !conclusion.Counts[u.Name] {
		r.Form = conclusion.PlainForm(r.Scale * stats.Median(vs))
	}
	return r.CellText(arm)
}

// factors plots the measured ratios, such as speedups, next to the claimed values.
func (p *page) factors() (section, error) {
	if len(p.Run.Verdict.Factors) == 0 {
		return section{}, nil
	}
	st := draw.Strip{Title: "Ratios between configurations", Rules: []draw.Rule{{At: 1, Label: "no change"}}}
	var words, claims []string
	for i := range p.Run.Verdict.Factors {
		f := &p.Run.Verdict.Factors[i]
		claim := "-"
		if f.Claimed > 0 {
			claim, st.Wanted = conclusion.Times(f.Claimed), "claimed"
		}
		claims = append(claims, claim)
		words = append(words, f.Name+": "+conclusion.FactorText(f))
		st.Rows = append(st.Rows, draw.Row{Name: f.Name, Low: f.Low, Mid: f.Ratio, High: f.High, Wanted: f.Claimed,
			Dots: stats.Ratios(conclusion.Pairs(p.Run.Arm(f.Arm), p.Run.Arm(f.Against), f.Measure)),
			Note: conclusion.Times(f.Ratio) + " (" + conclusion.Times(f.Low) + " to " + conclusion.Times(f.High) + ")"})
	}
	st.Text = strings.Join(words, ". ") + "."
	st.Fit("ratio", draw.Log)
	fig := st.Figure()
	fig.Data.Head = append(fig.Data.Head, "claimed")
	for i, claim := range claims {
		fig.Data.Rows[i] = append(fig.Data.Rows[i], claim)
	}
	return section{ID: "factors", Title: "Factors", Figures: []draw.Figure{fig}, Words: []string{
		"Each ring is the ratio of a pair of repetitions, and the diamond is the median. " +
			"Factors multiply, so the axis is logarithmic."}}, nil
}
