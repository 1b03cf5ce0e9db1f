package report

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// ErrNoChart means that a result does not contain the requested chart.
var ErrNoChart = errors.New("no such chart")

// chart is the throughput or the latency over time of one group of compared configurations.
type chart struct {
	name string
	plot draw.Plot
}

// systems assigns a title and a colour to each benchmarked system, so that all charts show it the same way.
var systems = map[string]draw.Series{"dyno": {Name: "dyno", Hue: 0}, "kafka": {Name: "Apache Kafka", Hue: 1}}

const (
	// pointsMax is the maximum number of points in a line. In a longer series, each point averages several seconds.
	pointsMax = 150
	// The disk's throughput limit is drawn only if it is at most diskRuleMax times the highest throughput. A higher
	// limit would stretch the axis and flatten the throughput lines.
	diskRuleMax = 3
)

// throughput shows the throughput over time of every configuration that recorded it.
func (p *page) throughput() (section, error) {
	s := section{ID: "throughput", Title: "Throughput over time"}
	for _, c := range throughputCharts(p.Run) {
		s.Figures = append(s.Figures, c.plot.Figure())
	}
	return s, nil
}

// WriteChart writes the named chart of the result in dir to path, as a stand-alone SVG file. An empty name
// selects the first chart. Errors: ErrNoChart and the errors of record.Open.
func WriteChart(dir, name, path string) error {
	if isLoad(dir) {
		return writeLoadChart(dir, name, path)
	}
	run, err := record.Open(dir)
	if err != nil {
		return err
	}
	var names []string
	if st := pathChart(run); st != nil {
		if name == "" || name == conclusion.FamilyHeadline {
			return writeSVG(path, st.Document())
		}
		names = append(names, conclusion.FamilyHeadline)
	}
	for _, c := range slices.Concat(throughputCharts(run), faultCharts(run), ageCharts(run)) {
		if name == "" || name == c.name {
			c.plot.Text += fmt.Sprintf(" Result %s.", run.ID)
			return writeSVG(path, c.plot.Document())
		}
		names = append(names, c.name)
	}
	if len(names) == 0 {
		return fmt.Errorf("%w: %s did not record throughput over time; `dyno bench` and `dyno experiment sustained` do",
			ErrNoChart, run.ID)
	}
	return fmt.Errorf("%w: %q; the charts of result %s are %s", ErrNoChart, name, run.ID, strings.Join(names, ", "))
}

func writeSVG(path string, svg []byte) error {
	if err := record.WriteWhole(path, svg); err != nil {
		return fmt.Errorf("write the chart to %s: %w", path, err)
	}
	return nil
}

// throughputCharts makes a chart for each group of configurations that recorded throughput over time. For an
// experiment, each line shows the median repetition of one configuration. For a benchmark suite, each line shows one
// repetition at full load.
func throughputCharts(run *record.Run) (charts []chart) {
	for _, b := range blocksOf(run, conclusion.ParamBlock) {
		var lines []timeline
		for i, arm := range b.Arms {
			reps := repetitionsWithSeries(arm)
			switch {
			case run.Kind == record.KindSuite && arm.Name == conclusion.ArmSaturate:
				for _, rep := range reps {
					style := draw.Series{Name: fmt.Sprint("repetition ", rep.Number), Hue: rep.Number - 1}
					lines = append(lines, timeline{style, arm, rep})
				}
			case run.Kind != record.KindSuite && len(reps) > 0:
				slices.SortFunc(reps, func(a, b record.Repetition) int {
					return cmp.Compare(a.Values["throughput"], b.Values["throughput"])
				})
				system := arm.Params[conclusion.ParamSystem]
				style, known := systems[system]
				if !known {
					style = draw.Series{Name: cmp.Or(system, b.shortName(arm)), Hue: len(systems) + i}
				}
				lines = append(lines, timeline{style, arm, reps[(len(reps)-1)/2]})
			}
		}
		if len(lines) > 0 {
			plot := throughputPlot(chartTitle(run, b.Name), lines)
			charts = append(charts, chart{cmp.Or(b.Name, conclusion.ArmSaturate), plot})
		}
	}
	return charts
}

func repetitionsWithSeries(arm *record.Arm) []record.Repetition {
	return slices.DeleteFunc(slices.Clone(arm.Repetitions), func(rep record.Repetition) bool {
		return rep.Status != record.OK || len(rep.Series["throughput"]) == 0
	})
}

func chartTitle(run *record.Run, block string) string {
	if run.Kind == record.KindSuite {
		return fmt.Sprintf("Full load, starting with empty brokers; the last %v s are timed", run.Config["window_s"])
	}
	title, _ := run.Config["title_"+block].(string)
	return cmp.Or(title, block, "Throughput over time")
}

// timeline is one line of a throughput chart, together with the measurement that the line shows.
type timeline struct {
	style draw.Series
	arm   *record.Arm
	rep   record.Repetition
}

func throughputPlot(title string, lines []timeline) draw.Plot {
	seconds, highest := 0, 0.0
	for _, l := range lines {
		seconds = max(seconds, len(l.rep.Series["throughput"]))
	}
	step := (seconds + pointsMax - 1) / pointsMax
	if step > 2 {
		step = (step + 4) / 5 * 5
	}
	plot := draw.Plot{Title: title, X: timeAxis(seconds)}
	var measured []string
	for _, l := range lines {
		line, from := l.style, 0
		line.Line = true
		for rates := range slices.Chunk(l.rep.Series["throughput"], step) {
			mean, _ := stats.MeanDeviation(rates)
			line.Points = append(line.Points, draw.Point{X: float64(from) + float64(len(rates))/2, Y: mean})
			from, highest = from+len(rates), max(highest, mean)
		}
		plot.Series = append(plot.Series, line)
		if rate, ok := l.rep.Values["throughput"]; ok {
			measured = append(measured, conclusion.Grouped(rate)+" for "+line.Name)
		}
	}
	plot.Text = fmt.Sprintf("Acknowledged records in steps of %d s.", step)
	if len(measured) > 0 {
		plot.Text += " Records/s in the timed window: " + strings.Join(measured, ", ") + "."
	}
	addDiskRate(&plot, lines, highest)
	plot.Fit("", nil, "records/s", fromZero)
	return plot
}

// addDiskRate adds the disk's raw write rate to the caption, and draws a line at the throughput that would saturate the
// disk.
func addDiskRate(plot *draw.Plot, lines []timeline, highest float64) {
	var rates []float64
	for _, l := range lines {
		if rate := l.rep.Values[conclusion.ValueDiskWrite]; rate > 0 {
			rates = append(rates, rate)
		}
	}
	if len(rates) == 0 {
		plot.Text += " The disk's raw rate was not measured."
		return
	}
	rate := stats.Median(rates)
	plot.Text += fmt.Sprintf(" The disk's raw write rate is %s MB/s.", conclusion.Grouped(rate))
	param := func(name string) float64 {
		v, _ := strconv.ParseFloat(lines[0].arm.Params[name], 64) // A missing parameter counts as 0.
		return v
	}
	replicas := cmp.Or(param("rf"), min(param("nodes"), 3))
	if param("size")*replicas <= 0 {
		return
	}
	limit := rate * 1e6 / (param("size") * replicas)
	plot.Text += fmt.Sprintf(" That is %s records/s if each replica writes each byte once.", conclusion.Grouped(limit))
	if limit <= diskRuleMax*highest {
		plot.Rules = []draw.Rule{{At: limit, Label: fmt.Sprintf("raw disk rate, %s MB/s", conclusion.Grouped(rate))}}
	}
}

// timeAxis returns an axis from 0 to seconds. Its ticks are whole minutes if the axis spans three minutes or more.
func timeAxis(seconds int) draw.Axis {
	a := draw.Axis{Label: "seconds", To: float64(seconds)}
	if seconds < 180 {
		a.Ticks = slices.DeleteFunc(draw.Linear("", 0, a.To).Ticks, func(t draw.Tick) bool { return t.At > a.To })
		return a
	}
	step := 60 * int(math.Ceil(a.To/60/12))
	for at := 0; at <= seconds; at += step {
		a.Ticks = append(a.Ticks, draw.Tick{At: float64(at), Label: strconv.Itoa(at)})
	}
	return a
}
