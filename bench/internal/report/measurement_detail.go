package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/loadgen"
)

const latencyWords = "Response time runs from a record's scheduled send time to its acknowledgement. Service time " +
	"runs from the actual send time. Delay is the difference between the two."

// load builds the report section that shows one measurement in detail. It plots the latency by percentile and over
// time, and the offered, sent and acknowledged rates. It also shows the combined percentiles of all repetitions of the
// suite. The section is empty if the result has no latency.hlog.
func (p *page) load() (section, error) {
	s := section{ID: "load", Title: "One repetition in detail", Words: []string{latencyWords}}
	log, err := readLog(filepath.Join(p.dir, "latency.hlog"))
	if err != nil || log == nil {
		return s, err
	}
	seconds, err := readSeries(filepath.Join(p.dir, "series.jsonl"))
	var detail detail
	_, detailErr := readJSON(filepath.Join(p.dir, "detail.json"), "", &detail)
	if which := detail.repetitionName(p.Run); which != "" {
		s.Title += ": " + which
	}
	s.spectrum(log)
	err = errors.Join(err, detailErr, s.pooled(p.Run, p.dir))
	s.responses(log.Over["response"], measuredFrom(seconds))
	if len(seconds) > 0 {
		s.rates(seconds, detail.offered())
		s.backpressure(seconds)
	}
	return s, err
}

// responses plots the response time in each interval of the latency log. The argument begun is the start of the latency
// log, in seconds since the start of the load.
func (s *section) responses(moments []logInterval, begun float64) {
	lines := []draw.Series{{Name: "p50", Hue: 0}, {Name: "p99", Hue: 1}, {Name: "max", Hue: 2}}
	slowest, end := 0.0, 0.0
	for _, m := range moments {
		slowest = max(slowest, m.max/1e6)
	}
	moments = slices.DeleteFunc(moments, func(m logInterval) bool {
		return len(moments) > 1 && m.To-m.From <= sliverMax
	})
	for _, m := range moments {
		for i, v := range []float64{m.p50, m.p99, m.max} {
			if v > 0 {
				lines[i].Points = append(lines[i].Points, draw.Point{X: begun + (m.From+m.To)/2, Y: v / 1e6})
			}
		}
		end = begun + m.To
	}
	text := fmt.Sprintf("%d intervals; the slowest record took %s ms.", len(moments), draw.Short(slowest))
	s.overTime(draw.Plot{Title: "Response time during the run", Text: text, Series: lines}, end, "ms", draw.Log)
}

// markedPointsMax is the maximum number of points for which a line is drawn with marks.
const markedPointsMax = 60

// overTime adds a line chart whose x axis is the time since the start of the load. Short lines get a mark at each
// point.
func (s *section) overTime(plot draw.Plot, end float64, unit string, up draw.Scale) {
	for i := range plot.Series {
		line := &plot.Series[i]
		line.Line, line.Dots = true, len(line.Points) <= markedPointsMax
	}
	plot.X = draw.Linear("seconds", 0, end)
	s.plot(&plot, "", nil, unit, up)
}

// second contains the fields of one line of series.jsonl that the report uses.
type second struct {
	StartNs      int64  `json:"start_ns"`
	EndNs        int64  `json:"end_ns"`
	Sent         int64  `json:"sent"`
	Acked        int64  `json:"acked"`
	Consumed     int64  `json:"consumed"`
	Backpressure int64  `json:"backpressure"`
	Lag          *int64 `json:"lag"`
	// Response is set if this sample belongs to the measurement window, which the latency log also covers.
	Response *loadgen.Quantiles `json:"response_ns"`
	E2E      *loadgen.Quantiles `json:"e2e_ns"`
	// Waiting is set if waiting records raise the response times. Pause is the longest pause of the machine, in ns.
	Waiting *loadgen.Quantiles `json:"with_waiting_ns"`
	Pause   int64              `json:"machine_pause_ns"`
}

func (s *second) middle() float64   { return float64(s.StartNs+s.EndNs) / 2e9 }
func (s *second) duration() float64 { return float64(s.EndNs-s.StartNs) / 1e9 }

// measuredFrom returns the start of the measurement window, in seconds since the start of the load. The value cannot be
// taken from the latency log, because that log records the start of the load only in whole seconds.
func measuredFrom(seconds []second) float64 {
	for i := range seconds {
		if seconds[i].Response != nil {
			return float64(seconds[i].StartNs) / 1e9
		}
	}
	return 0
}

// readSeries reads the per-second samples of a load. It returns nil if the file does not exist.
func readSeries(path string) ([]second, error) {
	raw, err := readFile(path)
	if err != nil {
		return nil, err
	}
	var out []second
	for line := range bytes.Lines(raw) {
		var s second
		if err := json.Unmarshal(line, &s); err != nil {
			return nil, fmt.Errorf("read series: line %d: %w", len(out)+1, err)
		}
		out = append(out, s)
	}
	return out, nil
}

// detail contains the fields of detail.json that the report uses.
type detail struct {
	Config struct {
		Mode    string  `json:"mode"`
		Rate    float64 `json:"rate"`
		Seed    uint64  `json:"seed"`
		Profile struct {
			Arrivals string `json:"arrivals"`
		} `json:"profile"`
	} `json:"config"`
}

// offered returns the scheduled rate of an open-loop load. It returns 0 if the load had no schedule or a varying rate.
func (d *detail) offered() float64 {
	if a := d.Config.Profile.Arrivals; d.Config.Mode != "open" || a != "uniform" && a != "poisson" {
		return 0
	}
	return d.Config.Rate
}

// repetitionName returns the name of the benchmark repetition that produced the given load measurements, or "" if none
// matches.
func (d *detail) repetitionName(run *record.Run) string {
	name := conclusion.ArmSaturate
	if d.offered() > 0 {
		name = conclusion.ArmHalf
	}
	if arm := run.Arm(name); arm != nil {
		for _, rep := range arm.Repetitions {
			if rep.Seed == d.Config.Seed {
				return fmt.Sprintf("%s, repetition %d of %d", conclusion.ArmTitle(name), rep.Number,
					len(arm.Repetitions))
			}
		}
	}
	return ""
}

// sliverMax is a length in seconds. Intervals up to this length are not plotted. Such an interval is the partial second
// at the end of a load, and contains few records.
const sliverMax = 0.5

// rates plots the offered, sent and acknowledged records per second.
func (s *section) rates(seconds []second, offered float64) {
	sent := draw.Series{Name: "sent", Hue: 2}
	answered := draw.Series{Name: "acknowledged", Hue: 0}
	var rates []float64
	for i := range seconds {
		now := &seconds[i]
		long := now.duration()
		if long <= sliverMax {
			continue
		}
		out, in := float64(now.Sent)/long, float64(now.Acked)/long
		rates = append(rates, out, in)
		sent.Points = append(sent.Points, draw.Point{X: now.middle(), Y: out})
		answered.Points = append(answered.Points, draw.Point{X: now.middle(), Y: in})
	}
	if len(rates) == 0 { // The load was too short to plot.
		return
	}
	plot := draw.Plot{Title: "Sent and acknowledged over time", Series: []draw.Series{sent, answered}}
	plot.Text = fmt.Sprintf("Between %s and %s records per second; the first %s s are warm-up.",
		draw.Short(slices.Min(rates)), draw.Short(slices.Max(rates)), draw.Short(measuredFrom(seconds)))
	if offered > 0 {
		plot.Title = "Offered, sent and acknowledged over time"
		plot.Text = fmt.Sprintf("Offered %s records per second throughout. ", draw.Short(offered)) + plot.Text
		plot.Rules = []draw.Rule{{At: offered, Label: "offered"}}
	}
	s.overTime(plot, float64(seconds[len(seconds)-1].EndNs)/1e9, "records/s", fromZero)
}

// backpressure plots how many times per second a record was due while the load generator had no free buffer. If that
// never happened, backpressure adds a sentence instead of a chart.
func (s *section) backpressure(seconds []second) {
	line, total := draw.Series{Name: "no free buffer", Hue: 1}, int64(0)
	for i := range seconds {
		total += seconds[i].Backpressure
		if seconds[i].duration() <= sliverMax {
			continue
		}
		line.Points = append(line.Points, draw.Point{X: seconds[i].middle(), Y: float64(seconds[i].Backpressure)})
	}
	if total == 0 {
		s.Words = append(s.Words, "Backpressure: none. A buffer was free whenever a record was due.")
		return
	}
	plot := draw.Plot{Title: "Backpressure over time", Series: []draw.Series{line},
		Text: fmt.Sprintf("No buffer was free when a record was due, %d times in total.", total)}
	s.overTime(plot, float64(seconds[len(seconds)-1].EndNs)/1e9, "times", fromZero)
}
