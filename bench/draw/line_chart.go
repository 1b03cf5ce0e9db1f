package draw

import (
	"fmt"
	"slices"
	"strings"
)

// Plot is a chart with two axes.
type Plot struct {
	Title, Text string
	X, Y        Axis
	Series      []Series
	Rules       []Rule // horizontal reference lines
	Data        Table  // the data as a table; if empty, it is built from the named series
}

// Fit sets the axes so that they cover all points, bands and reference lines. If the horizontal scale is nil, Fit
// leaves the X axis unchanged. Fit removes series that have no points.
func (p *Plot) Fit(x string, across Scale, y string, up Scale) {
	p.Series = slices.DeleteFunc(p.Series, func(s Series) bool { return len(s.Points) == 0 })
	var xs, ys []float64
	for _, r := range p.Rules {
		ys = append(ys, r.At)
	}
	for _, s := range p.Series {
		for _, at := range s.Points {
			xs, ys = append(xs, at.X), append(ys, at.Y)
		}
		for _, b := range s.Band {
			ys = append(ys, b.Low, b.High)
		}
	}
	p.Y = up.axisFor(y, ys)
	if across != nil {
		p.X = across.axisFor(x, xs)
	}
}

// Figure draws the plot.
func (p *Plot) Figure() Figure {
	const height = 250
	s := sheet{frame: frame{left: 46, right: Width - 16, top: 24, bottom: height - 38}, width: Width, margin: 2}
	s.begin(p.Title, p.Text, height)
	s.plot(p)
	f := Figure{Title: p.Title, Text: p.Text, SVG: s.end(), Data: p.Data}
	for _, line := range p.Series {
		if line.Name != "" {
			f.Keys = append(f.Keys, NewKey(line.Name, keyShapes(line)))
		}
	}
	if len(f.Data.Rows) == 0 {
		f.Data = tabulate(p.X.Label, p.Series)
	}
	return f
}

// plot draws the axes, reference lines, bands and series of p into the plot area.
func (s *sheet) plot(p *Plot) {
	s.yAxis(p.Y)
	s.xAxis(p.X)
	for _, r := range p.Rules {
		if y, ok := s.y(p.Y, r.At); ok {
			s.add(`<path class="rule" d="M%.1f %.1fH%.1f"/>`, s.left, y, s.right)
			if r.Label != "" {
				s.text(s.right-3, y-4, "end", "label", r.Label)
			}
		}
	}
	for _, line := range p.Series {
		s.band(line, p.X, p.Y)
	}
	for _, line := range p.Series {
		s.series(line, p.X, p.Y)
	}
}

func (s *sheet) series(line Series, x, y Axis) {
	var path strings.Builder
	verb, points := "M", 0
	for _, p := range line.Points {
		px, ok := s.x(x, p.X)
		py, also := s.y(y, p.Y)
		if !ok || !also {
			continue
		}
		fmt.Fprintf(&path, "%s%.1f %.1f", verb, px, py)
		verb = "L"
		points++
		if line.Dots {
			s.mark(line.Hue, px, py, markRadius)
		}
	}
	if line.Line && points > 1 {
		s.add(`<path class="mark line c%d" d="%s"/>`, line.Hue%hues, path.String())
	}
}

// band draws the shaded area behind a series. It skips ranges that the axes cannot show.
func (s *sheet) band(line Series, x, y Axis) {
	var there, back []string
	for _, b := range line.Band {
		px, ok := s.x(x, b.X)
		low, lowOK := s.y(y, b.Low)
		high, highOK := s.y(y, b.High)
		if ok && lowOK && highOK {
			there = append(there, fmt.Sprintf("%.1f %.1f", px, low))
			back = append(back, fmt.Sprintf("%.1f %.1f", px, high))
		}
	}
	if len(there) > 1 {
		slices.Reverse(back)
		s.add(`<path class="mark band f%d" d="M%sz"/>`, line.Hue%hues, strings.Join(append(there, back...), "L"))
	}
}

// keyShapes returns the legend icon of a series.
func keyShapes(line Series) string {
	shapes := ""
	if line.Line {
		shapes += fmt.Sprintf(`<path class="line c%d" d="M0 6H30"/>`, line.Hue%hues)
	}
	if line.Dots {
		shapes += fmt.Sprintf(`<path class="f%d" d="%s"/>`, line.Hue%hues, outline(line.Hue, 15, 6, markRadius))
	}
	return shapes
}
