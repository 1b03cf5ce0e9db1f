package draw

import (
	"html"

	"dyno/internal/textfile"
)

// documentStyle is the style sheet of a stand-alone SVG chart, with the same colours as the HTML report. The chart
// paints its own background, so it stays readable on both light and dark pages.
const documentStyle = `<style>
svg{--bg:#fff;--fg:#1b1f24;--soft:#56606b;--rule:#d6dbe1;
--s0:#0b5cad;--s1:#b3430a;--s2:#167a4a;--s3:#7a3ea8;--s4:#8a5a00;--s5:#a3195b;--s6:#4a5560}
@media(prefers-color-scheme:dark){svg{--bg:#0d1117;--fg:#e6e9ed;--soft:#a3aeba;--rule:#363d46;
--s0:#6db3ff;--s1:#ffa25e;--s2:#5fd39a;--s3:#c79bff;--s4:#e6c35c;--s5:#ff8fc0;--s6:#aab4bf}}
text{fill:var(--fg);font:13px system-ui,sans-serif;paint-order:stroke;stroke:var(--bg);stroke-width:3px}
.title{font-size:16px;font-weight:600}.tick,.label{fill:var(--soft)}.paper{fill:var(--bg);stroke:var(--rule)}
.grid{stroke:var(--rule)}.rule{stroke:var(--fg);stroke-dasharray:3 3}.band{fill-opacity:.16}
.ring{fill:none;stroke-width:1.3}.span{fill:none;stroke-width:2.2}
.line{fill:none;stroke-width:2.2;stroke-linejoin:round}.line.c1{stroke-dasharray:7 3}.line.c2{stroke-dasharray:2 3}
</style>`

// These lengths are in the units of the document's viewBox.
const (
	documentWidth  = 760
	documentMargin = 16
	documentPlot   = 270 // height of the plot area
	documentLine   = 19  // height of a line of text
	letterWidth    = 7.0 // upper bound for the mean width of a letter of running text
)

// Document draws the plot as a stand-alone SVG file with its title, legend and text, in light and dark colours.
func (p *Plot) Document() []byte {
	keys := newLegend(p.Series, documentWidth)
	head := 3*documentLine + keys.extraHeight()
	return document(p.Title, p.Text, head+documentPlot, func(s *sheet) {
		s.legend(keys, s.top+documentLine)
		s.top += head
		s.plot(p)
	})
}

// Document draws the strip chart as a stand-alone SVG file with its title and text, in light and dark colours.
func (p *Strip) Document() []byte {
	const gap = 10
	return document(p.Title, p.Text, gap+rowHeight*float64(len(p.Rows)), func(s *sheet) {
		s.left, s.top = documentMargin+gap, s.top+gap
		s.strip(p)
	})
}

// document returns a stand-alone SVG file. The callback draws the chart into a plot area of the given height.
func document(heading, words string, area float64, chart func(*sheet)) []byte {
	const textWidth = documentWidth - 2*documentMargin
	title := textfile.Wrap(heading, textWidth/(1.35*letterWidth))
	text := textfile.Wrap(words, textWidth/letterWidth)
	top := float64(documentMargin + documentLine*len(title))
	s := sheet{frame: frame{left: 62, right: documentWidth - 24, top: top, bottom: top + area},
		width: documentWidth, margin: documentMargin}
	height := s.bottom + 2*documentLine + float64(documentLine*len(text)) + documentMargin
	s.add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %.0f" width="%[1]d" height="%.0f" role="img">`,
		documentWidth, height)
	s.add(`<title>%s</title><desc>%s</desc>%s<style>`,
		html.EscapeString(heading), html.EscapeString(words), documentStyle)
	for hue := range hues {
		s.add(`.c%d{stroke:var(--s%[1]d)}.f%[1]d{fill:var(--s%[1]d)}`, hue)
	}
	s.add(`</style><rect class="paper" x=".5" y=".5" width="%d" height="%.0f" rx="6"/>`, documentWidth-1, height-1)
	for i, line := range title {
		s.text(documentMargin, float64(documentMargin+documentLine*i+14), "start", "title", line)
	}
	for i, line := range text {
		s.text(documentMargin, s.bottom+float64(documentLine*(i+3)), "start", "label", line)
	}
	chart(&s)
	return []byte(s.end() + "\n")
}
