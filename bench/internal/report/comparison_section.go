package report

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dyno/bench/draw"
	"dyno/bench/flame"
	"dyno/bench/gate"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// ReadVerdict reads the verdict in a result directory. It returns nil if there is no verdict file.
func ReadVerdict(dir string) (*conclusion.Verdict, error) {
	var v conclusion.Verdict
	found, err := readJSON(filepath.Join(dir, conclusion.VerdictFile), conclusion.VerdictSchema, &v)
	if !found {
		return nil, err
	}
	return &v, nil
}

// readJSON decodes a JSON file of a result. If schema is not empty, the file must declare that schema. found is false
// if the file does not exist or cannot be read.
func readJSON(path, schema string, into any) (found bool, _ error) {
	raw, err := readFile(path)
	if raw == nil {
		return false, err
	}
	var form struct{ Schema string }
	if err = json.Unmarshal(raw, &form); err == nil {
		err = json.Unmarshal(raw, into)
	}
	if err == nil && schema != "" && form.Schema != schema {
		err = fmt.Errorf("%w: the file has schema %q, but this program reads %s", record.ErrSchema, form.Schema, schema)
	}
	if err != nil {
		return false, fmt.Errorf("read %s: %w", filepath.Base(path), err)
	}
	return true, nil
}

// readFile reads a file of a result. It returns nil and no error if the file does not exist.
func readFile(path string) ([]byte, error) {
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return raw, nil
}

// comparison builds the report section for a comparison of two commits or clusters. It shows the change in each timing
// metric, overall and in each block of runs. It also shows the counters of a deterministic replay.
func (p *page) comparison() (section, error) {
	s := section{ID: "comparison", Title: "Base vs. head"}
	if v := p.compared; v != nil {
		verdict := fmt.Sprintf("%s: %s.", v.Verdict, strings.TrimSuffix(v.Text, "."))
		if f, _ := conclusion.Deciding(v); f.Confirmed { // the top of the page states the regressions
			verdict = string(v.Verdict) + "."
		}
		if v.Clusters == nil {
			verdict += fmt.Sprintf(" Base %.12s, head %.12s.", v.Base, v.Head)
		} else {
			s.Title = "A vs. B"
		}
		s.Words = append(s.Words, verdict,
			fmt.Sprintf("%d blocks are valid; %d were discarded and repeated. ", v.Blocks, v.Redone)+
				v.Named("A block is two runs of base and two of head, in random order."))
		if err := s.bothSpectra(p.dir, v); err != nil {
			return s, err
		}
		s.blocks(p.Run, v)
	}
	var counters gate.Report
	found, err := readJSON(filepath.Join(p.dir, conclusion.CountersFile), gate.ReportSchema, &counters)
	if found {
		s.Words = append(s.Words, fmt.Sprintf("Exact counters: %s: %s. Base %s; head %s.", counters.Verdict,
			strings.TrimSuffix(counters.Text, "."), &counters.Base, &counters.Head))
		s.Words = append(s.Words, counters.Notes...)
		s.counters(counters.Rows)
	}
	return s, err
}

// settings builds the section that lists the settings of two compared clusters, with the unequal settings first.
func (p *page) settings() (section, error) {
	s := section{ID: "settings", Title: "Settings of A and B", Words: []string{
		"A difference in speed can come from any setting that is not equal. The clusters do not report their " +
			"hardware."}}
	if !p.Clusters() {
		return s, nil
	}
	if p.compared.Clusters.Images != nil {
		s.Words = []string{"A difference in speed can come from any setting that is not equal."}
	}
	for _, state := range conclusion.SettingStates {
		t := draw.Table{Title: strings.ToUpper(state[:1]) + state[1:], Head: []string{"setting", "A", "B"}}
		for _, x := range p.compared.Clusters.With(state) {
			t.Rows = append(t.Rows, []string{x.Name, x.A, x.B})
		}
		s.table(t)
	}
	return s, nil
}

// placement builds the section that says which images, brokers and agents ran on which machines.
func (p *page) placement() (section, error) {
	s := section{ID: "placement", Title: "What ran where", Words: []string{
		"The CPU times cover all windows. The section Machine describes only the coordinator's machine."}}
	if !p.Clusters() {
		return s, nil
	}
	c := p.compared.Clusters
	images := draw.Table{Title: "Images", Head: []string{"image", "digest", "commit", "starts"}}
	t := draw.Table{Title: "Processes", Head: []string{"process", "machine", "CPU seconds"}}
	for i, image := range c.Images {
		side := string(rune('A' + i))
		images.Rows = append(images.Rows,
			[]string{side, image.Digest, cmp.Or(image.Commit, conclusion.Unknown), fmt.Sprint(image.Starts)})
		for _, b := range image.Brokers {
			t.Rows = append(t.Rows,
				[]string{fmt.Sprintf("broker %d of %s", b.Node, side), b.Machine, fmt.Sprintf("%.1f", b.CPUSeconds)})
		}
	}
	if c.Generators != nil {
		for _, a := range c.Generators.Agents {
			t.Rows = append(t.Rows,
				[]string{"agent " + a.Name, cmp.Or(a.Machine, conclusion.Unknown), fmt.Sprintf("%.1f", a.CPUSeconds)})
		}
	}
	s.table(images)
	s.table(t)
	return s, nil
}

// Clusters reports whether the page shows a comparison of clusters.
func (p *page) Clusters() bool { return p.compared != nil && p.compared.Clusters != nil }

// blocks adds the charts and the table that compare the timings of two commits or clusters.
func (s *section) blocks(run *record.Run, v *conclusion.Verdict) {
	if d := v.Decision; d != nil {
		if d.Look > 0 {
			s.Words = append(s.Words, fmt.Sprintf("Decided after %d blocks. A regression as large as its bound "+
				"passes in at most %.1f %% of comparisons.", d.Look, 100*d.FalsePass))
		}
		if d.Tails != nil {
			s.Words = append(s.Words, "Tails: "+d.Tails.Text("")+".")
		}
		for i := range d.Findings {
			s.finding(run, v, i)
		}
	}
	t := draw.Table{Title: "All quantities, medians of the valid runs",
		Head: []string{"metric", v.Named("base"), v.Named("head")}}
	for _, m := range v.Metrics {
		unit, _ := run.Unit(m.Name)
		scale := conclusion.ScaleOf(unit)
		t.Rows = append(t.Rows, []string{conclusion.TitleOf(record.Unit{Name: m.Name, Unit: m.Unit}),
			plain(scale * m.Base), plain(scale * m.Head)})
	}
	s.table(t)
}

// finding adds the chart of one metric: the change in each block of runs, the overall estimate with its confidence
// interval, and the verdict thresholds. All values are changes from base to head, in percent.
func (s *section) finding(run *record.Run, v *conclusion.Verdict, i int) {
	d := v.Decision
	f, by := d.Findings[i], d.Rule.Metrics[i]
	unit, _ := run.Unit(f.Metric)
	if len(blockChanges(run, v, "", unit)) == 0 {
		return
	}
	st := draw.Strip{Title: conclusion.NameOf(f.Metric), Rules: []draw.Rule{{At: 0, Label: "no change"},
		{At: 100 * conclusion.Relative(by, by.Effect),
			Label: "fails from " + conclusion.LimitText(by, by.Effect) + " if confirmed"},
		{At: 100 * conclusion.Relative(by, by.Bound), Label: "passes within " + conclusion.LimitText(by, by.Bound)}}}
	for _, of := range [][2]string{{"blocks", ""}, {"confirmation", "confirm-"}, {"base vs. base", "null-"}} {
		if vs := blockChanges(run, v, of[1], unit); len(vs) > 0 {
			r := draw.Row{Name: v.Named(of[0]), Hue: len(st.Rows), Dots: vs}
			r.Low = slices.Min(vs)
			r.Mid = stats.Median(vs)
			r.High = slices.Max(vs)
			st.Rows = append(st.Rows, r)
		}
	}
	blocks := &st.Rows[0]
	st.Text = fmt.Sprintf("%d blocks.", len(blocks.Dots))
	if d.Look > 0 { // otherwise there is no estimate
		low, high := conclusion.IntervalOf(f, by)
		blocks.Low = 100 * low
		blocks.Mid = 100 * conclusion.Relative(by, f.Change)
		blocks.High = 100 * high
		blocks.Note = conclusion.IntervalText(f, by) + ": " + conclusion.FindingWord(f)
		st.Text += fmt.Sprintf(" At this noise level, a change of %s is detected in 95 of 100 comparisons.",
			conclusion.LimitText(by, f.Detectable))
	}
	st.Fit(v.Named("change from base to head, %"), draw.Linear)
	fig := st.Figure()
	fig.Keys[0].Name, fig.Keys[1].Name = "one block", "estimate and its interval"
	s.Figures = append(s.Figures, fig)
}

// blockChanges returns the change from base to head, in percent, in each block of four runs. Repetitions 4k+1
// to 4k+4, counted across both commits, belong to block k. Repetitions whose status is not OK are skipped.
func blockChanges(run *record.Run, v *conclusion.Verdict, prefix string, unit record.Unit) []float64 {
	var logs [2]map[int][]float64
	for side, name := range []string{"base", "head"} {
		logs[side] = map[int][]float64{}
		arm := run.Arm(v.Named(prefix + name))
		if arm == nil {
			return nil
		}
		for _, rep := range arm.Repetitions {
			if value := rep.Values[unit.Name]; rep.Status == record.OK && value > 0 {
				k := (rep.Number - 1) / 4
				logs[side][k] = append(logs[side][k], math.Log(value))
			}
		}
	}
	var out []float64
	for _, k := range slices.Sorted(maps.Keys(logs[0])) {
		base, head := logs[0][k], logs[1][k]
		if len(base) == 0 || len(head) == 0 {
			continue
		}
		was, _ := stats.MeanDeviation(base)
		now, _ := stats.MeanDeviation(head)
		out = append(out, 100*math.Expm1(now-was))
	}
	return out
}

// counters adds two tables for the counters of a deterministic replay. The first table lists the counters that changed
// or have a note, and the second lists all other counters.
func (s *section) counters(rows []gate.Row) {
	head := []string{"counter", "base", "head", "change", "verdict"}
	moved := draw.Table{Title: "Changed counters", Head: head}
	still := draw.Table{Title: "Unchanged counters", Head: head}
	for i := range rows {
		r := &rows[i]
		change, verdict := "-", string(r.Verdict)
		if r.Change != nil {
			change = fmt.Sprintf("%+.2f %%", 100**r.Change)
		}
		if r.Note != "" {
			verdict += ": " + r.Note
		}
		into := &moved
		if r.Still() {
			into = &still
		}
		into.Rows = append(into.Rows,
			[]string{r.Name, counterText(r.Base, r.Unit), counterText(r.Head, r.Unit), change, verdict})
	}
	s.table(moved)
	s.table(still)
}

func counterText(v *float64, unit string) string {
	if v == nil {
		return "-"
	}
	return strings.TrimSpace(plain(*v) + " " + unit)
}

func plain(v float64) string { return fmt.Sprintf(conclusion.PlainForm(v), v) }

// waits lists the functions in which the head commit waits longer than the base commit.
func (p *page) waits() (section, error) {
	if p.compared == nil || p.compared.Attribution == nil || p.compared.Attribution.Waits == nil {
		return section{}, nil
	}
	w := p.compared.Attribution.Waits
	columns, rows, below := w.Table()
	return section{ID: "waits", Title: "Where head waits longer", Words: append([]string{w.Headline() + "."}, below...),
		Tables: []draw.Table{{Title: "Waits that grew", Head: columns, Rows: rows, Words: len(columns) - 1}}}, nil
}

// attribution lists the functions in which the head commit uses more CPU time than the base commit. It also draws a
// differential flame graph if both profiles still exist, either in the result's profile directory or in the directory
// named by the verdict.
func (p *page) attribution() (section, error) {
	if p.compared == nil || p.compared.Attribution == nil {
		return section{}, nil
	}
	a := p.compared.Attribution
	columns, rows, below := a.Table()
	s := section{ID: "where", Title: "Where head takes more CPU time",
		Words:  append([]string{a.Headline() + "."}, below...),
		Tables: []draw.Table{{Title: "Functions that got slower", Head: columns, Rows: rows}}}
	base := flame.Side{Name: "base", Cost: a.Total.Base}
	head := flame.Side{Name: "head", Cost: a.Total.Head}
	var baseErr, headErr error
	base.Profile, baseErr = readProfile(conclusion.BaseProfile, profilesOf(p.dir), a.Profiles)
	head.Profile, headErr = readProfile(conclusion.HeadProfile, profilesOf(p.dir), a.Profiles)
	err := errors.Join(baseErr, headErr, s.difference("CPU cost per record, head vs. base", base, head))
	return s, err
}
