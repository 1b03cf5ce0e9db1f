package draw

import (
	"fmt"
	"html"
)

// Stack is a chart of horizontal bars, each of which shows the shares of the same parts in a different total.
type Stack struct {
	Title, Text string
	Label       string   // label of the axis, which runs from 0 to 100
	Parts       []string // names of the parts, from left to right
	Bars        []Bar
}

// Bar is one row of a Stack.
type Bar struct {
	Name, Note string    // shown above the bar, at its left and its right
	Values     []float64 // one value for each part; only positive values are drawn
}

// Figure renders the chart.
func (p *Stack) Figure() Figure {
	const top, pitch, height = 8, 44, 20
	s := sheet{frame: frame{left: 12, right: Width - 12, top: top, bottom: top + pitch*float64(len(p.Bars))},
		width: Width}
	s.begin(p.Title, p.Text, s.bottom+38)
	s.xAxis(Axis{Label: p.Label, To: 100, Ticks: []Tick{{0, "0"}, {25, "25"}, {50, "50"}, {75, "75"}, {100, "100"}}})
	f := Figure{Title: p.Title, Text: p.Text, Data: Table{Head: append([]string{""}, p.Parts...)}}
	for i, b := range p.Bars {
		x, y := s.left, top+pitch*float64(i)
		s.text(s.left+2, y+13, "start", "name", b.Name)
		s.text(s.right-2, y+13, "end", "tick", b.Note)
		row, total := []string{b.Name}, 0.0
		for _, v := range b.Values {
			row, total = append(row, Short(v)), total+max(0, v)
		}
		f.Data.Rows = append(f.Data.Rows, row)
		for part, v := range b.Values {
			if v <= 0 {
				continue
			}
			width := v / total * (s.right - s.left)
			gap := min(1, width/2) // separates the parts for readers who cannot tell their colours apart
			s.add(`<rect class="mark f%d" x="%.2f" y="%.1f" width="%.2f" height="%d"><title>%s: %s</title></rect>`,
				part%hues, x, y+18, width-gap, height, html.EscapeString(p.Parts[part]), Short(v))
			x += width
		}
	}
	f.SVG = s.end()
	for part, name := range p.Parts {
		f.Keys = append(f.Keys, NewKey(name, fmt.Sprintf(`<path class="f%d" d="M8 0H28V12H8z"/>`, part%hues)))
	}
	return f
}
