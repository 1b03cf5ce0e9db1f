package history

import (
	"embed"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/report"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// Page is the file name of the HTML page that shows the performance history. The page is stored next to File.
const Page = "history.html"

//go:embed *.html.tmpl
var texts embed.FS

// templates contains this package's templates and the shared definitions of the report template.
var templates = template.Must(template.Must(report.ReportTemplate.Clone()).ParseFS(texts, "*.html.tmpl"))

// WriteIndex writes index.html to the given directory, and returns the path of the file. The page lists the results,
// newest first, with relative links to their reports. Performance trends, if any, come after the list. WriteIndex first
// renders any report that is missing.
func WriteIndex(into string, entries []record.Entry, trends []*Trend) (string, error) {
	type row struct {
		record.Entry
		conclusion.Brief
		Link string
	}
	var rows []row
	for _, e := range entries {
		page := filepath.Join(e.Path, record.ReportFile)
		if _, err := os.Stat(page); e.Err == nil && errors.Is(err, fs.ErrNotExist) {
			_, e.Err = report.Write(e.Path)
		}
		var brief conclusion.Brief
		if e.Err == nil {
			brief, e.Err = report.Brief(e)
		}
		link, _ := filepath.Rel(into, page) // empty if there is no relative path
		rows = append(rows, row{e, brief, filepath.ToSlash(link)})
	}
	slices.SortFunc(rows, func(a, b row) int { return record.CompareIDs(b.ID, a.ID) })
	if err := os.MkdirAll(into, 0o755); err != nil {
		return "", err
	}
	path := filepath.Join(into, "index.html")
	page := struct {
		Rows   []row
		Trends []draw.Figure
	}{rows, figuresOf(trends)}
	return path, report.DrawPage(path, templates.Lookup("index.html.tmpl"), page)
}

// WritePage writes a self-contained page to the directory root, and returns the page's path. The page shows the trends
// and the messages that the function Behind returned.
func WritePage(root string, trends []*Trend, behind []string) (string, error) {
	path := filepath.Join(root, Page)
	data := struct {
		Figures []draw.Figure
		Behind  []string
	}{figuresOf(trends), behind}
	if err := report.DrawPage(path, templates.Lookup("history.html.tmpl"), data); err != nil {
		return "", fmt.Errorf("write the history page %s: %w", path, err)
	}
	return path, nil
}

func figuresOf(trends []*Trend) (figures []draw.Figure) {
	for _, t := range trends {
		figures = append(figures, t.figure())
	}
	return figures
}

// figure plots a trend's ratios to the reference commit. A second line shows the median between change points.
func (t *Trend) figure() draw.Figure {
	t = t.shown()
	n := len(t.Ratios)
	worse := t.Ratios[n-1] - 1
	if t.isThroughput() {
		worse = 1 - t.Ratios[n-1]
	}
	plot := draw.Plot{
		Title: fmt.Sprintf("%s (%s), relative to %.10s", conclusion.NameOf(t.Metric), conclusion.CheckOf(t.Lane),
			t.Reference),
		Text: fmt.Sprintf("The latest of %d commits is %s than the reference; the level changed %d times.",
			n, conclusion.WorseWord(worse), len(t.Changes)),
		X:     draw.Axis{Label: "commits, oldest first", From: 0, To: float64(max(1, n-1))},
		Y:     draw.Linear("ratio", min(1, slices.Min(t.Ratios)), max(1, slices.Max(t.Ratios))),
		Rules: []draw.Rule{{At: 1, Label: "the reference"}},
		Data:  draw.Table{Title: t.Metric, Head: []string{"commit", "ratio"}},
	}
	every := max(1, int(math.Ceil(float64(n)/5)))
	ratios := draw.Series{Name: "ratio", Hue: 0, Line: true, Dots: true}
	for i, r := range t.Ratios {
		ratios.Points = append(ratios.Points, draw.Point{X: float64(i), Y: r})
		plot.Data.Rows = append(plot.Data.Rows, []string{fmt.Sprintf("%.10s", t.Commits[i]), fmt.Sprintf("%.3f", r)})
		if i%every == 0 {
			plot.X.Ticks = append(plot.X.Ticks, draw.Tick{At: float64(i), Label: fmt.Sprintf("%.7s", t.Commits[i])})
		}
	}
	plot.Series = []draw.Series{ratios, {Name: "level", Hue: 1, Line: true, Points: t.levels()}}
	return plot.Figure()
}

// levels returns a step function whose value is the trend's median between each pair of adjacent change points.
func (t *Trend) levels() (points []draw.Point) {
	from := 0
	for _, end := range append(slices.Clip(t.Changes), stats.Change{At: len(t.Ratios)}) {
		level := stats.Median(t.Ratios[from:end.At])
		points = append(points, draw.Point{X: float64(from), Y: level}, draw.Point{X: float64(end.At - 1), Y: level})
		from = end.At
	}
	return points
}
