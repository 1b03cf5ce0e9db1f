package report

import (
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/loadgen"
)

// loadPage is the data that the template "load" renders.
type loadPage struct {
	Answer   conclusion.Answer
	Begun    time.Time
	Cluster  *loadgen.Cluster // nil if the result does not name it
	Sections []section
}

// runNames name the loads of a page in its charts and tables. A page shows one load, or compares it with a second load.
var runNames = []string{"this run", "other run"}

func newLoadPage(loads []*loadDir) *loadPage {
	l := loads[0]
	p := &loadPage{Answer: conclusion.LoadAnswer(&l.Result, l.outcome), Begun: l.Detail.Begun.UTC(),
		Cluster: l.Detail.Cluster}
	over := section{ID: "timeline", Title: "Over time"}
	if t := loadTimeline(loads); len(t.Panels) > 0 {
		over.Figures = []draw.Figure{t.Figure()}
	}
	for _, s := range []section{againstLoad(loads), over, l.faults(), l.brokers(), l.events(), l.limits(),
		latencySection(loads), l.figures("consumers", conclusion.GroupConsumers), l.agents(), l.records(),
		{ID: "settings", Title: "Settings", Facts: l.settings()}} {
		if len(s.Figures)+len(s.Tables)+len(s.Facts) > 0 {
			p.Sections = append(p.Sections, s)
		}
	}
	return p
}

// againstLoad compares the settings and the figures of two loads. The section is empty if there is only one load.
func againstLoad(loads []*loadDir) section {
	if len(loads) < 2 {
		return section{}
	}
	now, then := loads[0], loads[1]
	s := section{ID: "against", Title: "Compared with " + filepath.Base(then.dir), Words: []string{
		"Two single runs give no verdict: even runs with the same settings on the same cluster differ, and one pair " +
			"does not show by how much. `dyno compare` repeats both loads in random order and gives a verdict."}}
	if why := conclusion.Join(then.outcome.Violation, then.outcome.Problem); why != "" {
		s.Words = append(s.Words, "The other run failed: "+why)
	}
	t := draw.Table{Title: "Figures that both runs measured", Head: []string{"", runNames[1], runNames[0], "change"}}
	before := conclusion.LoadFigures(&then.Result)
	for _, f := range conclusion.LoadFigures(&now.Result) {
		if was, ok := conclusion.FindFigure(before, f.Name); ok && was.Value+f.Value > 0 {
			change := "from zero"
			if was.Value > 0 {
				change = fmt.Sprintf("%+.1f %%", 100*(f.Value/was.Value-1))
			}
			t.Rows = append(t.Rows, []string{f.Title, was.String(), f.String(), change})
		}
	}
	s.Tables = []draw.Table{differences("Settings", runNames[1], runNames[0], then.settings(), now.settings()), t}
	return s
}

// settings lists the configuration of the load, with readable durations.
func (l *loadDir) settings() [][2]string {
	config := map[string]any{"partitions": l.Detail.Partitions}
	for key, v := range conclusion.LoadSettings(&l.Result) {
		if ns, ok := v.(float64); ok && strings.HasSuffix(key, "_ns") {
			key, v = strings.TrimSuffix(key, "_ns"), time.Duration(ns).String()
		}
		config[key] = v
	}
	if list := l.Detail.UnlikeJava; len(list) > 0 {
		config["unlike Java"] = strings.Join(list, ", ")
	}
	return configRows(config)
}

func (l *loadDir) limits() section {
	s := section{ID: "slo", Title: "SLO"}
	t := draw.Table{Head: []string{"limit", "result", "found"}, Words: 2}
	for _, limit := range l.outcome.Limits {
		t.Rows = append(t.Rows, []string{limit.Text, limit.Word(), limit.Found})
	}
	s.table(t)
	return s
}

func latencySection(loads []*loadDir) section {
	s := section{ID: "latency", Title: conclusion.GroupLatency, Words: []string{latencyWords +
		" End-to-end (e2e) latency runs from the scheduled send time until a consumer has the record."}}
	if p := loadPercentiles(loads); len(p.Series) > 0 {
		s.Figures, s.Tables = []draw.Figure{p.Figure()}, []draw.Table{p.Data}
	}
	return s
}

// loadPercentiles plots the latencies by percentile. For two loads, it plots only the response and end-to-end times.
func loadPercentiles(loads []*loadDir) draw.Plot {
	plot := draw.Plot{Title: "Latency by percentile", Text: "The chart covers the records of the measurement window.",
		Data: draw.Table{Head: []string{"latency", "p50", "p90", "p99", "p99.9", "max"}}}
	const rarest = 100_000 // The labels of higher percentiles would overlap.
	for run, l := range loads {
		for i, q := range []*loadgen.Quantiles{l.Response, l.Service, l.Delay, l.E2E} {
			name, h := latencyNames[i], l.hists[latencyNames[i]]
			measured := q != nil && h != nil && h.TotalCount() != 0
			omitted := len(loads) > 1 && (name == "service" || name == "delay")
			if !measured || omitted {
				continue
			}
			if len(loads) > 1 {
				name += ", " + runNames[run]
			}
			percentiles(&plot, draw.Series{Name: name, Hue: i + run}, min(h.TotalCount(), rarest),
				func(d float64) float64 { return percentile(h, d) }, nil)
			row := []string{name}
			for _, ns := range []int64{q.P50, q.P90, q.P99, q.P999, q.Max} {
				row = append(row, conclusion.Milliseconds(float64(ns)))
			}
			plot.Data.Rows = append(plot.Data.Rows, row)
		}
	}
	plot.Fit("", nil, "ms", draw.Log)
	return plot
}

// figures lists the figures of one group.
func (l *loadDir) figures(id, group string) section {
	s := section{ID: id, Title: group}
	for _, f := range conclusion.LoadFigures(&l.Result) {
		if f.Group == group {
			s.Facts = append(s.Facts, [2]string{f.Title, f.String()})
		}
	}
	return s
}

// records shows the record counts and the error messages.
func (l *loadDir) records() section {
	s := l.figures("records", conclusion.GroupRecords)
	t := draw.Table{Title: "Errors, including those that a retry overcame", Head: []string{"count", "message"},
		Words: 1}
	for _, message := range slices.Sorted(maps.Keys(l.Detail.Errors)) {
		t.Rows = append(t.Rows, []string{whole(l.Detail.Errors[message]), clip(message)})
	}
	s.table(t)
	return s
}

// brokers shows each broker's share of the load, and the slowest partitions.
func (l *loadDir) brokers() section {
	b := l.Detail.Breakdown
	if b == nil {
		return section{}
	}
	s := section{ID: "brokers", Title: "Brokers", Words: []string{"A record counts for the broker that led its " +
		"partition when it was sent. The times are service times. The errors include those that a retry overcame."}}
	t := draw.Table{Head: []string{"broker", "partitions", "records/s", "p50", "p99", "max", "errors"}}
	plot := draw.Plot{Title: "Service time by broker", Text: "Each line shows the percentiles of one broker."}
	for i := range b.Brokers {
		one := &b.Brokers[i]
		times := []string{"-", "-", "-"}
		if q := one.Service; q != nil {
			times = []string{conclusion.Milliseconds(float64(q.P50)), conclusion.Milliseconds(float64(q.P99)),
				conclusion.Milliseconds(float64(q.Max))}
			plotBroker(&plot, one, i)
		}
		t.Rows = append(t.Rows, slices.Concat([]string{clip(one.Name()), fmt.Sprint(one.Partitions),
			conclusion.Grouped(one.MsgsPerS)}, times, []string{whole(one.Errors)}))
	}
	if len(plot.Series) > 1 && len(plot.Series) <= plottedBrokersMax {
		plot.Data = t
		plot.Fit("", nil, "ms", draw.Log)
		s.Figures = []draw.Figure{plot.Figure()}
	}
	s.table(t)
	t = draw.Table{Title: "The slowest partitions", Head: []string{"partition", "broker", "records", "mean", "max"}}
	for _, p := range b.Slowest {
		t.Rows = append(t.Rows, []string{fmt.Sprint(clip(p.Topic), "/", p.Partition), fmt.Sprint(p.Broker),
			whole(p.Records), conclusion.Milliseconds(float64(p.Mean)), conclusion.Milliseconds(float64(p.Max))})
	}
	s.table(t)
	return s
}

// agents shows each agent beside the total.
func (l *loadDir) agents() section {
	f := l.Detail.Fleet
	if f == nil {
		return section{}
	}
	s := section{ID: "agents", Title: "Agents", Words: []string{fmt.Sprintf(
		"The agents started within %s of each other. The clock error is at most %s; it affects only the end-to-end "+
			"latency of a record that one agent sent and another agent consumed.",
		conclusion.Milliseconds(float64(f.StartSkew)), conclusion.Milliseconds(float64(f.ClockError)))}}
	total := loadgen.AgentResult{Name: "total", Sent: l.Sent, Acked: l.Acked, Failed: l.Failed, Unknown: l.Unknown,
		MsgsPerS: l.MsgsPerS, Response: l.Response, ClientCPUS: l.ClientCPUS}
	for _, a := range f.Agents {
		total.Producers += a.Producers
		total.Consumers += a.Consumers
		total.Consumed += a.Consumed
		if a.Failure != "" {
			s.Words = append(s.Words, fmt.Sprintf("Agent %s was lost: %s", clip(a.Name), clip(a.Failure)))
		}
	}
	t := draw.Table{Head: []string{"agent", "producers", "consumers", "records/s", "response p99", "sent",
		"acknowledged", "failed or unknown", "consumed", "CPU time"}}
	for _, a := range append([]loadgen.AgentResult{total}, f.Agents...) {
		p99 := "-"
		if a.Response != nil {
			p99 = conclusion.Milliseconds(float64(a.Response.P99))
		}
		if a.Failure != "" {
			a.Name += " (lost)"
		}
		t.Rows = append(t.Rows, []string{clip(a.Name), fmt.Sprint(a.Producers), fmt.Sprint(a.Consumers),
			conclusion.Grouped(a.MsgsPerS), p99, whole(a.Sent), whole(a.Acked), whole(a.Failed + a.Unknown),
			whole(a.Consumed), conclusion.Seconds(a.ClientCPUS * 1e9)})
	}
	s.table(t)
	return s
}

func whole(n int64) string { return conclusion.Grouped(float64(n)) }

// clip limits the length of a text that comes from a broker or an agent.
func clip(text string) string {
	const lettersMax = 300
	if letters := []rune(text); len(letters) > lettersMax {
		return string(letters[:lettersMax]) + "…"
	}
	return text
}

// plottedBrokersMax is the number of lines that a reader can tell apart.
const plottedBrokersMax = 6

func plotBroker(plot *draw.Plot, b *loadgen.BrokerResult, hue int) {
	line := draw.Series{Name: fmt.Sprint("broker ", b.ID), Hue: hue, Line: true, Dots: true}
	q := b.Service
	for i, ns := range []int64{q.P50, q.P90, q.P99, q.P999} {
		line.Points = append(line.Points, draw.Point{X: max(float64(i), math.Log10(2)),
			Y: max(float64(ns)/1e6, spectrumMin)})
	}
	plot.X, plot.Series = percentileAxis(3), append(plot.Series, line)
}
