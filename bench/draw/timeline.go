package draw

import (
	"cmp"
	"fmt"
	"html/template"
	"math"
	"slices"
	"strings"
)

// Timeline is a stack of line charts and lanes that share one time axis.
type Timeline struct {
	Title, Text string
	X           Axis
	Panels      []Plot   // of each plot, only Y, Series and Rules are used
	Kinds       []string // names the kinds of periods; the index of a name is its hue
	Lanes       []Lane
	Markers     []Marker
	Data        Table
}

// Marker is a labelled line across all panels and lanes at From. The time until To is shaded.
type Marker struct {
	Label    string
	From, To float64
}

// Lane shows the periods that belong to one subject, such as a broker. Each kind of period has its own row.
type Lane struct {
	Name    string
	Periods []Period
}

// Period is a range of the time axis. From and To are equal for an instant. Kind is an index of Timeline.Kinds.
type Period struct {
	Kind     int
	From, To float64
}

// These lengths are in SVG units.
const (
	timelineWide = 1100 // width of a timeline on a wide screen
	timelineLeft = 70   // room for the name of a lane
	panelHead    = 54   // room for the axis label and one row of the legend of a panel
	laneRow      = 10
	lanePadding  = 4
	axisFoot     = 38
)

// Figure draws the timeline twice, because an SVG cannot grow wider without enlarging its text. The style sheet shows
// the drawing of the class "narrow" on a phone, and the drawing of the class "broad" otherwise.
func (t *Timeline) Figure() Figure {
	f := Figure{Title: t.Title, Text: t.Text, Data: t.Data, Wide: true}
	for _, size := range []struct {
		class        string
		width, panel float64
	}{{"narrow", Width, 80}, {"broad", timelineWide, 100}} {
		s := sheet{frame: frame{left: timelineLeft, right: size.width - 16, bottom: t.height(size.width, size.panel)},
			width: size.width, margin: 2}
		s.begin(t.Title, t.Text, s.bottom+axisFoot)
		s.timeline(t, size.panel)
		f.SVG += template.HTML(`<div class="`+size.class+`">`) + s.end() + "</div>" // safe: the class is a constant
	}
	return f
}

// Document draws the timeline as a stand-alone SVG file; see Plot.Document.
func (t *Timeline) Document() []byte {
	const panel = 100
	return document(t.Title, t.Text, t.height(documentWidth, panel), func(s *sheet) {
		s.left += documentMargin
		s.timeline(t, panel)
	})
}

// height returns the height of the timeline without its time axis, if the plot area of each panel has the given height.
func (t *Timeline) height(width, panel float64) float64 {
	height := float64(len(t.Panels)) * (panelHead + panel + lanePadding)
	for _, p := range t.Panels {
		height += newLegend(p.Series, width).extraHeight()
	}
	for _, l := range t.Lanes {
		height += l.height()
	}
	_, legendHeight := t.laneLegend(width)
	return height + legendHeight
}

func (l *Lane) height() float64 { return float64(len(kindsOf(*l)))*laneRow + 2*lanePadding }

// kindsOf returns the kinds of periods that occur in the lanes, in ascending order.
func kindsOf(lanes ...Lane) (kinds []int) {
	for _, l := range lanes {
		for _, p := range l.Periods {
			kinds = append(kinds, p.Kind)
		}
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// laneLegend returns the legend of the lanes, and its height with a gap below it.
func (t *Timeline) laneLegend(width float64) (legend, float64) {
	var keys []Series
	for _, kind := range kindsOf(t.Lanes...) {
		keys = append(keys, Series{Name: t.Kinds[kind], Hue: kind, Dots: true})
	}
	if keys == nil {
		return nil, 0
	}
	rows := newLegend(keys, width)
	return rows, 2*documentLine + rows.extraHeight()
}

// timeline draws the panels, the lanes and the time axis into the plot area. The time axis has one grid for all parts.
func (s *sheet) timeline(t *Timeline, panel float64) {
	s.xAxis(t.X)
	y := s.top
	s.markers(t.X, t.Markers)
	for _, p := range t.Panels {
		keys := newLegend(p.Series, s.width)
		s.top = y + panelHead + keys.extraHeight()
		s.bottom = s.top + panel
		s.text(s.margin, y+23, "start", "name", p.Y.Label)
		s.legend(keys, y+40)
		p.X, p.Y.Label = Axis{From: t.X.From, To: t.X.To}, ""
		if n := len(p.Y.Ticks); n > 5 { // A panel is too low for more labels.
			all := p.Y.Ticks
			p.Y.Ticks = nil
			for ticks := range slices.Chunk(all, (n+4)/5) {
				p.Y.Ticks = append(p.Y.Ticks, ticks[0])
			}
		}
		s.plot(&p)
		y = s.bottom + lanePadding
	}
	keys, legendHeight := t.laneLegend(s.width)
	s.legend(keys, y+documentLine+6)
	y += legendHeight
	for _, l := range t.Lanes {
		s.add(`<path class="grid" d="M%.1f %.1fH%.1f"/>`, s.margin, y, s.right)
		s.text(s.margin, y+l.height()/2+4, "start", "name", shorten(l.Name, 10))
		for row, kind := range kindsOf(l) {
			s.periods(t.X, l.Periods, kind, y+lanePadding+laneRow*(float64(row)+0.5))
		}
		y += l.height()
	}
}

// markers draws the markers over the whole height. It omits a label that would crowd the previous label.
func (s *sheet) markers(a Axis, markers []Marker) {
	const labelGap = 50
	labelled := math.Inf(-1)
	for _, m := range markers {
		from, _ := s.x(a, m.From)
		to, _ := s.x(a, m.To)
		s.add(`<path class="mark f1" opacity=".14" d="M%.1f %.1fH%.1fV%.1fH%.1fz"/>`, from, s.top+12, max(to, from),
			s.bottom, from)
		s.add(`<path class="mark f1" d="M%.1f %.1fh1.2V%.1fh-1.2z"/>`, from-0.6, s.top+12, s.bottom)
		if from-labelled >= labelGap {
			s.text(from, s.top+9, "middle", "name", shorten(m.Label, 10))
			labelled = from
		}
	}
}

// periods draws the periods of one kind as bars at the height y, and marks their starts with the kind's shape. Bars
// that touch are joined, and a shape that would crowd the previous shape is omitted. The size of the drawing therefore
// depends on its width, and not on the number of periods.
func (s *sheet) periods(a Axis, periods []Period, kind int, y float64) {
	const barMin, shapeGap = 1.5, 6 * markRadius
	periods = slices.DeleteFunc(slices.Clone(periods), func(p Period) bool { return p.Kind != kind })
	slices.SortFunc(periods, func(p, q Period) int { return cmp.Compare(p.From, q.From) })
	var bars [][2]float64
	for _, p := range periods {
		from, _ := s.x(a, p.From)
		to, _ := s.x(a, p.To)
		to = max(to, from+barMin)
		if last := len(bars) - 1; last >= 0 && from <= bars[last][1]+barMin {
			bars[last][1] = max(bars[last][1], to)
		} else {
			bars = append(bars, [2]float64{from, to})
		}
	}
	var path, starts strings.Builder
	marked := math.Inf(-1)
	for _, bar := range bars {
		fmt.Fprintf(&path, "M%.1f %.0fH%.1fv4H%.1fz", bar[0], y-2, bar[1], bar[0])
		if bar[0]-marked >= shapeGap {
			starts.WriteString(outline(kind, bar[0], y, markRadius))
			marked = bar[0]
		}
	}
	s.add(`<path class="mark f%d" d="%s"/><path class="mark f%[1]d" d="%[3]s"/>`, kind%hues, &path, &starts)
}
