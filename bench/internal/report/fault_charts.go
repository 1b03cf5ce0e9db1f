package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// faults shows the latency over time of every configuration that underwent a fault.
func (p *page) faults() (section, error) {
	s := section{ID: "faults", Title: "Latency over time", Words: []string{"Each point is the p99 of the records " +
		"that were sent in one second, so an outage falls from its full length to the quiet p99. The fault lasts " +
		"for the shaded time. A line shows the repetition with the median p99 during the fault."}}
	for _, c := range faultCharts(p.Run) {
		s.Figures = append(s.Figures, c.plot.Figure())
	}
	return s, nil
}

// faultCharts makes a chart for each fault, with a line for each system. The fault begins at the time 0.
func faultCharts(run *record.Run) (charts []chart) {
	for _, b := range blocksOf(run, conclusion.ParamBlock) {
		plot := draw.Plot{Title: chartTitle(run, b.Name)}
		var words []string
		var length float64
		for _, arm := range b.Arms {
			reps := slices.DeleteFunc(slices.Clone(arm.Repetitions), func(rep record.Repetition) bool {
				return rep.Status != record.OK || len(rep.Series[conclusion.SeriesP99]) == 0
			})
			if len(reps) == 0 {
				continue
			}
			slices.SortFunc(reps, func(a, b record.Repetition) int {
				return cmp.Compare(a.Values[conclusion.ValueFaultP99], b.Values[conclusion.ValueFaultP99])
			})
			rep, line := reps[(len(reps)-1)/2], systems[arm.Params[conclusion.ParamSystem]]
			line.Line, length = true, max(length, rep.Values[conclusion.ValueFaultTime]/1e9)
			for i, p99 := range rep.Series[conclusion.SeriesP99] {
				if p99 > 0 {
					second := float64(i) - rep.Values[conclusion.ValueQuietTime]/1e9
					line.Points = append(line.Points, draw.Point{X: second + 0.5, Y: p99 / 1e6})
				}
			}
			plot.Series = append(plot.Series, line)
			words = append(words, fmt.Sprintf("%s has a p99 of %s ms, and a quiet p99 of %s ms.", line.Name,
				draw.Short(rep.Values[conclusion.ValueFaultP99]/1e6),
				draw.Short(rep.Values[conclusion.ValueQuietP99]/1e6)))
		}
		if len(plot.Series) == 0 {
			continue
		}
		plot.Text = strings.Join(words, " ")
		plot.Fit("seconds since the fault began", draw.Linear, "p99, ms", draw.Log)
		plot.Series = append(plot.Series, draw.Series{Hue: len(systems), Band: []draw.Span{
			{Low: plot.Y.From, High: plot.Y.To}, {X: length, Low: plot.Y.From, High: plot.Y.To}}})
		charts = append(charts, chart{b.Name, plot})
	}
	return charts
}
