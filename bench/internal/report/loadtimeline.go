package report

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/loadgen"
)

// These limits keep the report of a long run small.
const (
	bucketsMax = 300 // a longer series is reduced to the extremes of this many periods
	lanesMax   = 40  // further brokers and groups share one lane
	listedMax  = 25  // the table lists the longest events of each kind, up to this number
)

// trace is one line of a timeline. Its function returns the value in one second, or NaN if nothing was measured.
type trace struct {
	name  string
	value func(*second) float64
}

// panels describes the charts of a timeline. A comparison of two loads shows only the first trace of each panel.
var panels = []struct {
	label  string
	scale  draw.Scale
	lows   bool // the lowest values are kept in addition to the highest values
	traces []trace
}{
	{"Throughput in records/s", countAxis, true, []trace{
		{"acknowledged", func(s *second) float64 { return s.rate(s.Acked) }},
		{"consumed", func(s *second) float64 { return s.rate(s.Consumed) }}}},
	{"Response time in ms", draw.Log, false, []trace{latencyTrace("p99", false), latencyTrace("p50", false),
		latencyTrace("max", false), {machineTrace, func(s *second) float64 {
			return max(float64(s.Pause)/1e6, pauseDrawnMin)
		}}}},
	{"End-to-end latency in ms", draw.Log, false, []trace{latencyTrace("p99", true), latencyTrace("p50", true)}},
	{"Consumer lag in records", countAxis, false, []trace{{"lag", func(s *second) float64 {
		if s.Lag == nil {
			return math.NaN()
		}
		return float64(*s.Lag)
	}}}},
}

// machineTrace is drawn only if the pauses explain the p99. Its values are whole milliseconds, and never below
// pauseDrawnMin.
const machineTrace, pauseDrawnMin = "machine pause", 0.5

// countAxis is an axis from zero that has no fractional ticks.
func countAxis(label string, _, high float64) draw.Axis { return draw.Linear(label, 0, max(high, 4)) }

func latencyTrace(quantile string, e2e bool) trace {
	return trace{quantile, func(s *second) float64 {
		q := s.Response
		if e2e {
			q = s.E2E
		} else if s.Waiting != nil {
			q = s.Waiting
		}
		if q == nil {
			return math.NaN()
		}
		return max(float64(conclusion.Quantile(q, quantile))/1e6, spectrumMin)
	}}
}

// rate converts a count to records/s. It returns NaN for the partial second at the end of a load.
func (s *second) rate(count int64) float64 {
	if s.duration() <= 0 || s.duration() <= sliverMax && s.StartNs > 0 {
		return math.NaN()
	}
	return float64(count) / s.duration()
}

// loadTimeline puts the series of the loads and the events of the first load on one time axis.
func loadTimeline(loads []*loadDir) *draw.Timeline {
	t := &draw.Timeline{Title: "What the clients saw", Kinds: eventKinds,
		Data: draw.Table{Head: []string{"series", "lowest", "lowest at", "highest", "highest at"}}}
	end := 0.0
	for index, panel := range panels {
		var plot draw.Plot
		for run, l := range loads {
			for i, tr := range panel.traces {
				points := l.points(tr)
				omitted := len(loads) > 1 && i > 0 // a comparison of loads shows only the first trace of each panel
				if omitted || len(points) == 0 || !l.shows(tr) {
					continue
				}
				if len(loads) > 1 {
					tr.name += ", " + runNames[run]
				}
				low, high := slices.MinFunc(points, byValue), slices.MaxFunc(points, byValue)
				t.Data.Rows = append(t.Data.Rows, []string{panel.label + ", " + tr.name, draw.Short(low.Y),
					clock(low.X), draw.Short(high.Y), clock(high.X)})
				plot.Series = append(plot.Series, draw.Series{Name: tr.name, Hue: i + run, Line: true,
					Dots: len(points) < 3, Points: extremes(points, panel.lows)})
				end = max(end, points[len(points)-1].X+0.5)
			}
		}
		if index == 0 && len(loads) == 1 {
			plot.Series = append(plot.Series, loads[0].requestedRate(end)...)
		}
		plot.Fit("", nil, panel.label, panel.scale)
		if len(plot.Series) > 0 {
			t.Panels = append(t.Panels, plot)
		}
	}
	l := loads[0]
	for _, lane := range l.lanes() {
		drawn := draw.Lane{Name: lane.name}
		for _, e := range lane.events {
			from := max(e.From.Seconds(), 0)
			drawn.Periods = append(drawn.Periods, draw.Period{Kind: kindOf(e), From: from, To: e.To.Seconds()})
			end = max(end, from, e.To.Seconds())
		}
		t.Lanes = append(t.Lanes, drawn)
	}
	t.Panels = append(t.Panels, l.replicaPanels(end)...)
	t.Markers = l.markers(end)
	t.X, t.Text = clockAxis(end, l.Detail.Begun), l.timelineText(len(loads) > 1)
	return t
}

// requestedRate returns a line at the mean rate that the load has requested, if it has a rate and has run for a time.
func (l *loadDir) requestedRate(end float64) []draw.Series {
	rate, _ := conclusion.LoadSettings(&l.Result)["rate"].(float64)
	if rate == 0 || end == 0 {
		return nil
	}
	return []draw.Series{{Name: "requested on average", Hue: 2, Line: true,
		Points: []draw.Point{{Y: rate}, {X: end, Y: rate}}}}
}

// shows reports whether a trace says anything about the load.
func (l *loadDir) shows(tr trace) bool {
	switch tr.name {
	case "acknowledged":
		return l.Detail.Mode != conclusion.ModeConsume
	case "consumed":
		return l.Detail.Live != nil
	case machineTrace:
		return l.Detail.Pauses.String() != ""
	}
	return true
}

func (l *loadDir) timelineText(compared bool) string {
	text := "Each point is one second. A latency is drawn in the second in which its record completed."
	if slices.ContainsFunc(l.seconds, func(s second) bool { return s.Waiting != nil }) {
		text += " A record that was still waiting counts by its age."
	}
	if len(l.Detail.Faults) > 0 {
		text += " Each fault is shaded until the load had recovered."
	}
	if len(l.seconds) > bucketsMax {
		text += fmt.Sprintf(" Of every %d seconds, the chart keeps the highest value, and also the lowest throughput.",
			(len(l.seconds)+bucketsMax-1)/bucketsMax)
	}
	if warmup, _ := conclusion.LoadSettings(&l.Result)["warmup_ns"].(float64); warmup > 0 {
		text += fmt.Sprintf(" The first %v are the warm-up, in which no latency is measured.", time.Duration(warmup))
	}
	if compared && len(l.Detail.Events) > 0 {
		text += " The lanes show only the events of this run."
	}
	return text
}

func (l *loadDir) points(tr trace) (points []draw.Point) {
	for i := range l.seconds {
		if v := tr.value(&l.seconds[i]); !math.IsNaN(v) {
			points = append(points, draw.Point{X: l.seconds[i].middle(), Y: v})
		}
	}
	return points
}

func byValue(a, b draw.Point) int { return cmp.Compare(a.Y, b.Y) }

// extremes divides the points into at most bucketsMax periods, and keeps the highest point of each period. If lows is
// true, it also keeps the lowest point. A mean would hide a single bad second.
func extremes(points []draw.Point, lows bool) (kept []draw.Point) {
	for period := range slices.Chunk(points, (len(points)+bucketsMax-1)/bucketsMax) {
		kept = append(kept, slices.MaxFunc(period, byValue))
		if lows {
			kept = append(kept, slices.MinFunc(period, byValue))
		}
	}
	slices.SortFunc(kept, func(a, b draw.Point) int { return cmp.Compare(a.X, b.X) })
	return slices.Compact(kept)
}

// clockAxis returns an axis from 0 to end seconds, with ticks at round times.
func clockAxis(end float64, begun time.Time) draw.Axis {
	const ticksMax = 6
	a := draw.Axis{Label: "time since the start", To: max(end, 1)}
	if !begun.IsZero() {
		a.Label = "time since " + begun.UTC().Format("15:04:05 UTC")
	}
	steps := []float64{1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 2 * 3600, 3 * 3600, 6 * 3600,
		12 * 3600 * math.Ceil(a.To/ticksMax/(12*3600))}
	step := steps[slices.IndexFunc(steps, func(step float64) bool { return step*ticksMax >= a.To })]
	for at := 0.0; at <= a.To; at += step {
		a.Ticks = append(a.Ticks, draw.Tick{At: at, Label: clock(at)})
	}
	return a
}

const clockStep = 100 * time.Millisecond

// clock formats a time since the start, such as 1m30s or 6h.
func clock(seconds float64) string {
	text := time.Duration(seconds * 1e9).Round(clockStep).String()
	return strings.Replace(strings.Replace(text, "m0s", "m", 1), "h0m", "h", 1)
}

// eventKinds lists the kinds of loadgen.Event. The order selects their colours.
var eventKinds = []string{"leader", "stall", "rebalance", "throttle", "backlog", "error", "absent", "topic", "other"}

var eventMeanings = map[string]string{
	"leader":    "The broker lost the leadership of partitions. The count is the number of partitions.",
	"stall":     "The broker acknowledged nothing for a partition while records were waiting.",
	"rebalance": "The members of the group consumed nothing while the group rebalanced.",
	"throttle":  "A quota delayed the clients.",
	"backlog":   "The consumers were paused to build a backlog, or were draining the backlog.",
	"error":     "A request or a connection failed. The client may have retried it successfully.",
	"absent":    "The broker was missing from the cluster's metadata.",
	"topic":     "A topic gained partitions, was deleted, or was created again.",
}

// kindOf returns the index of an event's kind in eventKinds. A kind that a later version added counts as "other".
func kindOf(e loadgen.Event) int {
	if i := slices.Index(eventKinds, string(e.Kind)); i >= 0 {
		return i
	}
	return len(eventKinds) - 1
}

// lane holds the events of one broker or one group.
type lane struct {
	name   string
	events []loadgen.Event
}

// lanes divides the events among the brokers and the groups. The lane "clients" has the events of no particular broker.
// Groups are numbered, because their ids are too long for a chart.
func (l *loadDir) lanes() (lanes []lane) {
	brokers, groups := map[int32][]loadgen.Event{}, map[string][]loadgen.Event{}
	for _, e := range l.Detail.Events {
		if e.Kind == "rebalance" {
			groups[e.Text] = append(groups[e.Text], e)
		} else {
			brokers[max(e.Broker, -1)] = append(brokers[max(e.Broker, -1)], e)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(brokers)) {
		lanes = append(lanes, lane{fmt.Sprint("broker ", id), brokers[id]})
		if id < 0 {
			lanes[0].name = "clients"
		}
	}
	for i, id := range slices.Sorted(maps.Keys(groups)) {
		lanes = append(lanes, lane{fmt.Sprint("group ", i+1), groups[id]})
	}
	if len(lanes) <= lanesMax {
		return lanes
	}
	others := lane{name: "others"}
	for _, rest := range lanes[lanesMax:] {
		others.events = append(others.events, rest.events...)
	}
	return append(lanes[:lanesMax], others)
}

func byLength(a, b loadgen.Event) int { return cmp.Compare(a.To-a.From, b.To-b.From) }

// events sums up the events of each lane, and lists the longest events of each kind in the order of their start.
func (l *loadDir) events() section {
	s := section{ID: "events", Title: "Events", Words: []string{l.eventsText()}}
	sums := draw.Table{Title: "Events by broker and group", Head: []string{"involved"}, About: eventMeanings}
	list := draw.Table{Head: []string{"start", "UTC", "length", "kind", "involved", "count", "detail"}, Words: 6}
	lanes, names := l.lanes(), map[loadgen.Event]string{}
	for _, lane := range lanes {
		sums.Rows = append(sums.Rows, []string{lane.name})
		for _, e := range lane.events {
			names[e] = lane.name
			if broker := fmt.Sprint("broker ", e.Broker); e.Broker >= 0 && broker != lane.name {
				names[e] += ", " + broker // for a group, this broker is its coordinator
			}
		}
	}
	var listed []loadgen.Event
	for kind, name := range eventKinds {
		all := ofKind(l.Detail.Events, kind)
		if len(all) == 0 {
			continue
		}
		sums.Head = append(sums.Head, name)
		for i, lane := range lanes {
			sums.Rows[i] = append(sums.Rows[i], eventSum(ofKind(lane.events, kind)))
		}
		slices.SortStableFunc(all, func(a, b loadgen.Event) int {
			return cmp.Or(byLength(b, a), cmp.Compare(b.Count, a.Count))
		})
		listed = append(listed, all[:min(len(all), listedMax)]...)
	}
	slices.SortStableFunc(listed, func(a, b loadgen.Event) int { return cmp.Compare(a.From, b.From) })
	for _, e := range listed {
		length := ""
		if e.To-e.From >= time.Millisecond {
			length = lengthOf(e)
		}
		list.Rows = append(list.Rows, []string{clock(e.From.Seconds()),
			l.Detail.Begun.Add(e.From).Round(clockStep).UTC().Format("15:04:05.0"), length, clip(string(e.Kind)),
			names[e],
			whole(max(e.Count, 1)), clip(e.Text)})
	}
	list.Title = "All events"
	if len(listed) < len(l.Detail.Events) {
		list.Title = fmt.Sprintf("The %d longest events of each kind; detail.json has all events", listedMax)
	}
	s.table(sums)
	if len(listed) > listedMax {
		s.Folds = []section{{Title: fmt.Sprintf("List of %d events", len(listed)), Tables: []draw.Table{list}}}
	} else {
		s.table(list)
	}
	return s
}

func ofKind(events []loadgen.Event, kind int) []loadgen.Event {
	return slices.DeleteFunc(slices.Clone(events), func(e loadgen.Event) bool { return kindOf(e) != kind })
}

func lengthOf(e loadgen.Event) string { return conclusion.Seconds(float64(e.To - e.From)) }

// eventSum gives the number of events and the length of the longest event.
func eventSum(events []loadgen.Event) string {
	if len(events) == 0 {
		return ""
	}
	text := whole(int64(len(events)))
	if longest := slices.MaxFunc(events, byLength); longest.To-longest.From >= time.Millisecond {
		text += ", up to " + lengthOf(longest)
	}
	return text
}

// eventsText counts the events and names the longest stall. It returns "" if there were no events.
func (l *loadDir) eventsText() string {
	if len(l.Detail.Events) == 0 {
		return ""
	}
	text := fmt.Sprintf("Events that the clients noticed: %s.", whole(int64(len(l.Detail.Events))))
	if n := l.Detail.EventsDropped; n > 0 {
		text += fmt.Sprintf(" Another %s events did not fit into the result.", whole(n))
	}
	if stalls := ofKind(l.Detail.Events, slices.Index(eventKinds, "stall")); len(stalls) > 0 {
		e := slices.MaxFunc(stalls, byLength)
		text += fmt.Sprintf(" The longest stall began at %s and lasted %s", clock(e.From.Seconds()), lengthOf(e))
		if e.Broker >= 0 {
			text += fmt.Sprint(", on broker ", e.Broker)
		}
		text += "."
	}
	return text
}
