package loadgen

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"dyno/internal/textfile"
)

// JSONSchema is the schema name of the object that Result.JSON returns.
const JSONSchema = "dyno.load/1"

const detailSchema = "dyno.load.detail/1"

// Report is the summary of a run in the JSON schema dyno.load/1, which scripts can rely on. Values that were not
// measured are null. Times are in ns.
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
	// Throttled is how long the cluster's quotas throttled the clients during the timed window.
	Throttled time.Duration `json:"throttled_ns"`
	// Unchecked counts the records that retention deleted before they were verified. A run is fully verified only if
	// the count is 0.
	Unchecked *int64 `json:"unchecked"`
	// Steady is false if throughput or latency shifted or drifted during the timed window. Steady and Steadiness are
	// nil if the window is too short to judge, or if the scheduled rate varies.
	Steady     *bool       `json:"steady"`
	Steadiness *Steadiness `json:"phases"`
	// SteadyReached reports whether the load stayed steady for Config.SteadyFor. It is nil without Config.UntilSteady.
	SteadyReached *bool `json:"steady_reached"`
}

// Result is the outcome of a run of the load generator.
type Result struct {
	Report
	Detail Detail

	acks      Acks
	system    System                      // nil for Kafka
	hists     [seriesCount]*hdr.Histogram // latencies of the timed window; nil if not measured
	intervals []interval
	timed     seconds   // the whole seconds of the timed window
	varies    bool      // true if the scheduled rate varies, so steadiness was not tested
	begun     time.Time // wall time at the start of the first interval
}

// Detail holds the measurements that are not part of the stable Report.
type Detail struct {
	Schema string        `json:"schema"` // dyno.load.detail/1
	Mode   string        `json:"mode"`   // open, closed, saturating, read
	Config any           `json:"config"` // the effective configuration, without secrets
	Window time.Duration `json:"window_ns"`
	// Confirmed counts the acknowledged records of the timed window that the partitions' end offsets also account for.
	// With transactions, it counts the records of the timed window that were committed.
	Confirmed  int64 `json:"confirmed"`
	Partitions int   `json:"partitions"`
	// Backpressure counts how often a sender was ready to send a record but had no free record buffer.
	Backpressure int64 `json:"backpressure"`
	Unsent       int64 `json:"unsent"` // records scheduled but never sent
	// After counts the records of the timed window that were acknowledged only after the window ended. They are the
	// backlog at the end of the run.
	After int64 `json:"answered_after"`
	// Censored counts the records of the timed window that were due but never acknowledged (unsent, unknown or failed).
	// Their response times are recorded as lower bounds: the time from the scheduled send to the end of the window.
	Censored     int64            `json:"censored"`
	Late         int64            `json:"late"` // records sent over 10 ms behind schedule
	Overflow     int64            `json:"overflow"`
	Capacity     float64          `json:"generator_capacity_per_s"` // 0 if not measured
	Why          string           `json:"saturated_why"`
	Steady       Steady           `json:"steady"`
	Errors       map[string]int64 `json:"errors,omitempty"`
	Verification *Verification    `json:"verification"`
	Live         *int64           `json:"live_consumed"`
	Interrupted  bool             `json:"interrupted"`
	// Kept is true if the topic was kept for diagnosis despite Config.Delete.
	Kept bool `json:"topic_kept,omitempty"`
	// Begun is the wall time at which the warm-up began. The times in series.jsonl and in Events count from it.
	Begun time.Time `json:"begun,omitzero"`
	// Failure says why the run ended early, for example because an agent was lost. It is empty if the run completed.
	Failure string `json:"failure,omitempty"`
	// Stopped is the reason for which Config.Watch ended the run early, or "".
	Stopped string `json:"stopped,omitempty"`
	// Events lists what the clients noticed, in the order of their start. It is empty without Config.Events.
	Events []Event `json:"events,omitempty"`
	// EventsDropped counts the events that did not fit into Events.
	EventsDropped int64 `json:"events_dropped,omitempty"`
	// Consumption describes the live consumers. It is nil if the run had none.
	Consumption *Consumption `json:"consumption,omitempty"`
	// Fleet describes the agents. It is nil if this process sent the load.
	Fleet *Fleet `json:"fleet,omitempty"`
	// Pipeline is nil unless the run read its records from another topic.
	Pipeline *PipelineResult `json:"pipeline,omitempty"`
	// Breakdown is nil without Config.Events.
	Breakdown *Breakdown `json:"breakdown,omitempty"`
	// Notes says what was unusual about the cluster at the start, such as a broker that was down.
	Notes []string `json:"notes,omitempty"`
	// Percentiles holds further quantiles of the response time and the end-to-end latency, in ns. A key is the name of
	// the latency, "_", and one of the names that FurtherQuantiles returns.
	Percentiles map[string]int64 `json:"percentiles_ns,omitempty"`
	// Transactions is nil without Config.Transactions.
	Transactions *Transactions `json:"transactions,omitempty"`
}

// document returns the object dyno.load/1, which consists of the Report and some fields of the Detail. The object
// includes the Verification if it has findings, or transactions or keys were verified, because the Report lacks fields.
func (r *Result) document() any {
	d, v := &r.Detail, r.Detail.Verification
	if v != nil && v.Keys == 0 && d.Transactions == nil && d.Pipeline == nil && v.rareOffences() == "" {
		v = nil
	}
	return struct {
		*Report
		Errors       map[string]int64 `json:"errors"`
		Interrupted  bool             `json:"interrupted"`
		Failure      string           `json:"failure,omitempty"`
		Consumption  *Consumption     `json:"consumption,omitempty"`
		Fleet        *Fleet           `json:"fleet,omitempty"`
		Transactions *Transactions    `json:"transactions,omitempty"`
		Verification *Verification    `json:"verification,omitempty"`
		Breakdown    *Breakdown       `json:"breakdown,omitempty"`
		Notes        []string         `json:"notes,omitempty"`
		Stopped      string           `json:"stopped,omitempty"`
		Pipeline     *PipelineResult  `json:"pipeline,omitempty"`
	}{&r.Report, addCounts(map[string]int64{}, "", d.Errors), d.Interrupted, d.Failure, d.Consumption, d.Fleet,
		d.Transactions, v, d.Breakdown, d.Notes, d.Stopped, d.Pipeline}
}

// JSON returns the object that `dyno load --json` prints, with a final newline.
func (r *Result) JSON() ([]byte, error) {
	raw, err := json.Marshal(r.document())
	if err != nil {
		return nil, fmt.Errorf("failed to encode the report: %w", err)
	}
	return append(raw, '\n'), nil
}

// Violation describes the delivery guarantees that the run found violated. It returns "" if there are none or the run
// was not verified.
//
// At acks=all the producer is idempotent, so any lost, duplicated, reordered or corrupted record is a violation. It is
// also a violation if a rejected record is in the log, or if a record is not at its acknowledged offset. A visible
// aborted record, a torn transaction, and a stale or resurrected key are violations too, and so is a record that the
// live consumers have missed. At acks 1 and 0, only corruption, a wrong CRC and a changed timestamp are violations.
func (r *Result) Violation() string {
	v := r.Detail.Verification
	switch {
	case r.system != nil:
		return r.system.Violation(r)
	case v == nil:
		return ""
	case r.Detail.Pipeline != nil:
		return r.Detail.Pipeline.violation(r)
	case r.Detail.Mode == modeRead:
		if v.Corrupted > 0 {
			return fmt.Sprintf("%d corrupted and %d good records", v.Corrupted, v.Read)
		}
		return ""
	case r.acks == AcksAll && (!v.clean() || v.Refused+v.Misplaced > 0):
		return fmt.Sprintf("%d lost, %d duplicated, %d reordered, %d corrupted of %d acknowledged%s",
			v.Lost, v.Duplicated, v.Reordered, v.Corrupted, r.Acked, v.rareOffences())
	case v.Corrupted+v.WrongCRC+v.Retimed > 0:
		return fmt.Sprintf("%d corrupted of %d acknowledged%s", v.Corrupted, r.Acked, v.damage())
	}
	return ""
}

// Incomplete describes how many records the verification could not check, or returns "" if it checked all.
func (r *Result) Incomplete() string {
	if v := r.Detail.Verification; v != nil && v.Compacted > 0 {
		return fmt.Sprintf("%d records not checked: they are gone, and the topic may be compacted, but its configs "+
			"cannot be read without the right DescribeConfigs", v.Unchecked)
	} else if v != nil && v.Unchecked > 0 {
		return fmt.Sprintf("%d records not checked: retention deleted them before the consumer read them", v.Unchecked)
	}
	return ""
}

// rareOffences describes the kinds of violation that have no field in Report. It returns "" if there were none.
func (v *Verification) rareOffences() (s string) {
	if s = v.damage(); v.Missed > 0 {
		s += fmt.Sprintf("; the consumers missed %d records that the log has", v.Missed)
	}
	if v.Refused > 0 {
		s += fmt.Sprintf("; %d rejected but present", v.Refused)
	}
	if v.Truncated > 0 {
		s += fmt.Sprintf("; %d of the lost records were truncated after they had been read", v.Truncated)
	}
	if v.Misplaced > 0 {
		s += fmt.Sprintf("; %d at a different offset than acknowledged", v.Misplaced)
	}
	if v.Aborted+v.Torn > 0 {
		s += fmt.Sprintf("; %d aborted but visible, %d torn transactions", v.Aborted, v.Torn)
	}
	if v.Keys > 0 {
		s += fmt.Sprintf("; last values of %d keys: %d stale, %d resurrected", v.Keys, v.Stale, v.Resurrected)
	}
	return s
}

// damage describes the changes that the checksums in the records do not show.
func (v *Verification) damage() (s string) {
	if v.WrongCRC > 0 {
		s += fmt.Sprintf("; %d partitions have a batch with a wrong CRC", v.WrongCRC)
	}
	if v.Retimed > 0 {
		s += fmt.Sprintf("; %d with a changed timestamp", v.Retimed)
	}
	return s
}

// Histogram returns the named histogram for the whole timed window. The names are response, service, delay and e2e. The
// result is nil if that latency was not measured. The caller must not change the histogram.
func (r *Result) Histogram(name string) *hdr.Histogram {
	for s, n := range seriesNames {
		if n == name {
			return r.hists[s]
		}
	}
	return nil
}

// WriteText writes the result as a human-readable table.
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
	fmt.Fprintf(w, "mode\t%s, acks %s, %d partitions, window %v\n", d.Mode, r.acks, d.Partitions,
		d.Window.Round(time.Millisecond))
	confirmed, commit := "confirmed by the end offsets", (*Quantiles)(nil)
	if d.Transactions != nil {
		confirmed, commit = "committed", d.Transactions.Commit
	}
	fmt.Fprintf(w, "throughput\t%s msg/s, %s MB/s (%d records %s)\n",
		formatRate(r.MsgsPerS, 0), formatRate(r.BytesPerS/1e6, 1), d.Confirmed, confirmed)
	r.writeStable(w)
	r.writeSteadiness(w)
	acked := "acked"
	if r.acks == AcksNone {
		acked = "written"
	}
	fmt.Fprintf(w, "records\t%d sent, %d %s, %d failed, %d unknown\n", r.Sent, r.Acked, acked, r.Failed, r.Unknown)
	d.Transactions.write(w)
	if d.Live != nil {
		fmt.Fprintf(w, "live consumers\t%d records\n", *d.Live)
	}
	d.Consumption.write(w)
	d.Pipeline.write(w)
	r.writeVerification(w)
	if d.Kept {
		fmt.Fprintln(w, "topic\tkept despite --delete, so that its records can be inspected")
	}
	r.writeCPU(w, d.Confirmed)
	r.writeLimits(w)
	writeEvents(w, d.Events)
	d.Breakdown.writeFindings(w)
	for _, note := range d.Notes {
		fmt.Fprintf(w, "note\t%s\n", textfile.PrintableLine(note))
	}
	if d.Stopped != "" {
		fmt.Fprintf(w, "stopped\t%s\n", d.Stopped)
	}
	if d.Failure != "" {
		fmt.Fprintf(w, "failed\t%s\n", textfile.PrintableLine(d.Failure))
	}
	fmt.Fprintln(w, "\nlatency\tp50\tp90\tp99\tp99.9\tmax")
	names := append(seriesNames[:], "commit")
	for i, q := range []*Quantiles{r.Response, r.Service, r.Delay, r.E2E, commit} {
		if q != nil {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", names[i], ms(q.P50), ms(q.P90), ms(q.P99), ms(q.P999),
				ms(q.Max))
		}
	}
	d.Breakdown.write(w)
	d.Fleet.write(w, r.E2E != nil)
}

// writeRead writes the table for the result of a Read.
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
		fmt.Fprintf(w, "  foreign\t%d records that no load generator wrote; only their batch checksums were verified\n",
			v.Foreign)
	}
	r.writeCPU(w, *r.Consumed)
	if r.Throttled > 0 {
		r.writeLimits(w)
	}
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
		label, v.Read, v.Lost, v.Duplicated, v.Reordered, v.Corrupted, v.rareOffences())
	writeOffences(w, v)
	if v.Foreign > 0 {
		fmt.Fprintf(w, "  foreign\t%d records from other writers, which the throughput excludes\n", v.Foreign)
	}
}

func writeOffences(w io.Writer, v *Verification) {
	for _, o := range v.Offences {
		at, kind := fmt.Sprintf("offset %d", o.Offset), o.Kind+"\t"
		if o.Topic != "" {
			kind += "topic " + o.Topic + ", "
		}
		switch {
		case o.Kind == "truncated" || o.Kind == "crc":
			fmt.Fprintf(w, "  %spartition %d, from %s\n", kind, o.Partition, at)
			continue
		case o.Kind == "torn":
			fmt.Fprintf(w, "  %sproducer %d, transaction %d\n", kind, o.Producer, o.Seq)
			continue
		case o.Key != "":
			fmt.Fprintf(w, "  %spartition %d, %s, last acknowledged at %s\n", kind, o.Partition, o.Key, at)
			continue
		case o.Kind == "lost":
			at = "acknowledged, absent"
		case o.Offset < 0:
			at = "offset unknown"
		}
		fmt.Fprintf(w, "  %spartition %d, %s, producer %d, sequence %d\n", kind, o.Partition, at, o.Producer, o.Seq)
	}
}

// writeLimits writes the bottleneck, throttling, backpressure and errors of the run.
func (r *Result) writeLimits(w io.Writer) {
	d := &r.Detail
	fmt.Fprintf(w, "saturated\t%s", r.Saturated)
	if d.Why != "" {
		fmt.Fprintf(w, " (%s)", d.Why)
	}
	fmt.Fprintln(w)
	if r.Throttled > 0 {
		fmt.Fprintf(w, "throttled\t%v, by a cluster quota\n", r.Throttled.Round(time.Millisecond))
	}
	if d.Capacity > 0 {
		fmt.Fprintf(w, "generator\t%.0f msg/s against a null sink\n", d.Capacity)
	}
	if d.Backpressure > 0 {
		fmt.Fprintf(w, "backpressure\ta sender found no free record buffer %d times\n", d.Backpressure)
	}
	if d.Censored > 0 {
		fmt.Fprintf(w, "censored\t%d records were due but never acknowledged; their response times are lower bounds\n",
			d.Censored)
	}
	if d.Overflow > 0 {
		fmt.Fprintf(w, "overflow\t%d values above %v\n", d.Overflow, time.Duration(histHigh))
	}
	for _, m := range slices.Sorted(maps.Keys(d.Errors)) {
		fmt.Fprintf(w, "error\t%d x %s\n", d.Errors[m], textfile.PrintableLine(m))
	}
}

// formatRate formats a rate with the given number of decimals, or with three significant digits if it is below 100.
func formatRate(v float64, decimals int) string {
	if v == 0 || v >= 99.95 {
		return strconv.FormatFloat(v, 'f', decimals, 64)
	}
	return strconv.FormatFloat(v, 'g', 3, 64)
}

func ms(ns int64) string { return fmt.Sprintf("%.3f ms", float64(ns)/1e6) }
