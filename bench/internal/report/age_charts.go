package report

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// ageChart describes the chart of one series of the experiment age.
type ageChart struct {
	name, series, title, unit string
	perUnit                   float64 // a value of the series is divided by perUnit
	scale                     draw.Scale
}

var ageSeries = []ageChart{
	{"memory", conclusion.SeriesMemory, "Memory of the largest node", "RSS, MiB", conclusion.Mib, fromZero},
	{"disk", conclusion.SeriesDisk, "Disk use of the largest node", "GB", 1e9, fromZero},
	{"cpu", conclusion.SeriesCPU, "CPU time per record, of all nodes", "µs", 1e3, fromZero},
	{"p99", conclusion.SeriesUsualP99, "p99 of the busy topic, in a typical second", "ms", 1e6, draw.Log},
	{"worst-p99", conclusion.SeriesWorstP99, "p99 of the busy topic, in the worst second", "ms", 1e6, draw.Log},
}

// age shows the costs of a cluster during a long run.
func (p *page) age() (section, error) {
	s := section{ID: "age", Title: "Costs over time", Words: []string{"In a full run, the live data is constant " +
		"after the first third, so a line that still rises shows a cost of the history. A dot marks a restart of a " +
		"node. A line shows the last repetition, even if that repetition ended early."}}
	for _, c := range ageCharts(p.Run) {
		s.Figures = append(s.Figures, c.plot.Figure())
	}
	return s, nil
}

// ageCharts makes a chart for each series, with a line for each system.
func ageCharts(run *record.Run) (charts []chart) {
	for _, c := range ageSeries {
		plot := draw.Plot{Title: c.title}
		var words []string
		for _, arm := range run.Arms {
			reps := slices.DeleteFunc(slices.Clone(arm.Repetitions), func(rep record.Repetition) bool {
				return len(rep.Series[c.series]) == 0
			})
			if len(reps) == 0 {
				continue
			}
			rep, style := &reps[len(reps)-1], systems[arm.Params[conclusion.ParamSystem]]
			plot.Series = append(plot.Series, c.draw(rep, style)...)
			if growth, ok := rep.Values[conclusion.Growth(c.series)]; ok {
				words = append(words, fmt.Sprintf("%s: the last third is %.2f times the middle third.", style.Name,
					growth))
			}
			limit, err := strconv.ParseFloat(arm.Params[conclusion.ParamMemory], 64)
			if err == nil && c.series == conclusion.SeriesMemory {
				plot.Rules = append(plot.Rules, draw.Rule{At: limit / c.perUnit, Label: "limit of " + style.Name})
			}
		}
		plot.Fit("minutes", draw.Linear, c.unit, c.scale)
		if len(plot.Series) > 0 {
			plot.Text = strings.Join(words, " ")
			charts = append(charts, chart{c.name, plot})
		}
	}
	return charts
}

// draw returns the line of a repetition, and the dots that mark its restarts.
func (c ageChart) draw(rep *record.Repetition, line draw.Series) []draw.Series {
	line.Line = true
	dots := draw.Series{Hue: line.Hue, Dots: true}
	restarts := rep.Series[conclusion.SeriesRestarts]
	step := time.Duration(rep.Values[conclusion.ValueStep])
	for i, value := range rep.Series[c.series] {
		if value == 0 { // the step has no value
			continue
		}
		at := draw.Point{X: float64(i+1) * step.Minutes(), Y: value / c.perUnit}
		line.Points = append(line.Points, at)
		if i < len(restarts) && restarts[i] > 0 {
			dots.Points = append(dots.Points, at)
		}
	}
	return []draw.Series{line, dots}
}
