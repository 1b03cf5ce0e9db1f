package draw

import (
	"fmt"
	"html"
	"html/template"
	"maps"
	"slices"
	"strings"
)

// Figure is a rendered chart for embedding in a page.
type Figure struct {
	Title string
	Text  string // text description of the chart
	SVG   template.HTML
	Keys  []Key // the legend
	Data  Table // the chart's data as a table
	Wide  bool  // if true, the chart uses the full page width, and scrolls if the page is too narrow
}

// Key is one entry of a legend.
type Key struct {
	Name string
	SVG  template.HTML
}

// NewKey returns a legend entry whose icon consists of the given SVG shapes, in a box 30 wide and 12 high.
func NewKey(name, shapes string) Key {
	const frame = `<svg class="key" viewBox="0 0 30 12" aria-hidden="true">`
	return Key{name, template.HTML(frame + shapes + `</svg>`)} // safe: shapes contain only numbers and class names
}

// Table is a table of formatted values. The first column names the row.
type Table struct {
	Title string
	Head  []string
	Rows  [][]string
	About map[string]string // optional explanations, by row or column name
	Words int               // the index of a column that holds sentences; 0 if there is none
}

// Terms returns the name and the explanation of each column that has an entry in About.
func (t Table) Terms() (list [][2]string) {
	for _, name := range t.Head {
		if about := t.About[name]; about != "" {
			list = append(list, [2]string{name, about})
		}
	}
	return list
}

// Series is a set of data points that is drawn as a line or as separate marks. A line can have a shaded band behind it.
type Series struct {
	Name       string // legend label; a series without a name is left out of the legend and the table
	Hue        int    // index of the colour, dash pattern and shape, from 0
	Line, Dots bool
	Points     []Point
	Band       []Span // ranges of Y values that are shaded behind the line
}

// Span is a range of Y values at one X.
type Span struct{ X, Low, High float64 }

// Point is a data point of a chart, in data units rather than SVG units.
type Point struct{ X, Y float64 }

// Rule is a dashed reference line across the chart at one position on the value axis.
type Rule struct {
	At    float64
	Label string
}

// tabulate builds a table with a column for each named series and a row for each X.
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

// Width is the width of a chart in SVG units. It is about the width of a phone screen, so text is not scaled down on
// phones.
const Width = 400

// frame is the plot area in SVG units.
type frame struct{ left, right, top, bottom float64 }

func (f frame) x(a Axis, v float64) (float64, bool) {
	s, ok := a.position(v)
	return f.left + s*(f.right-f.left), ok
}

func (f frame) y(a Axis, v float64) (float64, bool) {
	s, ok := a.position(v)
	return f.bottom - s*(f.bottom-f.top), ok
}

// sheet accumulates the markup of one SVG.
type sheet struct {
	strings.Builder
	frame
	width  float64 // width of the whole SVG
	margin float64 // left margin of the vertical axis label
}

func (s *sheet) add(format string, args ...any) {
	fmt.Fprintf(s, format, args...)
	s.WriteByte('\n')
}

// text adds a text element. anchor is "start", "middle" or "end".
func (s *sheet) text(x, y float64, anchor, class, words string) {
	s.add(`<text x="%.1f" y="%.1f" text-anchor="%s" class="%s">%s</text>`, x, y, anchor, class,
		html.EscapeString(words))
}

// begin opens an SVG element that is keyboard-focusable and has a title and description for screen readers.
func (s *sheet) begin(title, words string, height float64) {
	s.add(`<svg class="chart" viewBox="0 0 %.0f %.0f" role="img" tabindex="0"><title>%s</title><desc>%s</desc>`,
		s.width, height, html.EscapeString(title), html.EscapeString(words))
	s.add(`<rect class="plot" x="%.1f" y="%.1f" width="%.1f" height="%.1f"/>`, s.left, s.top, s.right-s.left,
		s.bottom-s.top)
}

func (s *sheet) end() template.HTML {
	s.WriteString("</svg>")
	return template.HTML(s.String()) // safe, because the methods text and begin escape their strings
}

// xAxis draws the horizontal axis below the frame.
func (s *sheet) xAxis(a Axis) {
	for _, t := range a.Ticks {
		if x, ok := s.x(a, t.At); ok {
			s.add(`<path class="grid" d="M%.1f %.1fV%.1f"/>`, x, s.top, s.bottom)
			const letter = 3.5 // half the width of a letter
			if half := letter * float64(len(t.Label)); x+half > s.width {
				s.text(s.width-1, s.bottom+16, "end", "tick", t.Label)
			} else {
				s.text(max(x, half), s.bottom+16, "middle", "tick", t.Label)
			}
		}
	}
	s.text(s.right, s.bottom+31, "end", "label", a.Label)
}

// yAxis draws the vertical axis to the left of the frame.
func (s *sheet) yAxis(a Axis) {
	for _, t := range a.Ticks {
		if y, ok := s.y(a, t.At); ok {
			s.add(`<path class="grid" d="M%.1f %.1fH%.1f"/>`, s.left, y, s.right)
			s.text(s.left-5, y+4, "end", "tick", t.Label)
		}
	}
	s.text(s.margin, s.top-9, "start", "label", a.Label)
}

// hues is the number of distinct colours, dash patterns and shapes. The styles repeat if a chart has more series.
const hues = 7

// shapes holds the outline of each kind of mark, as clockwise points at radius 1. The first shape is a circle.
var shapes = [hues][]Point{
	nil,
	{{-.85, -.85}, {.85, -.85}, {.85, .85}, {-.85, .85}},
	{{0, -1.15}, {1.1, .85}, {-1.1, .85}},
	{{0, -1.25}, {1.25, 0}, {0, 1.25}, {-1.25, 0}},
	{{0, 1.15}, {-1.1, -.85}, {1.1, -.85}},
	{{-.4, -1.2}, {.4, -1.2}, {.4, -.4}, {1.2, -.4}, {1.2, .4}, {.4, .4}, {.4, 1.2}, {-.4, 1.2}, {-.4, .4}, {-1.2, .4},
		{-1.2, -.4}, {-.4, -.4}},
	{{-1.1, -.6}, {-.6, -1.1}, {0, -.5}, {.6, -1.1}, {1.1, -.6}, {.5, 0}, {1.1, .6}, {.6, 1.1}, {0, .5}, {-.6, 1.1},
		{-1.1, .6}, {-.5, 0}},
}

// outline returns the SVG path of a mark.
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
