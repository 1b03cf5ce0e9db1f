package loadgen

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/schollz/progressbar/v3"
)

// JSONSchema names the object Result.JSON writes.
const JSONSchema = "dyno.load/1"

const detailSchema = "dyno.load.detail/1"

// Report is the dyno.load/1 object: what a script may rely on, null where a thing was not measured. Times are ns.
type Report struct {
	Schema     string     `json:"schema"`
	Sent       int64      `json:"sent"`
	Acked      int64      `json:"acked"`
	Failed     int64      `json:"failed"`
	Unknown    int64      `json:"unknown"`
	Consumed   *int64     `json:"consumed"`
	Lost       *int64     `json:"lost"`
	Duplicated *int64     `json:"duplicated"`
	Reordered  *int64     `json:"reordered"`
	Corrupted  *int64     `json:"corrupted"`
	MsgsPerS   float64    `json:"msgs_per_s"`
	BytesPerS  float64    `json:"bytes_per_s"`
	Response   *Quantiles `json:"response_ns"`
	Service    *Quantiles `json:"service_ns"`
	Delay      *Quantiles `json:"delay_ns"`
	E2E        *Quantiles `json:"e2e_ns"`
	Saturated  Bottleneck `json:"saturated"`
	ClientCPUS float64    `json:"client_cpu_s"`
	// Throttled is for how long of the timed window quotas of the cluster held the clients back.
	Throttled time.Duration `json:"throttled_ns"`
	// Unchecked is Verification.Unchecked. A run is fully verified only if it is 0.
	Unchecked *int64 `json:"unchecked"`
	// Steady is false if throughput or latency shifted or drifted during the timed window. Steady and Steadiness are
	// nil if the window is too short to tell, or if the schedule itself changes the rate.
	Steady     *bool       `json:"steady"`
	Steadiness *Steadiness `json:"phases"`
	// SteadyReached says whether the load became level for Config.SteadyFor. It is nil without Config.UntilSteady.
	SteadyReached *bool `json:"steady_reached"`
}

// Result is one finished run.
type Result struct {
	Report
	Detail Detail

	acks      Acks
	system    System                      // nil: Kafka
	hists     [seriesCount]*hdr.Histogram // of the timed window; nil: not measured
	intervals []interval
	timed     seconds   // the whole seconds of the timed window
	varies    bool      // the schedule changes the rate, so steadiness was not tested
	begun     time.Time // wall clock at ns 0 of intervals
}

// Detail is what the report's contract has no room for.
type Detail struct {
	Schema     string        `json:"schema"` // dyno.load.detail/1
	Mode       string        `json:"mode"`   // open, closed, saturating, read
	Config     any           `json:"config"` // the effective configuration, without secrets
	Window     time.Duration `json:"window_ns"`
	Confirmed  int64         `json:"confirmed"` // acknowledged records of this run that the end offsets confirm for the timed window
	Partitions int           `json:"partitions"`
	// Backpressure counts the times a record was due, or a saturating sender ready, and no slot was free.
	Backpressure int64 `json:"backpressure"`
	Unsent       int64 `json:"unsent"` // scheduled in the window and never sent
	// After records of the timed window were answered when it was over: what waited at its end.
	After int64 `json:"answered_after"`
	// Censored records of the timed window were due and never acknowledged (unsent, unknown or failed); the response holds each at
	// a lower bound, end of the window - intended.
	Censored     int64            `json:"censored"`
	Late         int64            `json:"late"` // sent over 10 ms after their intended time
	Overflow     int64            `json:"overflow"`
	Capacity     float64          `json:"generator_capacity_per_s"` // 0: not probed
	Why          string           `json:"saturated_why"`
	Steady       Steady           `json:"steady"`
	Errors       map[string]int64 `json:"errors,omitempty"`
	Verification *Verification    `json:"verification"`
	Live         *int64           `json:"live_consumed"`
	Interrupted  bool             `json:"interrupted"`
	Kept         bool             `json:"topic_kept,omitempty"` // although it was to be deleted: its records help to find the cause
}

// JSON is the one object `dyno load --json` prints, with a final newline.
func (r *Result) JSON() ([]byte, error) {
	raw, err := json.Marshal(&r.Report)
	if err != nil {
		return nil, fmt.Errorf("encode the report: %w", err)
	}
	return append(raw, '\n'), nil
}

// Violation says what was violated; empty if nothing was, or nothing was verified. At acks=all with idempotence any loss,
// duplicate, reordering or corruption is one, and so is a refused record that is present or an acknowledged one at another offset
// than its answer named; at acks 1 and 0, and where records were only read, corruption alone.
func (r *Result) Violation() string {
	v := r.Detail.Verification
	switch {
	case r.system != nil:
		return r.system.Violation(r)
	case v == nil:
		return ""
	case r.Detail.Mode == modeRead:
		if v.Corrupted > 0 {
			return fmt.Sprintf("%d corrupted beside %d good records", v.Corrupted, v.Read)
		}
		return ""
	case r.acks == AcksAll && v.Lost+v.Duplicated+v.Reordered+v.Corrupted+v.Refused+v.Misplaced > 0:
		return fmt.Sprintf("%d lost, %d duplicated, %d reordered, %d corrupted of %d acknowledged%s",
			v.Lost, v.Duplicated, v.Reordered, v.Corrupted, r.Acked, v.rare())
	case v.Corrupted > 0:
		return fmt.Sprintf("%d corrupted of %d acknowledged", v.Corrupted, r.Acked)
	}
	return ""
}

// Incomplete says how many records a live verification could not check; it is empty if there are none.
func (r *Result) Incomplete() string {
	if v := r.Detail.Verification; v != nil && v.Unchecked > 0 {
		return fmt.Sprintf("%d records not checked: retention deleted them before the consumer read them", v.Unchecked)
	}
	return ""
}

// rare names the offences beyond the four of the report; empty if there were none.
func (v *Verification) rare() (s string) {
	if v.Refused > 0 {
		s += fmt.Sprintf("; %d refused and yet present", v.Refused)
	}
	if v.Truncated > 0 {
		s += fmt.Sprintf("; %d of the lost were truncated after they had been read", v.Truncated)
	}
	if v.Misplaced > 0 {
		s += fmt.Sprintf("; %d at another offset than acknowledged", v.Misplaced)
	}
	return s
}

// Histogram returns the merged histogram of response, service, delay or e2e over the timed window, nil if it was not measured.
// The caller must not change it.
func (r *Result) Histogram(name string) *hdr.Histogram {
	for s, n := range seriesNames {
		if n == name {
			return r.hists[s]
		}
	}
	return nil
}

// WriteText writes the result as a table for people.
func (r *Result) WriteText(w io.Writer) error {
	var b bytes.Buffer
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	if r.Detail.Mode == modeRead {
		r.writeRead(t)
	} else {
		r.writeLoad(t)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	_, err := w.Write(b.Bytes())
	return err
}

func (r *Result) writeLoad(w io.Writer) {
	d := &r.Detail
	fmt.Fprintf(w, "mode\t%s, acks %s, %d partitions, window %v\n", d.Mode, r.acks, d.Partitions, d.Window.Round(time.Millisecond))
	fmt.Fprintf(w, "throughput\t%s msg/s, %s MB/s (%d records confirmed by the end offsets)\n", formatRate(r.MsgsPerS, 0), formatRate(r.BytesPerS/1e6, 1), d.Confirmed)
	r.writeStable(w)
	r.writeSteadiness(w)
	acked := "acked"
	if r.acks == AcksNone {
		acked = "written"
	}
	fmt.Fprintf(w, "records\t%d sent, %d %s, %d failed, %d unknown\n", r.Sent, r.Acked, acked, r.Failed, r.Unknown)
	if d.Live != nil {
		fmt.Fprintf(w, "live consumers\t%d records\n", *d.Live)
	}
	r.writeVerification(w)
	if d.Kept {
		fmt.Fprintln(w, "topic\tkept in spite of --delete, so that its records can be looked at")
	}
	r.writeCPU(w, d.Confirmed)
	r.writeLimits(w)
	fmt.Fprintln(w, "\nlatency\tp50\tp90\tp99\tp99.9\tmax")
	for i, q := range []*Quantiles{r.Response, r.Service, r.Delay, r.E2E} {
		if q != nil {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", seriesNames[i], ms(q.P50), ms(q.P90), ms(q.P99), ms(q.P999), ms(q.Max))
		}
	}
}

// writeRead is the table of a run that sent nothing.
func (r *Result) writeRead(w io.Writer) {
	d, v := &r.Detail, r.Detail.Verification
	fmt.Fprintf(w, "mode\t%s, %d partitions, for %v\n", d.Mode, d.Partitions, d.Window.Round(time.Millisecond))
	fmt.Fprintf(w, "throughput\t%s msg/s, %s MB/s\n", formatRate(r.MsgsPerS, 0), formatRate(r.BytesPerS/1e6, 1))
	fmt.Fprintf(w, "records\t%d read of %d offsets; %d corrupted\n", *r.Consumed, d.Confirmed, v.Corrupted)
	writeOffences(w, v)
	if v.Undecodable > 0 {
		fmt.Fprintf(w, "  undecodable\t%d partitions end in a batch that no client can read\n", v.Undecodable)
	}
	if v.Foreign > 0 {
		fmt.Fprintf(w, "  foreign\t%d records that no load generator wrote: of them the batches' checksums alone were compared\n", v.Foreign)
	}
	r.writeCPU(w, *r.Consumed)
}

func (r *Result) writeCPU(w io.Writer, records int64) {
	fmt.Fprintf(w, "client CPU\t%.2f s", r.ClientCPUS)
	if records > 0 {
		fmt.Fprintf(w, ", %.2f s per million records", r.ClientCPUS*1e6/float64(records))
	}
	fmt.Fprintln(w)
}

func (r *Result) writeVerification(w io.Writer) {
	v := r.Detail.Verification
	if v == nil {
		fmt.Fprintln(w, "verified\tno")
		return
	}
	label := "verified"
	if v.Unchecked > 0 {
		fmt.Fprintf(w, "incomplete\t%s\n", r.Incomplete())
		label = "checked"
	}
	fmt.Fprintf(w, "%s\t%d read back: %d lost, %d duplicated, %d reordered, %d corrupted%s\n",
		label, v.Read, v.Lost, v.Duplicated, v.Reordered, v.Corrupted, v.rare())
	writeOffences(w, v)
	if v.Foreign > 0 {
		fmt.Fprintf(w, "  foreign\t%d records of other writers between ours; the throughput leaves them out\n", v.Foreign)
	}
}

func writeOffences(w io.Writer, v *Verification) {
	for _, o := range v.Offences {
		at := fmt.Sprintf("offset %d", o.Offset)
		switch {
		case o.Kind == "truncated":
			fmt.Fprintf(w, "  %s\tpartition %d, from %s\n", o.Kind, o.Partition, at)
			continue
		case o.Kind == "lost":
			at = "acknowledged, absent"
		case o.Offset < 0:
			at = "offset unknown"
		}
		fmt.Fprintf(w, "  %s\tpartition %d, %s, producer %d, sequence %d\n", o.Kind, o.Partition, at, o.Producer, o.Seq)
	}
}

// writeLimits says what stood in the way.
func (r *Result) writeLimits(w io.Writer) {
	d := &r.Detail
	fmt.Fprintf(w, "saturated\t%s", r.Saturated)
	if d.Why != "" {
		fmt.Fprintf(w, " (%s)", d.Why)
	}
	fmt.Fprintln(w)
	if r.Throttled > 0 {
		fmt.Fprintf(w, "throttled\t%v, by a quota of the cluster\n", r.Throttled.Round(time.Millisecond))
	}
	if d.Capacity > 0 {
		fmt.Fprintf(w, "generator\t%.0f msg/s against a null sink\n", d.Capacity)
	}
	if d.Backpressure > 0 {
		fmt.Fprintf(w, "backpressure\t%d times no buffer was free\n", d.Backpressure)
	}
	if d.Censored > 0 {
		fmt.Fprintf(w, "censored\t%d records due and never acknowledged; the response holds them at a lower bound\n", d.Censored)
	}
	if d.Overflow > 0 {
		fmt.Fprintf(w, "overflow\t%d values above %v\n", d.Overflow, time.Duration(histHigh))
	}
	for _, m := range slices.Sorted(maps.Keys(d.Errors)) {
		fmt.Fprintf(w, "error\t%d x %s\n", d.Errors[m], m)
	}
}

// formatRate writes a rate: with so many decimals, and at least three digits that say something where it is below 100.
func formatRate(v float64, decimals int) string {
	if v == 0 || v >= 99.95 {
		return strconv.FormatFloat(v, 'f', decimals, 64)
	}
	return strconv.FormatFloat(v, 'g', 3, 64)
}

func ms(ns int64) string { return fmt.Sprintf("%.3f ms", float64(ns)/1e6) }

// seconds are the intervals with times since the start of the run.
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

// WriteCSV writes the per-second series for spreadsheets; an empty field was not measured.
func (r *Result) WriteCSV(w io.Writer) error {
	var b bytes.Buffer
	b.WriteString("start_s,end_s,warmup,sent,acked,failed,unknown,consumed,backpressure")
	for _, name := range seriesNames {
		fmt.Fprintf(&b, ",%[1]s_p50_ns,%[1]s_p99_ns,%[1]s_p999_ns,%[1]s_max_ns", name)
	}
	b.WriteByte('\n')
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
		b.WriteByte('\n')
	}
	_, err := w.Write(b.Bytes())
	return err
}

// WriteDir writes the run's files into dir, which it makes if need be: load.json (the dyno.load/1 object), detail.json,
// load.prom (WritePrometheus), latency.hlog, one NAME.hgrm per measured series, series.jsonl and series.csv. It overwrites.
func (r *Result) WriteDir(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("results: %w", err)
	}
	files := map[string]func(io.Writer) error{
		"load.json": func(w io.Writer) error { return json.NewEncoder(w).Encode(&r.Report) },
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
			return fmt.Errorf("results: %s: %w", name, err)
		}
	}
	if err := r.WritePrometheus(filepath.Join(dir, "load.prom")); err != nil {
		return fmt.Errorf("results: load.prom: %w", err)
	}
	return nil
}

// Files are the names of all files that WriteDir may write.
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
	hgrmTicks = 5   // percentile lines per halving, as HdrHistogram's plotter expects
	hgrmScale = 1e6 // ns -> ms
)

// WritePercentiles writes a histogram of ns as an .hgrm percentile table in ms.
func WritePercentiles(w io.Writer, h *hdr.Histogram) error {
	_, err := h.PercentilesPrint(w, hgrmTicks, hgrmScale)
	return err
}

// WriteLog writes the per-second histograms as a HdrHistogram log: V2 payloads in ns, maxima in ms, one line per second and series
// with the tags response, service, delay and e2e. Start times are absolute to the millisecond, so no base time is written.
// A run without a schedule has service lines equal to its response lines.
func (r *Result) WriteLog(w io.Writer) error {
	log := hdr.NewHistogramLogWriter(w)
	if err := errors.Join(log.OutputLogFormatVersion(), log.OutputComment("[dyno load, values in ns]"),
		log.OutputStartTime(r.begun.UnixMilli()), log.OutputLegend()); err != nil {
		return err
	}
	alias := r.hists[seriesService] != nil && r.hists[seriesService] == r.hists[seriesResponse]
	begun := r.begun.UnixMilli()
	for _, iv := range r.seconds() {
		for s, enc := range iv.encoded {
			if series(s) == seriesService && alias {
				enc = iv.encoded[seriesResponse]
			}
			if enc == nil {
				continue
			}
			h, err := hdr.Decode(enc)
			if err != nil {
				return fmt.Errorf("interval %s: %w", seriesNames[s], err)
			}
			h.SetTag(seriesNames[s])
			h.SetStartTimeMs(begun + iv.StartNs/1e6)
			h.SetEndTimeMs(begun + iv.EndNs/1e6)
			if err := log.OutputIntervalHistogram(h); err != nil {
				return err
			}
		}
	}
	return nil
}

// WritePrometheus writes the result in Prometheus' text format to the file path, all at once, for the textfile collector of a
// node exporter. What was not measured is left out.
func (r *Result) WritePrometheus(path string) error {
	reg := prometheus.NewRegistry()
	run := prometheus.Labels{"mode": r.Detail.Mode}
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: "dyno", Subsystem: "load", Name: name, Help: help, ConstLabels: run}, labels)
		reg.MustRegister(g)
		return g
	}
	records := gauge("records", "Records of the whole run by what became of them.", "fate")
	fates := map[string]*int64{"consumed": r.Consumed, "lost": r.Lost, "duplicated": r.Duplicated, "reordered": r.Reordered, "corrupted": r.Corrupted}
	fates["unchecked"] = r.Unchecked
	if r.Detail.Mode != modeRead {
		fates["sent"], fates["acked"], fates["failed"], fates["unknown"] = &r.Sent, &r.Acked, &r.Failed, &r.Unknown
	}
	for fate, n := range fates {
		if n != nil {
			records.WithLabelValues(fate).Set(float64(*n))
		}
	}
	gauge("records_per_second", "Records a second over the timed window: of this run, as the cluster's end offsets confirm them, or read.").WithLabelValues().Set(r.MsgsPerS)
	gauge("bytes_per_second", "Bytes of keys and values a second over the timed window.").WithLabelValues().Set(r.BytesPerS)
	gauge("client_cpu_seconds", "Processor time of the load generator over the timed window.").WithLabelValues().Set(r.ClientCPUS)
	if r.Steady != nil {
		steady := gauge("steady", "1 if throughput and latency were level in the window, else 0.").WithLabelValues()
		if *r.Steady {
			steady.Set(1)
		}
	}
	latency := gauge("latency_seconds", "Quantiles of the timed window by what is measured; see the load generator's documentation.", "series", "quantile")
	for i, q := range []*Quantiles{r.Response, r.Service, r.Delay, r.E2E} {
		if q == nil {
			continue
		}
		for quantile, ns := range map[string]int64{"0.5": q.P50, "0.9": q.P90, "0.99": q.P99, "0.999": q.P999, "1": q.Max} {
			latency.WithLabelValues(seriesNames[i], quantile).Set(float64(ns) / 1e9)
		}
	}
	return prometheus.WriteToTextfile(path, reg)
}

// Progress is one line of progress.
type Progress struct {
	Phase   string        `json:"phase"` // probe, warmup, measure, drain, verify, read
	Elapsed time.Duration `json:"elapsed_ns"`
	Of      time.Duration `json:"of_ns"` // 0 when the end is not a time
	Sent    int64         `json:"sent"`
	Acked   int64         `json:"acked"`
	Rate    float64       `json:"acked_per_s"` // over the last interval
	P99     int64         `json:"response_p99_ns"`
}

// NewProgress returns a Config.Progress that shows life on w: one line that rewrites itself on a terminal, a JSON line per second
// otherwise. done removes the line. Both are called from one goroutine at a time.
func NewProgress(w io.Writer, terminal bool) (report func(Progress), done func()) {
	if !terminal {
		enc := json.NewEncoder(w)
		// A progress line that cannot be written is no reason to end a measurement.
		return func(p Progress) { _ = enc.Encode(&p) }, func() {}
	}
	bar := progressbar.NewOptions64(1000,
		progressbar.OptionSetWriter(w),
		progressbar.OptionSetWidth(20),
		progressbar.OptionSetPredictTime(false),
		progressbar.OptionSetElapsedTime(false),
		progressbar.OptionClearOnFinish(),
		progressbar.OptionThrottle(0),
	)
	report = func(p Progress) {
		bar.Describe(p.line())
		_ = bar.Set64(p.permille())
	}
	return report, func() { _ = bar.Clear() }
}

func (p *Progress) permille() int64 {
	switch {
	case (p.Phase == "verify" || p.Phase == modeRead) && p.Sent > 0:
		return min(999, p.Acked*1000/p.Sent)
	case p.Of > 0:
		return min(999, int64(p.Elapsed*1000/p.Of))
	}
	return 0
}

func (p *Progress) line() string {
	switch p.Phase {
	case "probe":
		return "probe the generator"
	case "verify":
		return fmt.Sprintf("verify %d of %d", p.Acked, p.Sent)
	case modeRead:
		return fmt.Sprintf("read %d of %d  %9s msg/s", p.Acked, p.Sent, formatRate(p.Rate, 0))
	}
	return fmt.Sprintf("%-7s %5.0fs  %9s msg/s  p99 %s  %d acked", p.Phase, p.Elapsed.Round(time.Second).Seconds(), formatRate(p.Rate, 0),
		ms(p.P99), p.Acked)
}
