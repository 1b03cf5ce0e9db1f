package loadgen

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
	"github.com/prometheus/client_golang/prometheus"
)

// seconds returns the run's one-second intervals, with times relative to the start of the run.
func (r *Result) seconds() []interval {
	list := slices.Clone(r.intervals)
	for i := range list {
		list[i].StartNs -= r.intervals[0].StartNs
		list[i].EndNs -= r.intervals[0].StartNs
	}
	return list
}

// WriteSeries writes one JSON line per second of the run.
func (r *Result) WriteSeries(w io.Writer) error {
	enc := json.NewEncoder(w)
	for _, l := range r.seconds() {
		if err := enc.Encode(&l); err != nil {
			return err
		}
	}
	return nil
}

// WriteCSV writes the per-second series as CSV. A field is empty if its value was not measured.
func (r *Result) WriteCSV(w io.Writer) error {
	var b bytes.Buffer
	b.WriteString("start_s,end_s,warmup,sent,acked,failed,unknown,consumed,backpressure")
	for _, name := range seriesNames[:seriesBatch] {
		fmt.Fprintf(&b, ",%[1]s_p50_ns,%[1]s_p99_ns,%[1]s_p999_ns,%[1]s_max_ns", name)
	}
	b.WriteString(",lag\n")
	for _, l := range r.seconds() {
		fmt.Fprintf(&b, "%.3f,%.3f,%t,%d,%d,%d,%d,%d,%d", float64(l.StartNs)/1e9, float64(l.EndNs)/1e9, l.Warmup,
			l.Sent, l.Acked, l.Failed, l.Unknown, l.Consumed, l.Backpressure)
		for _, q := range []*Quantiles{l.Response, l.Service, l.Delay, l.E2E} {
			if q == nil {
				b.WriteString(",,,,")
				continue
			}
			fmt.Fprintf(&b, ",%d,%d,%d,%d", q.P50, q.P99, q.P999, q.Max)
		}
		b.WriteByte(',')
		if l.Lag != nil {
			fmt.Fprint(&b, *l.Lag)
		}
		b.WriteByte('\n')
	}
	_, err := w.Write(b.Bytes())
	return err
}

// WriteDir writes the run's files to dir: load.json (the dyno.load/1 object), detail.json, load.prom (see
// WritePrometheus), latency.hlog, one NAME.hgrm per measured series, series.jsonl and series.csv. It creates dir if
// necessary and overwrites existing files.
func (r *Result) WriteDir(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("failed to write results: %w", err)
	}
	files := map[string]func(io.Writer) error{
		"load.json": func(w io.Writer) error { return json.NewEncoder(w).Encode(r.document()) },
		"detail.json": func(w io.Writer) error {
			enc := json.NewEncoder(w)
			enc.SetIndent("", "  ")
			return enc.Encode(&r.Detail)
		},
		"latency.hlog": r.WriteLog,
		"series.jsonl": r.WriteSeries,
		"series.csv":   r.WriteCSV,
	}
	for s, h := range r.hists {
		if h != nil {
			files[seriesNames[s]+".hgrm"] = func(w io.Writer) error { return WritePercentiles(w, h) }
		}
	}
	for name, write := range files {
		if err := writeFile(filepath.Join(dir, name), write); err != nil {
			return fmt.Errorf("failed to write results: %s: %w", name, err)
		}
	}
	if err := r.WritePrometheus(filepath.Join(dir, "load.prom")); err != nil {
		return fmt.Errorf("failed to write results: load.prom: %w", err)
	}
	return nil
}

// Files returns the names of all files that WriteDir may write.
func Files() []string {
	names := []string{"load.json", "detail.json", "load.prom", "latency.hlog", "series.jsonl", "series.csv"}
	for _, series := range seriesNames {
		names = append(names, series+".hgrm")
	}
	return names
}

func writeFile(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

const (
	hgrmTicks = 5   // percentile lines per halving of the distance to 100 %, as HdrHistogram's plotter expects
	hgrmScale = 1e6 // nanoseconds per millisecond
)

// WritePercentiles writes a histogram of nanoseconds as an .hgrm percentile table in milliseconds.
func WritePercentiles(w io.Writer, h *hdr.Histogram) error {
	_, err := h.PercentilesPrint(w, hgrmTicks, hgrmScale)
	return err
}

// WriteLog writes the per-second histograms as an HdrHistogram log, with one line per second and kind of latency. The
// tags are response, service, delay and e2e. Payloads are V2-encoded in ns, and maxima are in ms. Start times are
// absolute, in ms, so no base time is written. In a run without a schedule, the service lines equal the response lines.
// The first kind of latency is repeated without a tag, because that is what HdrHistogram's tools read by default.
func (r *Result) WriteLog(w io.Writer) error {
	log := hdr.NewHistogramLogWriter(w)
	if err := errors.Join(log.OutputLogFormatVersion(), log.OutputComment("[dyno load, values in ns]"),
		log.OutputStartTime(r.begun.UnixMilli()), log.OutputLegend()); err != nil {
		return err
	}
	alias := r.hists[seriesService] != nil && r.hists[seriesService] == r.hists[seriesResponse]
	begun := r.begun.UnixMilli()
	first := series(slices.IndexFunc(r.hists[:], func(h *hdr.Histogram) bool { return h != nil }))
	for _, iv := range r.seconds() {
		for s := range seriesCount {
			from := s
			if s == seriesService && alias {
				from = seriesResponse
			}
			h, err := iv.histogram(from)
			if err != nil {
				return err
			} else if h == nil {
				continue
			}
			h.SetTag(seriesNames[s])
			h.SetStartTimeMs(begun + iv.StartNs/1e6)
			h.SetEndTimeMs(begun + iv.EndNs/1e6)
			if err = log.OutputIntervalHistogram(h); err == nil && s == first {
				h.SetTag("")
				err = log.OutputIntervalHistogram(h)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// WritePrometheus atomically writes the result to path in the Prometheus text format, for the textfile collector of a
// node exporter. Values that were not measured are omitted.
func (r *Result) WritePrometheus(path string) error {
	reg := prometheus.NewRegistry()
	run := prometheus.Labels{"mode": r.Detail.Mode}
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: "dyno", Subsystem: "load", Name: name, Help: help,
			ConstLabels: run}, labels)
		reg.MustRegister(g)
		return g
	}
	records := gauge("records", "Records of the whole run by outcome.", "fate")
	fates := map[string]*int64{"consumed": r.Consumed, "lost": r.Lost, "duplicated": r.Duplicated,
		"reordered": r.Reordered, "corrupted": r.Corrupted}
	fates["unchecked"] = r.Unchecked
	if r.Detail.Mode != modeRead {
		fates["sent"] = &r.Sent
		fates["acked"] = &r.Acked
		fates["failed"] = &r.Failed
		fates["unknown"] = &r.Unknown
	}
	for fate, n := range fates {
		if n != nil {
			records.WithLabelValues(fate).Set(float64(*n))
		}
	}
	gauge("records_per_second", "Records per second in the timed window: confirmed by the end offsets, "+
		"or read.").WithLabelValues().Set(r.MsgsPerS)
	gauge("bytes_per_second",
		"Bytes of keys and values per second in the timed window.").WithLabelValues().Set(r.BytesPerS)
	gauge("client_cpu_seconds",
		"Processor time of the load generator over the timed window.").WithLabelValues().Set(r.ClientCPUS)
	if r.Steady != nil {
		steady := gauge("steady", "1 if throughput and latency were steady in the window, else 0.").WithLabelValues()
		if *r.Steady {
			steady.Set(1)
		}
	}
	reg.MustRegister(prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		desc := prometheus.NewDesc("dyno_load_latency_seconds", "Latency quantiles of the timed window by series; "+
			"see the load generator's documentation.", []string{"series"}, run)
		for i, q := range []*Quantiles{r.Response, r.Service, r.Delay, r.E2E} {
			if q == nil {
				continue
			}
			var count int64
			var sum float64
			if h := r.hists[i]; h != nil {
				count, sum = h.TotalCount(), h.Mean()*float64(h.TotalCount())/1e9
			}
			quantiles := map[float64]float64{}
			for quantile, ns := range map[float64]int64{0.5: q.P50, 0.9: q.P90, 0.99: q.P99, 0.999: q.P999, 1: q.Max} {
				quantiles[quantile] = float64(ns) / 1e9
			}
			out <- prometheus.MustNewConstSummary(desc, uint64(count), sum, quantiles, seriesNames[i])
		}
	}))
	return prometheus.WriteToTextfile(path, reg)
}
