package loadgen

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"dyno/internal/textfile"
)

// WriteText writes the result as a human-readable table.
func (r *Result) WriteText(w io.Writer) error {
	var b bytes.Buffer
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	if c := r.Detail.Cluster; c != nil {
		fmt.Fprintf(t, "cluster\t%s\n", c)
	}
	switch r.Detail.Mode {
	case modeRead:
		r.writeRead(t)
	case modeConsume:
		r.writeConsumed(t)
	default:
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
	confirmed := "confirmed by the end offsets"
	if d.Transactions != nil {
		confirmed = "committed"
	}
	fmt.Fprintf(w, "throughput\t%s records/s, %s MB/s (%d records %s)\n",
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
	r.writeFindings(w)
}

// writeFindings writes the events and the notes, and then the tables of latencies, faults, brokers and agents.
func (r *Result) writeFindings(w io.Writer) {
	d := &r.Detail
	commit := cmp.Or(d.Transactions, new(Transactions)).Commit
	writeEvents(w, d.Events)
	d.Breakdown.writeFindings(w)
	if len(d.UnlikeJava) > 0 {
		fmt.Fprintf(w, "unlike Java\t%s\n", strings.Join(d.UnlikeJava, ", "))
	}
	for _, note := range d.Notes {
		fmt.Fprintf(w, "note\t%s\n", textfile.PrintableLine(note))
	}
	if d.Stopped != "" {
		fmt.Fprintf(w, "stopped\t%s\n", d.Stopped)
	}
	if d.Failure != "" {
		fmt.Fprintf(w, "failed\t%s\n", textfile.PrintableLine(d.Failure))
	}
	if d.Mode != modeConsume || r.E2E != nil {
		fmt.Fprintln(w, "\nlatency\tp50\tp90\tp99\tp99.9\tmax")
	}
	names := append(seriesNames[:], "commit")
	for i, q := range []*Quantiles{r.Response, r.Service, r.Delay, r.E2E, d.InBatch, d.AtCluster, commit} {
		if q != nil {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", names[i], ms(q.P50), ms(q.P90), ms(q.P99), ms(q.P999),
				ms(q.Max))
		}
	}
	if text := d.Pauses.String(); text != "" {
		fmt.Fprintf(w, "Note: %s.\n", text)
	}
	writeFaults(w, d.Faults)
	d.Breakdown.write(w)
	d.Fleet.write(w, r.E2E != nil)
}

// writeRead writes the table for the result of a Read.
func (r *Result) writeRead(w io.Writer) {
	d, v := &r.Detail, r.Detail.Verification
	fmt.Fprintf(w, "mode\t%s, %d partitions, for %v\n", d.Mode, d.Partitions, d.Window.Round(time.Millisecond))
	fmt.Fprintf(w, "throughput\t%s records/s, %s MB/s\n", formatRate(r.MsgsPerS, 0), formatRate(r.BytesPerS/1e6, 1))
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
		fmt.Fprintf(w, "generator\t%.0f records/s against a null sink\n", d.Capacity)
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
