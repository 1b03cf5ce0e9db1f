package report

import (
	"bytes"
	_ "embed"
	"fmt"
	"html/template"
	"path/filepath"
	"strings"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

//go:embed report.html.tmpl
var reportText string

var ReportTemplate = template.Must(template.New("report").Parse(reportText))

// page is what the template draws.
type page struct {
	Run      *record.Run
	Answer   conclusion.Answer
	Targets  []targetRow
	Misfit   string // what the expectation overlooks
	Problems []string
	Repeat   []string // commands
	Sections []section
	Config   [][2]string
	Facts    [][2]string // environment

	last       *record.Run         // the one before it of the same settings on the same machine; nil where there is none
	dir, other string              // where the result lies, and the one that it is held against, if any
	compared   *conclusion.Verdict // nil where the result is of no comparison
	hues       map[string]int      // a path has one colour in every chart
}

// targetRow is a target in words and as a picture.
type targetRow struct {
	*record.Target
	conclusion.TargetText
	Plot template.HTML
}

// section is one part of a report: words, charts, tables, and more of the same that is
// folded away.
type section struct {
	ID, Title string
	Words     []string
	Figures   []draw.Figure
	Tables    []draw.Table
	Folds     []section
}

// sections are the parts of a report in their order. Each is left out where it comes back
// without a chart or a table, since the result does not have what it shows.
var sections = []func(*page) (section, error){
	(*page).against, (*page).change, (*page).comparison, (*page).attribution, (*page).throughput, (*page).load,
	(*page).arms, (*page).rates, (*page).scaling, (*page).price, (*page).factors, (*page).profile, (*page).measured,
}

// Write draws report.html of the result in dir from its other files, and from
// the profiles of the same id where there are any, and returns its path. The file is
// whole by itself: no network, no script. It may be drawn again at any time. Errors:
// record.ErrNotResult, ErrSchema, ErrInvalid.
func Write(dir string) (string, error) { return WriteReportAgainst(dir, "") }

// WriteReportAgainst is Write with what differs from the result in other: the
// environment, the configuration, and where both have a CPU profile what a record
// costs in which function. The comparison of two commits is `dyno compare`; this only
// shows where to look. With other "" it is Write.
func WriteReportAgainst(dir, other string) (string, error) {
	run, err := record.Open(dir)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, record.ReportFile)
	p, err := newPage(run, dir, other)
	if err == nil {
		err = DrawPage(path, ReportTemplate, p)
	}
	if err != nil {
		return "", fmt.Errorf("report %s: %w", run.ID, err)
	}
	return path, nil
}

// Brief is the row of a result in a list.
func Brief(e record.Entry) (conclusion.Brief, error) {
	compared, err := ReadVerdict(e.Path)
	return conclusion.BriefOf(e.Run, compared), err
}

// DrawPage writes a page whole or not at all.
func DrawPage(path string, t *template.Template, data any) error {
	var b bytes.Buffer
	if err := t.Execute(&b, data); err != nil {
		return err
	}
	return record.WriteWhole(path, b.Bytes())
}

func newPage(run *record.Run, dir, other string) (*page, error) {
	compared, err := ReadVerdict(dir)
	if err != nil {
		return nil, err
	}
	last, err := lastLike(run, filepath.Join(dir, ".."))
	if err != nil {
		return nil, err
	}
	p := &page{Run: run, Answer: conclusion.AnswerOf(run, compared, last), Problems: conclusion.Uncounted(run),
		Repeat: repeat(run), Config: configRows(run.Config), Facts: factRows(&run.Environment),
		last: last, dir: dir, other: other, compared: compared, hues: map[string]int{}}
	if run.Kind == record.KindSuite {
		p.suite()
	}
	for i := range run.Verdict.Targets {
		p.Targets = append(p.Targets, newTargetRow(run, &run.Verdict.Targets[i]))
	}
	for _, build := range sections {
		s, err := build(p)
		if err != nil {
			return nil, err
		}
		if len(s.Figures)+len(s.Tables)+len(s.Folds) > 0 {
			p.Sections = append(p.Sections, s)
		}
	}
	return p, nil
}

// suite says what only a reader of a suite asks.
func (p *page) suite() {
	nodes := fmt.Sprint(p.Run.Config["nodes"])
	if nodes != "1" && strings.Contains(p.Run.Expectation, "one broker") { // the words of older results
		p.Misfit = "that is of one broker, and this run had " + nodes
	}
}

// lastLike is the newest good suite below root that is older than run and like it, nil for other
// kinds.
func lastLike(run *record.Run, root string) (*record.Run, error) {
	if run.Kind != record.KindSuite {
		return nil, nil
	}
	_, name, _ := strings.Cut(run.ID, "-")
	last, err := record.Latest(root, name, run.Environment.Fingerprint, func(then *record.Run) bool {
		return record.CompareIDs(then.ID, run.ID) < 0 && conclusion.Comparable(run, then)
	})
	if last == nil {
		return nil, err
	}
	return last.Run, err
}

// change shows a suite beside the last one.
func (p *page) change() (section, error) {
	if p.last == nil {
		return section{}, nil
	}
	rows := conclusion.ChangeRows(p.Run, p.last)
	return section{ID: "change", Title: "Against the last run on this machine",
		Words: append([]string{fmt.Sprintf("The last run is %s, of commit %.10s.", p.last.ID, p.last.Commit.Hash)},
			conclusion.ChangeCautions(p.Run, p.last)...),
		Tables: []draw.Table{{Head: rows[0], Rows: rows[1:]}}}, nil
}

func newTargetRow(run *record.Run, t *record.Target) targetRow {
	r := targetRow{Target: t, TargetText: conclusion.TextOf(run, t)}
	if t.Repetitions == 0 {
		return r
	}
	title := fmt.Sprintf("%s: %s, %s, wanted %s", t.Name, r.Found, r.Span, r.Want)
	if t.Bound() {
		r.Plot = draw.Small(title, t.Low, t.Value, t.High, t.AtMost, false)
	} else {
		r.Plot = draw.Small(title, t.Low, t.Ratio, t.High, t.AtLeast, true)
	}
	return r
}

// plot adds a chart, with axes that hold what it shows, unless that is nothing.
func (s *section) plot(p *draw.Plot, x string, across draw.Scale, y string, up draw.Scale) {
	if p.Fit(x, across, y, up); len(p.Series) > 0 {
		s.Figures = append(s.Figures, p.Figure())
	}
}

// table adds a table, unless it has no rows.
func (s *section) table(t draw.Table) {
	if len(t.Rows) > 0 {
		s.Tables = append(s.Tables, t)
	}
}

// hue is the colour of a path: by first appearance.
func (p *page) hue(name string) int {
	h, ok := p.hues[name]
	if !ok {
		h = len(p.hues)
		p.hues[name] = h
	}
	return h
}

// foldedBlocks is from how many blocks on only those of the first family are open.
const foldedBlocks = 6

// foldLoads leaves the first load open, two charts and a table, where there are many.
func (s *section) foldLoads() {
	if len(s.Figures) > foldedBlocks {
		tables := min(1, len(s.Tables))
		s.Folds = []section{{Title: "Other loads", Figures: s.Figures[2:], Tables: s.Tables[tables:]}}
		s.Figures, s.Tables = s.Figures[:2], s.Tables[:tables]
	}
}
