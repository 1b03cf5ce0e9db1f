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
}

// These are the groups of the figures of a load.
const (
	GroupRecords   = "Throughput and records"
	GroupLatency   = "Latency"
	GroupConsumers = "Consumers"
)

// LoadFigures lists the figures that a load measured.
func LoadFigures(r *loadgen.Result) (list []LoadFigure) {
	group := GroupRecords
	add := func(name, unit, better, title string, v float64) {
		list = append(list, LoadFigure{record.Unit{Name: name, Unit: unit, Better: better}, group, title, v})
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
	if r.Detail.Mode != ModeRead {
		count("sent", "", "sent", &r.Sent)
		count("acked", "", "acknowledged", &r.Acked)
		count("errors", "lower", "failed or unknown", new(r.Failed+r.Unknown))
	}
	if t := r.Detail.Transactions; t != nil {
		add("committed", "transactions", "", "committed", float64(t.Committed))
		add("aborted", "transactions", "", "aborted", float64(t.Aborted))
		add("undecided", "transactions", "lower", "commits with an unknown outcome", float64(t.Unknown))
	}
	count("consumed", "", "consumed", r.Consumed)
	for i, n := range []*int64{r.Lost, r.Duplicated, r.Reordered, r.Corrupted} {
		count(faults[i], "lower", faults[i], n)
	}
	add("throttled", "ns", "lower", "throttled by a quota", float64(r.Throttled))
	add("client_cpu", "ns", "lower", "CPU time of the generator", r.ClientCPUS*1e9)
	group = GroupLatency
	for i, q := range []*loadgen.Quantiles{r.Response, r.E2E} {
		for _, name := range quantileNames {
			if q != nil {
				add([]string{"response_", "e2e_"}[i]+name, "ns", "lower",
					[]string{"response ", "end-to-end "}[i]+name, float64(Quantile(q, name)))
			}
		}
	}
	group = GroupConsumers
	c := r.Detail.Consumption
	if c == nil {
		return list
	}
	count("lag", "lower", "highest lag", &c.LagMax)
	if c.Groups > 0 {
		add("groups", "groups", "", "groups per topic", float64(c.Groups))
		add("pauses", "pauses", "lower", "rebalance pauses", float64(c.Pauses))
		add("pause_max", "ns", "lower", "longest rebalance pause", float64(c.PauseMax))
		count("redelivered", "lower", "delivered again", &c.Redelivered)
	}
	if b := c.Backlog; b != nil {
		count("backlog", "", "backlog", &b.Records)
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

// ModeRead is the value of loadgen.Detail.Mode for `dyno load --read`.
const ModeRead = "read"

// LoadSettings returns the effective configuration of a load.
func LoadSettings(r *loadgen.Result) map[string]any {
	settings, _ := r.Detail.Config.(map[string]any) // A damaged result has no settings.
	return settings
}

// requestedRate returns the records/s that were due in the measurement window, or 0 if the load had no schedule. If the
// arrivals are random, come in bursts or ramp up, that rate differs from the configured rate. The due records are then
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
	due := d.Confirmed + d.Censored
	if d.Transactions != nil {
		due += d.Transactions.Excluded
	}
	if r.Response == nil { // At acks 0, no record is censored.
		due += d.Unsent + r.Failed + r.Unknown
	}
	switch {
	case c.Rate == 0 || c.Profile.Arrivals == loadgen.Uniform || due == 0:
		return c.Rate
	case (d.Interrupted || d.Failure != "" || d.Stopped != "" || c.UntilStopped) && d.Window > 0:
		return float64(due) / d.Window.Seconds()
	case c.Duration == 0 || c.UntilSteady || d.Consumption != nil && d.Consumption.Backlog != nil:
		return c.Rate
	}
	return float64(due) / c.Duration.Seconds()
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
	case unit == "ns":
		return TimeWord(f.Value)
	case unit == "share":
		return strconv.FormatFloat(math.Floor(f.Value*1e4)/1e4, 'f', -1, 64)
	case f.Value == 1 && !strings.Contains(unit, "/"):
		return "1 " + strings.TrimSuffix(unit, "s")
	default:
		return Grouped(f.Value) + " " + unit
	}
}

// TimeWord formats a time in ns as milliseconds, or as seconds if the time is at least 1 s.
func TimeWord(ns float64) string {
	unit, micros := "ms", 1e3
	if ns >= 1e9 {
		unit, micros = "s", 1e6
	}
	return fmt.Sprint(strconv.FormatFloat(math.Round(ns/micros)/1e3, 'f', -1, 64), " ", unit)
}
