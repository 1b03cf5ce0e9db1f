package draw

import (
	"fmt"
	"html"
	"html/template"
	"maps"
	"slices"
	"strings"
)

// Figure is a chart, ready to stand in a page.
type Figure struct {
	Title string
	Text  string // what it shows, in words
	SVG   template.HTML
	Keys  []Key // what its colours, dashes and shapes stand for
	Data  Table // the same as numbers
	Wide  bool  // needs the whole width, and scrolls where that is too little
}

// Key is one entry of a legend.
type Key struct {
	Name string
	SVG  template.HTML
}

// NewKey is an entry of a legend whose picture is made of those shapes, 30 wide and 12 high.
func NewKey(name, shapes string) Key {
	const frame = `<svg class="key" viewBox="0 0 30 12" aria-hidden="true">`
	return Key{name, template.HTML(frame + shapes + `</svg>`)} // shapes are numbers and classes
}

// Table is figures in rows; the first column names the row.
type Table struct {
	Title string
	Head  []string
	Rows  [][]string
	About map[string]string // what a row or a column is, by its name, where the name does not say it
}

// Terms are the columns that About explains, and how.
func (t Table) Terms() (list [][2]string) {
	for _, name := range t.Head {
		if about := t.About[name]; about != "" {
			list = append(list, [2]string{name, about})
		}
	}
	return list
}

// Series is one line, with or without a band behind it, or one set of marks.
type Series struct {
	Name       string // in the legend; "" keeps it out of there and of the table
	Hue        int    // colour, dash and shape, from 0
	Line, Dots bool
	Points     []Point
	Band       []Span // shaded behind the line
}

// Span is what lies between two values at one X.
type Span struct{ X, Low, High float64 }

// Point is a place in the units of the axes.
type Point struct{ X, Y float64 }

// Rule is a dashed line across the plot at one value of the axis of values.
type Rule struct {
	At    float64
	Label string
}

// tabulate puts series side by side: a row for each X, with all their values there.
func tabulate(x string, series []Series) Table {
	t := Table{Head: []string{x}}
	cells := map[float64][][]string{}
	var named []Series
	for _, s := range series {
		if s.Name != "" {
			named = append(named, s)
			t.Head = append(t.Head, s.Name)
		}
	}
	for i, s := range named {
		for _, p := range s.Points {
			if cells[p.X] == nil {
				cells[p.X] = make([][]string, len(named))
			}
			cells[p.X][i] = append(cells[p.X][i], Short(p.Y))
		}
	}
	for _, v := range slices.Sorted(maps.Keys(cells)) {
		row := []string{Short(v)}
		for _, c := range cells[v] {
			row = append(row, strings.Join(c, ", "))
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// A chart is Width units wide. That is about a phone's width, so text keeps its size
// there.
const Width = 400

// frame is the plot area in units.
type frame struct{ left, right, top, bottom float64 }

func (f frame) x(a Axis, v float64) (float64, bool) {
	s, ok := a.share(v)
	return f.left + s*(f.right-f.left), ok
}

func (f frame) y(a Axis, v float64) (float64, bool) {
	s, ok := a.share(v)
	return f.bottom - s*(f.bottom-f.top), ok
}

// sheet collects the text of one SVG.
type sheet struct {
	strings.Builder
	frame
	width  float64 // of the whole SVG
	margin float64 // left of the label of the vertical axis
}

func (s *sheet) add(format string, args ...any) {
	fmt.Fprintf(s, format, args...)
	s.WriteByte('\n')
}

// text writes words; anchor is start, middle or end.
func (s *sheet) text(x, y float64, anchor, class, words string) {
	s.add(`<text x="%.1f" y="%.1f" text-anchor="%s" class="%s">%s</text>`, x, y, anchor, class, html.EscapeString(words))
}

// begin opens a chart that can be reached with the keyboard and is read out as its
// title and words.
func (s *sheet) begin(title, words string, height float64) {
	s.add(`<svg class="chart" viewBox="0 0 %d %.0f" role="img" tabindex="0"><title>%s</title><desc>%s</desc>`, Width, height,
		html.EscapeString(title), html.EscapeString(words))
	s.add(`<rect class="plot" x="%.1f" y="%.1f" width="%.1f" height="%.1f"/>`, s.left, s.top, s.right-s.left, s.bottom-s.top)
}

func (s *sheet) end() template.HTML {
	s.WriteString("</svg>")
	return template.HTML(s.String()) // every text in it was escaped by text or begin
}

// across draws the axis that runs from left to right, below the frame.
func (s *sheet) across(a Axis) {
	for _, t := range a.Ticks {
		if x, ok := s.x(a, t.At); ok {
			s.add(`<path class="grid" d="M%.1f %.1fV%.1f"/>`, x, s.top, s.bottom)
			const letter = 3.5 // half as wide as one is
			if half := letter * float64(len(t.Label)); x+half > s.width {
				s.text(s.width-1, s.bottom+16, "end", "tick", t.Label)
			} else {
				s.text(max(x, half), s.bottom+16, "middle", "tick", t.Label)
			}
		}
	}
	s.text(s.right, s.bottom+31, "end", "label", a.Label)
}

// up draws the axis that runs from bottom to top, left of the frame.
func (s *sheet) up(a Axis) {
	for _, t := range a.Ticks {
		if y, ok := s.y(a, t.At); ok {
			s.add(`<path class="grid" d="M%.1f %.1fH%.1f"/>`, s.left, y, s.right)
			s.text(s.left-5, y+4, "end", "tick", t.Label)
		}
	}
	s.text(s.margin, s.top-9, "start", "label", a.Label)
}

// hues is how many colours, dashes and shapes there are; more series begin again.
const hues = 7

// shapes are the outlines of marks of radius 1, clockwise; the first is a circle.
var shapes = [hues][]Point{
	nil,
	{{-.85, -.85}, {.85, -.85}, {.85, .85}, {-.85, .85}},
	{{0, -1.15}, {1.1, .85}, {-1.1, .85}},
	{{0, -1.25}, {1.25, 0}, {0, 1.25}, {-1.25, 0}},
	{{0, 1.15}, {-1.1, -.85}, {1.1, -.85}},
	{{-.4, -1.2}, {.4, -1.2}, {.4, -.4}, {1.2, -.4}, {1.2, .4}, {.4, .4}, {.4, 1.2}, {-.4, 1.2}, {-.4, .4}, {-1.2, .4}, {-1.2, -.4}, {-.4, -.4}},
	{{-1.1, -.6}, {-.6, -1.1}, {0, -.5}, {.6, -1.1}, {1.1, -.6}, {.5, 0}, {1.1, .6}, {.6, 1.1}, {0, .5}, {-.6, 1.1}, {-1.1, .6}, {-.5, 0}},
}

// outline is the path of a mark.
func outline(shape int, x, y, r float64) string {
	points := shapes[shape%hues]
	if points == nil {
		return fmt.Sprintf("M%.1f %.1fa%.1f %.1f 0 1 0 %.1f 0a%.1f %.1f 0 1 0 %.1f 0z", x-r, y, r, r, 2*r, r, r, -2*r)
	}
	var b strings.Builder
	verb := "M"
	for _, p := range points {
		fmt.Fprintf(&b, "%s%.1f %.1f", verb, x+r*p.X, y+r*p.Y)
		verb = "L"
	}
	return b.String() + "z"
}

const markRadius = 3.4

// mark draws a filled shape.
func (s *sheet) mark(hue int, x, y, r float64) {
	s.add(`<path class="mark f%d" d="%s"/>`, hue%hues, outline(hue, x, y, r))
}
