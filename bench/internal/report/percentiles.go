package report

import (
	"bytes"
	"fmt"
	"math"
	"path/filepath"
	"sort"
	"strings"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/bench/stats"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

const (
	// spectrumMin is the smallest latency that is plotted, in ms. Zero delays are plotted at this value, because a
	// logarithmic axis has no zero.
	spectrumMin  = 1e-2
	spectrumStep = 0.05 // spacing of a line's points, in powers of ten
	spectrumBand = 0.25 // spacing of a confidence band's points, in powers of ten
)

// percentiles adds a series to a plot whose x axis shows percentiles on a logarithmic scale. The x values 1, 2 and 3
// stand for the percentiles 90, 99 and 99.9. The callback at(d) returns the latency in ms that is exceeded by a
// fraction 10^-d of the records. The optional callback band(d) returns the confidence interval of that latency.
func percentiles(plot *draw.Plot, series draw.Series, records int64,
	at func(float64) float64, band func(float64) (low, high float64)) {
	// Stop at the percentile that only one record exceeds. Higher percentiles would just repeat the maximum.
	end := min(6, math.Log10(float64(records)))
	if decades := max(1, math.Ceil(end)); decades > plot.X.To {
		plot.X = percentileAxis(decades)
	}
	line, marks := series, series
	line.Name = ""
	line.Line = true
	marks.Dots = true
	for d := 0.0; d <= end; d += spectrumStep {
		line.Points = append(line.Points, draw.Point{X: d, Y: max(at(d), spectrumMin)})
	}
	for d := 0.0; d <= end && band != nil; d += spectrumBand {
		low, high := band(d)
		line.Band = append(line.Band, draw.Span{X: d, Low: low, High: high})
	}
	for d := 0.0; d <= end; d++ {
		marks.Points = append(marks.Points, draw.Point{X: d, Y: max(at(d), spectrumMin)})
	}
	plot.Series = append(plot.Series, line, marks)
}

// percentileAxis returns an axis with ticks at the percentiles 90, 99, 99.9 and so on.
func percentileAxis(decades float64) draw.Axis {
	a := draw.Axis{Label: "percentile; each step is ten times rarer", To: decades}
	for d := 0.0; d <= decades; d++ {
		a.Ticks = append(a.Ticks, draw.Tick{At: d, Label: fmt.Sprint(100 - math.Pow(10, 2-d))})
	}
	return a
}

// spectrum plots latency by percentile for each series of a latency log.
func (s *section) spectrum(log *latencies) {
	plot := draw.Plot{Title: "Latency by percentile"}
	for hue, tag := range []string{"response", "service", "delay", "e2e"} {
		addHistogram(&plot, draw.Series{Name: tag, Hue: hue}, log.Total[tag])
	}
	var words []string
	for _, row := range plot.Data.Rows {
		words = append(words, fmt.Sprintf("%s: p50 %s ms, p99 %s ms, max %s ms", row[0], row[1], row[3], row[5]))
	}
	plot.Text = strings.Join(words, ". ") + "."
	s.plot(&plot, "", nil, "ms", draw.Log)
}

// bothSpectra plots the response times of both sides of a comparison in one chart, if the result has them.
func (s *section) bothSpectra(dir string, v *conclusion.Verdict) error {
	log, err := readLog(filepath.Join(dir, conclusion.ResponseLog))
	if log == nil {
		return err
	}
	plot := draw.Plot{Title: v.Named("Response time by percentile, base and head"),
		Text: "Each curve combines the records of its runs. One slow run raises the tail of the curve, but not the " +
			"median of the runs."}
	for hue, tag := range []string{"base", "head"} {
		addHistogram(&plot, draw.Series{Name: v.Named(tag), Hue: hue}, log.Total[tag])
	}
	s.plot(&plot, "", nil, "ms", draw.Log)
	return nil
}

// addHistogram adds a percentile curve and its table row to a plot, unless h is nil or empty.
func addHistogram(plot *draw.Plot, series draw.Series, h *hdr.Histogram) {
	if h == nil || h.TotalCount() == 0 {
		return
	}
	percentiles(plot, series, h.TotalCount(), func(d float64) float64 { return percentile(h, d) }, nil)
	row := []string{series.Name}
	for _, p := range []float64{50, 90, 99, 99.9, 100} {
		row = append(row, draw.Short(float64(h.ValueAtPercentile(p))/1e6))
	}
	plot.Data.Head = []string{"series", "p50, ms", "p90", "p99", "p99.9", "max", "records"}
	plot.Data.Rows = append(plot.Data.Rows, append(row, fmt.Sprint(h.TotalCount())))
}

// percentile returns the latency in ms that is exceeded by a fraction 10^-decade of the records.
func percentile(h *hdr.Histogram, decade float64) float64 {
	return float64(h.ValueAtPercentile(100*(1-math.Pow(10, -decade)))) / 1e6
}

const (
	pooledConfidence = 0.95
	PooledLeast      = 3 // minimum number of repetitions for a confidence interval
	pooledSeed       = 1 // fixed, so that a result always produces the same report
)

// pooled plots the response time percentiles of each load level of a benchmark suite, with all valid repetitions
// combined. The confidence band comes from resampling whole repetitions, so it shows how much the tail varies between
// runs. Nothing is plotted for other kinds of results, or for a load level with fewer than PooledLeast repetitions.
func (s *section) pooled(run *record.Run, dir string) error {
	plot := draw.Plot{Title: "Response time by percentile, all repetitions combined",
		Text: "The band is the 95 % bootstrap interval over whole repetitions. With few repetitions it is too narrow.",
		Data: draw.Table{Head: []string{"load", "repetitions", "p50, ms", "p90", "p99", "p99.9"}}}
	for hue, name := range []string{conclusion.ArmHalf, conclusion.ArmSaturate, conclusion.ArmLight} {
		p, err := readPool(dir, run.Arm(name))
		if err != nil {
			return err
		}
		if len(p.runs) < PooledLeast {
			continue
		}
		at := func(d float64) float64 { return p.at(p.runs, d) }
		percentiles(&plot, draw.Series{Name: conclusion.ArmTitle(name), Hue: hue}, p.records(), at, p.interval)
		row := []string{conclusion.ArmTitle(name), fmt.Sprint(len(p.runs))}
		for _, decade := range []float64{math.Log10(2), 1, 2, 3} {
			low, high := p.interval(decade)
			row = append(row, conclusion.Estimate(1, at(decade), &[2]float64{low, high}))
		}
		plot.Data.Rows = append(plot.Data.Rows, row)
	}
	s.plot(&plot, "", nil, "ms", draw.Log)
	return nil
}

// pool contains the response time histograms of several repetitions.
type pool struct {
	bounds []int64 // upper bounds of the buckets in ns, ascending; shared by all runs
	runs   []ranks
}

// ranks is the cumulative histogram of one repetition. Element i is the number of records at or below pool.bounds[i].
// The slice ends at the repetition's last bucket, so it may be shorter than pool.bounds.
type ranks []int64

// readPool reads the response times of a configuration's valid repetitions. The pool is empty if the configuration is
// nil or its logs are missing.
func readPool(dir string, arm *record.Arm) (*pool, error) {
	p := new(pool)
	if arm == nil {
		return p, nil
	}
	for _, rep := range arm.Repetitions {
		if rep.Status != record.OK {
			continue
		}
		reps := filepath.Join(dir, conclusion.RepsDir)
		log, err := readLog(filepath.Join(conclusion.RepDir(reps, arm.Name, rep.Number), "latency.hlog"))
		if err != nil {
			return nil, err
		}
		if log == nil || log.Total["response"] == nil || log.Total["response"].TotalCount() == 0 {
			continue
		}
		run, sum := ranks{}, int64(0)
		for i, bar := range log.Total["response"].Distribution() { // includes empty buckets
			if i == len(p.bounds) {
				p.bounds = append(p.bounds, bar.To)
			}
			sum += bar.Count
			run = append(run, sum)
		}
		p.runs = append(p.runs, run)
	}
	return p, nil
}

// records returns the total number of records in all of the pooled histograms.
func (p *pool) records() (n int64) {
	for _, run := range p.runs {
		n += run[len(run)-1]
	}
	return n
}

// at returns the latency in ms that is exceeded by a fraction 10^-decade of the records in the given repetitions.
func (p *pool) at(runs []ranks, decade float64) float64 {
	atOrBelow := func(i int) (n int64) {
		for _, run := range runs {
			n += run[min(i, len(run)-1)]
		}
		return n
	}
	last := len(p.bounds) - 1
	want := max(1, int64(math.Round((1-math.Pow(10, -decade))*float64(atOrBelow(last)))))
	i := sort.Search(last, func(i int) bool { return atOrBelow(i) >= want })
	return max(float64(p.bounds[i])/1e6, spectrumMin)
}

func (p *pool) interval(decade float64) (low, high float64) {
	return stats.Bootstrap(p.runs, func(runs []ranks) float64 { return p.at(runs, decade) }, pooledConfidence,
		pooledSeed)
}

// latencies is the content of a latency.hlog, keyed by tag.
type latencies struct {
	Total map[string]*hdr.Histogram
	Over  map[string][]logInterval // summary of each interval, in time order
}

// logInterval is one interval of one series. From and To are seconds since the log's first interval.
type logInterval struct {
	From, To      float64
	p50, p99, max float64 // latencies in ns
}

// readLog reads an HdrHistogram log whose values are nanoseconds. It returns nil and no error if the file does not
// exist, because experiments write no histograms.
func readLog(path string) (*latencies, error) {
	raw, err := readFile(path)
	if raw == nil {
		return nil, err
	}
	l := &latencies{Total: map[string]*hdr.Histogram{}, Over: map[string][]logInterval{}}
	reader := hdr.NewHistogramLogReader(bytes.NewReader(raw))
	start := int64(-1)
	for {
		h, err := reader.NextIntervalHistogram()
		if err != nil {
			return nil, fmt.Errorf("read latency log: %w", err)
		}
		if h == nil { // end of file
			return l, nil
		}
		if start < 0 {
			start = h.StartTimeMs()
		}
		tag := h.Tag()
		if tag == "" { // repeats a tagged line
			continue
		}
		if l.Total[tag] == nil {
			l.Total[tag] = hdr.New(h.LowestTrackableValue(), h.HighestTrackableValue(), int(h.SignificantFigures()))
		}
		if dropped := l.Total[tag].Merge(h); dropped > 0 {
			return nil, fmt.Errorf("read latency log: %d values of series %s are outside the histogram's range",
				dropped, tag)
		}
		l.Over[tag] = append(l.Over[tag], logInterval{
			From: float64(h.StartTimeMs()-start) / 1e3, To: float64(h.EndTimeMs()-start) / 1e3,
			p50: float64(h.ValueAtPercentile(50)), p99: float64(h.ValueAtPercentile(99)), max: float64(h.Max()),
		})
	}
}
