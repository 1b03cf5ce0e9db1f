package conclusion

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/bench/record"
	"dyno/loadgen"
)

// LoadFigure is one measurement of a `dyno load` run. Its Name is used in bench.txt and by the limits of an SLO.
type LoadFigure struct {
	record.Unit
	Group, Title string
	Value        float64
	// Doubt, if set, says why Value is only a bound or cannot be right. Such a figure meets no limit.
	Doubt string
}

// meets reports whether the figure is certain to meet a limit. Every limit is judged here.
func (f LoadFigure) meets(limit float64) bool {
	if f.Doubt != "" || f.Value < 0 || math.IsInf(f.Value, 0) {
		return false
	}
	if f.Better == "higher" {
		return f.Value >= limit
	}
	return f.Value <= limit
}

// These are the groups of the figures of a load.
const (
	GroupRecords   = "Throughput and records"
	GroupLatency   = "Latency"
	GroupConsumers = "Consumers"
	GroupFaults    = "Faults"
)

// LoadFigures lists the figures that a load measured.
func LoadFigures(r *loadgen.Result) (list []LoadFigure) {
	group := GroupRecords
	add := func(name, unit, better, title string, v float64) {
		list = append(list, LoadFigure{Unit: record.Unit{Name: name, Unit: unit, Better: better}, Group: group,
			Title: title, Value: v, Doubt: doubt(r, name)})
	}
	count := func(name, better, title string, n *int64) {
		if n != nil {
			add(name, "records", better, title, float64(*n))
		}
	}
	add("throughput", "records/s", "higher", "throughput", r.MsgsPerS)
	add("bandwidth", "MB/s", "higher", "keys and values", r.BytesPerS/1e6)
	if requested := requestedRate(r); requested > 0 {
		add("rate", "share", "higher", "share of the requested rate", acceptedRate(r)/requested)
	}
	if r.Detail.Mode != ModeRead && r.Detail.Mode != ModeConsume {
		count("sent", "", "sent", &r.Sent)
		count("acked", "", "acknowledged", &r.Acked)
		count("errors", "lower", "failed or unknown", new(failedRecords(r)))
	}
	if t := r.Detail.Transactions; t != nil {
		add("committed", "transactions", "", "committed", float64(t.Committed))
		add("aborted", "transactions", "", "aborted", float64(t.Aborted))
		add("undecided", "transactions", "lower", "commits with an unknown outcome", float64(t.Unknown))
	}
	count("consumed", "", "consumed", r.Consumed)
	for i, n := range []*int64{r.Lost, r.Duplicated, r.Reordered, r.Corrupted} {
		count(harms[i], "lower", harms[i], n)
	}
	add("throttled", "ns", "lower", "throttled by a quota", float64(r.Throttled))
	add("client_cpu", "ns", "lower", "CPU time of the generator", r.ClientCPUS*1e9)
	group = GroupLatency
	for _, latency := range []struct {
		prefix, title string
		quantiles     *loadgen.Quantiles
	}{{"response_", "response ", r.Response}, {"e2e_", "end-to-end ", r.E2E},
		{"cluster_", "at the cluster ", r.Detail.AtCluster}} {
		for _, name := range quantileNames {
			if q := latency.quantiles; q != nil {
				add(latency.prefix+name, "ns", "lower", latency.title+name, float64(Quantile(q, name)))
			}
		}
	}
	return slices.Concat(list, faultFigures(r.Detail.Faults), consumerFigures(r.Detail.Consumption))
}

// doubt says why a figure of the records or of the latencies cannot be taken as measured, or returns "".
func doubt(r *loadgen.Result, name string) string {
	d := &r.Detail
	kind, quantile, _ := strings.Cut(name, "_")
	isLatency := kind == "response" || kind == "e2e" || kind == "cluster"
	beyond := 1 - percentileOf(quantile)/100 // the share of the records that a quantile omits
	switch due := dueRecords(r); {
	case isLatency && float64(d.Censored) > beyond*float64(due): // Such a record is later than any limit.
		return fmt.Sprintf("%d of %d records were never acknowledged", d.Censored, due)
	case kind == "e2e" && d.Consumption != nil && float64(d.Consumption.FromFuture) > beyond*float64(d.Confirmed):
		return fmt.Sprintf("%d records had a timestamp in the future, so the clocks differ", d.Consumption.FromFuture)
	case slices.Contains(harms, kind) && d.Verification != nil && d.Verification.Unchecked > 0:
		return fmt.Sprintf("%d records were not checked", d.Verification.Unchecked)
	}
	return ""
}

// faultFigures lists the worst effects of the faults. A figure is missing unless all faults that ran have it.
func faultFigures(faults []loadgen.FaultResult) (list []LoadFigure) {
	ran := slices.DeleteFunc(slices.Clone(faults), func(f loadgen.FaultResult) bool { return f.Undo || !f.Ran })
	add := func(name, title string, of func(*loadgen.FaultResult) (_ *time.Duration, cutOff bool)) {
		figure := LoadFigure{Unit: record.Unit{Name: name, Unit: "ns", Better: "lower"}, Group: GroupFaults,
			Title: title}
		for i := range ran {
			value, cutOff := of(&ran[i])
			if value == nil {
				return
			}
			figure.Value = max(figure.Value, float64(*value))
			if cutOff {
				figure.Doubt = "the outage had not ended when the load did"
			}
		}
		if len(ran) > 0 {
			list = append(list, figure)
		}
	}
	add("outage", "longest outage",
		func(f *loadgen.FaultResult) (*time.Duration, bool) { return f.Outage, f.OutageCutOff })
	add("client-outage", "longest outage for the clients",
		func(f *loadgen.FaultResult) (*time.Duration, bool) { return f.ClientOutage, f.ClientOutageCutOff })
	add("recovery", "longest recovery",
		func(f *loadgen.FaultResult) (*time.Duration, bool) { return f.Recovery, false })
	add("in-sync", "longest time until all replicas were in sync",
		func(f *loadgen.FaultResult) (*time.Duration, bool) { return f.InSync, false })
	return list
}

func consumerFigures(c *loadgen.Consumption) (list []LoadFigure) {
	if c == nil {
		return nil
	}
	add := func(name, unit, better, title string, v float64) {
		list = append(list, LoadFigure{Unit: record.Unit{Name: name, Unit: unit, Better: better}, Group: GroupConsumers,
			Title: title, Value: v})
	}
	add("lag", "records", "lower", "highest lag", float64(c.LagMax))
	if c.Groups > 0 {
		add("groups", "groups", "", "groups per topic", float64(c.Groups))
		add("pauses", "pauses", "lower", "rebalance pauses", float64(c.Pauses))
		add("pause_max", "ns", "lower", "longest rebalance pause", float64(c.PauseMax))
		add("redelivered", "records", "lower", "delivered again", float64(c.Redelivered))
	}
	if b := c.Backlog; b != nil {
		add("backlog", "records", "", "backlog", float64(b.Records))
		add("backlog_build", "ns", "", "time to build the backlog", float64(b.Build))
		if b.Drained {
			add("backlog_drain", "ns", "lower", "time to drain the backlog", float64(b.Drain))
		}
		add("backlog_read", "records/s", "higher", "read rate while draining", b.ReadPerS)
	}
	return list
}

// acceptedRate returns the throughput of a load, including the records of transactions that were not committed.
func acceptedRate(r *loadgen.Result) float64 {
	if t := r.Detail.Transactions; t != nil && r.Detail.Window > 0 {
		return r.MsgsPerS + float64(t.Excluded)/r.Detail.Window.Seconds()
	}
	return r.MsgsPerS
}

// These are the values of loadgen.Detail.Mode for `dyno load --read` and for a load without producers.
const ModeRead, ModeConsume = "read", "consume"

// LoadSettings returns the effective configuration of a load.
func LoadSettings(r *loadgen.Result) map[string]any {
	settings, _ := r.Detail.Config.(map[string]any) // A damaged result has no settings.
	return settings
}

// requestedRate returns the records/s that were due in the measurement window, or 0 if the load had no schedule. If the
// arrivals are random or the rate varies, that rate differs from the configured rate. The due records are then
// counted, provided that the length of the schedule is known.
func requestedRate(r *loadgen.Result) float64 {
	var c struct {
		Rate         float64
		Profile      loadgen.Profile
		Duration     time.Duration `json:"duration_ns"`
		UntilSteady  bool          `json:"until_steady"`
		UntilStopped bool          `json:"until_stopped"`
	}
	d := &r.Detail
	if raw, err := json.Marshal(d.Config); err != nil || json.Unmarshal(raw, &c) != nil {
		return 0
	}
	due := dueRecords(r)
	if r.Response == nil { // At acks 0, no record is censored.
		due += d.Unsent + failedRecords(r)
	}
	constantRate := c.Profile.Arrivals == loadgen.Uniform && c.Profile.Curve == nil
	endedEarly := d.Interrupted || d.Failure != "" || d.Stopped != ""
	hasBacklog := d.Consumption != nil && d.Consumption.Backlog != nil
	switch {
	case c.Rate == 0 || constantRate || due == 0:
		return c.Rate
	case (endedEarly || c.UntilStopped) && d.Window > 0:
		return float64(due) / d.Window.Seconds()
	case c.Duration == 0 || c.UntilSteady || hasBacklog:
		return c.Rate
	}
	return float64(due) / c.Duration.Seconds()
}

// dueRecords returns the number of records that were due in the measurement window.
func dueRecords(r *loadgen.Result) int64 {
	due := r.Detail.Confirmed + r.Detail.Censored
	if t := r.Detail.Transactions; t != nil {
		due += t.Excluded
	}
	return due
}

// FindFigure returns the figure with the given name.
func FindFigure(figures []LoadFigure, name string) (LoadFigure, bool) {
	if i := slices.IndexFunc(figures, func(f LoadFigure) bool { return f.Name == name }); i >= 0 {
		return figures[i], true
	}
	return LoadFigure{}, false
}

// String formats the value with its unit. A share is rounded down, so that it never seems to meet a limit that it
// missed.
func (f LoadFigure) String() string {
	switch unit := f.Unit.Unit; {
	case unit == "ns" && f.Group == GroupLatency:
		return Milliseconds(f.Value)
	case unit == "ns":
		return Seconds(f.Value)
	case unit == "share":
		return strconv.FormatFloat(math.Floor(f.Value*1e4)/1e4, 'f', -1, 64)
	case f.Value == 1 && !strings.Contains(unit, "/"):
		return "1 " + strings.TrimSuffix(unit, "s")
	default:
		return Grouped(f.Value) + " " + unit
	}
}

// Milliseconds formats a time in ns. A load's report gives every latency in this unit.
func Milliseconds(ns float64) string {
	return strconv.FormatFloat(math.Round(ns/1e3)/1e3, 'f', -1, 64) + " ms"
}

// Seconds formats a time in ns. A load's report gives every other length of time in this unit.
func Seconds(ns float64) string {
	return strconv.FormatFloat(math.Round(ns/1e6)/1e3, 'f', -1, 64) + " s"
}

// TimeWord formats a time in ns as milliseconds, or as seconds if the time is at least 1 s.
func TimeWord(ns float64) string {
	if ns >= 1e9 {
		return Seconds(ns)
	}
	return Milliseconds(ns)
}
