package draw

// legend is the legend inside an SVG: the named series, in rows that fit the width of the SVG.
type legend [][]Series

// These lengths are in SVG units.
const (
	keyIconWidth = 36
	keyGap       = 20 // between two entries of a row
)

func newLegend(series []Series, width float64) legend {
	var rows legend
	free := 0.0 // in the last row
	for _, entry := range series {
		if entry.Name == "" {
			continue
		}
		if keyWidth(entry) > free {
			rows = append(rows, nil)
			free = width - 2*documentMargin
		}
		last := len(rows) - 1
		rows[last] = append(rows[last], entry)
		free -= keyWidth(entry) + keyGap
	}
	return rows
}

func keyWidth(entry Series) float64 { return keyIconWidth + letterWidth*float64(len(entry.Name)) }

// extraHeight returns the height of the rows after the first.
func (l legend) extraHeight() float64 { return float64(max(len(l)-1, 0)) * documentLine }

// legend draws the legend, with the text baseline of its first row at y.
func (s *sheet) legend(l legend, y float64) {
	for _, row := range l {
		x := s.margin
		for _, entry := range row {
			s.add(`<g transform="translate(%.1f %.1f)">%s</g>`, x, y-10, keyShapes(entry))
			s.text(x+keyIconWidth, y, "start", "", entry.Name)
			x += keyWidth(entry) + keyGap
		}
		y += documentLine
	}
}
