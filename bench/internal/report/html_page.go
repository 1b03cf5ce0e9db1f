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
	"dyno/internal/textfile"
)

//go:embed report.html.tmpl
var reportText string

// ReportTemplate renders report.html. It also defines the styles and fragments that other pages share.
var ReportTemplate = template.Must(template.New("report").Parse(reportText))

// page is the data that ReportTemplate renders.
type page struct {
	Run      *record.Run
	Answer   conclusion.Answer
	Targets  []targetRow
	Misfit   string // explains why the recorded expectation does not apply to this run
	Problems []string
	Repeat   []string // shell commands that reproduce the run
	Sections []section
	Config   [][2]string
	Facts    [][2]string // name-value pairs that describe the machine

	last       *record.Run         // the previous run with the same settings and machine, or nil
	dir, other string              // the directories of this result and of an optional baseline result
	compared   *conclusion.Verdict // nil unless the result compares two commits
	hues       map[string]int      // the colour of each produce path, which is the same in every chart
}

// targetRow is one row of the table of performance targets.
type targetRow struct {
	*record.Target
	conclusion.TargetText
	Plot template.HTML
}

// section is one part of a report. Folds are subsections that are initially collapsed.
type section struct {
	ID, Title string
	Words     []string
	Figures   []draw.Figure
	Facts     [][2]string // name-value pairs
	Tables    []draw.Table
	Folds     []section
}

// sections lists the functions that build the sections of a report, in order. A section without charts or tables is
// omitted.
var sections = []func(*page) (section, error){
	(*page).against, (*page).change, (*page).comparison, (*page).placement, (*page).settings, (*page).waits,
	(*page).attribution, (*page).age,
	(*page).throughput, (*page).faults, (*page).load, (*page).stages, (*page).arms, (*page).rates, (*page).scaling,
	(*page).latencyByThroughput, (*page).factors, (*page).disks, (*page).profile, (*page).measured,
}

// Write renders report.html in dir from the result's files and profiles, and returns the path of the report. The report
// is self-contained: it needs no network access and no scripts. Write may be called again at any time. Errors:
// record.ErrNotResult, record.ErrSchema, record.ErrInvalid.
func Write(dir string) (string, error) { return WriteReportAgainst(dir, "") }

// WriteReportAgainst is like Write, but also compares the result with a second result in the directory named by other.
// It compares the environment and the configuration. If both results have a CPU profile, it also compares each
// function's cost per record. This comparison helps to locate a change. Use `dyno compare` to test whether a change is
// real. If other is empty, WriteReportAgainst is the same as Write.
func WriteReportAgainst(dir, other string) (string, error) {
	if isLoad(dir) {
		return writeLoad(dir, other)
	}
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

// Brief returns the summary of a result for a list of results.
func Brief(e record.Entry) (conclusion.Brief, error) {
	compared, err := ReadVerdict(e.Path)
	return conclusion.BriefOf(e.Run, compared), err
}

// DrawPage executes a template and writes the output to path atomically.
func DrawPage(path string, t *template.Template, data any) error {
	var b bytes.Buffer
	if err := t.Execute(&b, data); err != nil {
		return err
	}
	return record.WriteWhole(path, []byte(textfile.Printable(b.String())))
}

func newPage(run *record.Run, dir, other string) (*page, error) {
	compared, err := ReadVerdict(dir)
	if err != nil {
		return nil, err
	}
	last, err := previousRun(run, filepath.Join(dir, ".."))
	if err != nil {
		return nil, err
	}
	p := &page{Run: run, Answer: conclusion.AnswerOf(run, compared, last), Problems: conclusion.Uncounted(run),
		Repeat: reproduceCommands(run), Config: configRows(run.Config), Facts: factRows(&run.Environment),
		last: last, dir: dir, other: other, compared: compared, hues: map[string]int{}}
	if run.Kind == record.KindSuite {
		p.noteExpectationMismatch()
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

// noteExpectationMismatch sets p.Misfit if the expected outcome stored in a benchmark suite's result assumes a
// different number of brokers than the run used.
func (p *page) noteExpectationMismatch() {
	nodes := fmt.Sprint(p.Run.Config["nodes"])
	if nodes != "1" && strings.Contains(p.Run.Expectation, "one broker") { // Older results use this wording.
		p.Misfit = "this applies to one broker, but this run had " + nodes
	}
}

// previousRun returns the newest successful result under the directory root that is older than the given run and has
// the same settings and machine. It returns nil if there is none, or if the given run is not a benchmark suite.
func previousRun(run *record.Run, root string) (*record.Run, error) {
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

// change compares a benchmark suite's result with the previous result for the same settings and machine.
func (p *page) change() (section, error) {
	if p.last == nil {
		return section{}, nil
	}
	rows := conclusion.ChangeRows(p.Run, p.last)
	return section{ID: "change", Title: "Compared with the last run on this machine",
		Words: append([]string{fmt.Sprintf("The last run is %s, from commit %.10s.", p.last.ID, p.last.Commit.Hash)},
			conclusion.ChangeCautions(p.Run, p.last)...),
		Tables: []draw.Table{{Head: rows[0], Rows: rows[1:]}}}, nil
}

func newTargetRow(run *record.Run, t *record.Target) targetRow {
	r := targetRow{Target: t, TargetText: conclusion.TextOf(run, t)}
	if t.Repetitions == 0 {
		return r
	}
	title := fmt.Sprintf("%s: %s, %s, target %s", t.Name, r.Found, r.Span, r.Want)
	if t.Upper() {
		r.Plot = draw.Small(title, t.Low, t.Measured(), t.High, t.AtMost, false)
	} else {
		r.Plot = draw.Small(title, t.Low, t.Ratio, t.High, t.AtLeast, true)
	}
	return r
}

// plot fits the axes of a chart to its data and adds the chart, unless it is empty.
func (s *section) plot(p *draw.Plot, x string, across draw.Scale, y string, up draw.Scale) {
	p.Fit(x, across, y, up)
	if len(p.Series) > 0 {
		s.Figures = append(s.Figures, p.Figure())
	}
}

// table adds a table, unless it has no rows.
func (s *section) table(t draw.Table) {
	if len(t.Rows) > 0 {
		s.Tables = append(s.Tables, t)
	}
}

// hue returns the colour of a produce path variant. Colours are assigned in order of first use.
func (p *page) hue(name string) int {
	h, ok := p.hues[name]
	if !ok {
		h = len(p.hues)
		p.hues[name] = h
	}
	return h
}

// foldedBlocks is the number of configuration groups at which a report collapses all but its first family of charts.
const foldedBlocks = 6

// foldLoads collapses most of a section that has many charts. Only the two charts and the table of the first workload
// stay expanded.
func (s *section) foldLoads() {
	if len(s.Figures) > foldedBlocks {
		tables := min(1, len(s.Tables))
		s.Folds = []section{{Title: "Other loads", Figures: s.Figures[2:], Tables: s.Tables[tables:]}}
		s.Figures, s.Tables = s.Figures[:2], s.Tables[:tables]
	}
}
