package scenario

import (
	"slices"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/stats"
)

const (
	// AdaptTime is the time that a cluster has to take the leaderships from a slow node.
	AdaptTime = 30 * time.Second
	// AdaptedRatio is the multiple of the quiet p99 up to which a cluster counts as adapted to a fault.
	AdaptedRatio = 2
	// inFlightTime is the end of the quiet phase, whose records may still be in flight when the fault begins.
	inFlightTime = 250 * time.Millisecond
	// unackedWait is the latency of a record that was never acknowledged. It is the delivery timeout of the load.
	unackedWait = time.Minute
)

// phases holds the proc.Monotonic times of one measurement, in ascending order.
type phases struct {
	quiet     int64 // the quiet phase begins
	begun     int64 // the fault begins
	ended     int64
	catching  int64 // records begin to reach the victim; 0 unless the measurement covers a catch-up
	recovered int64
	over      int64
}

// figures adds the latencies and the outage of a load to values, and returns the p99 of each second. A record belongs
// to the phase in which it was sent. The load does not say when the unacknowledged records were sent, so they count in
// every part of the fault.
func (t phases) figures(line *lab.Timeline, unacked int, values map[string]float64) (series []float64) {
	const second = int64(time.Second)
	p99 := func(from, to int64, unacked int) float64 {
		waits := append(line.Waits(from, to), slices.Repeat([]float64{float64(unackedWait)}, unacked)...)
		if len(waits) == 0 { // The client could not even queue a record.
			return float64(unackedWait)
		}
		return stats.Quantile(waits, 0.99)
	}
	from, to := t.begun, t.ended
	if t.catching > 0 {
		from, to = t.catching, t.recovered
	}
	quiet, fault := p99(t.quiet, t.begun-int64(inFlightTime), 0), p99(from, to, unacked)
	values[conclusion.ValueQuietP99], values[conclusion.ValueFaultP99] = quiet, fault
	values["p99_of_quiet"] = fault / quiet
	values["outage"], values["recovery"] = float64(line.Stall(t.begun, t.over)), float64(t.recovered-t.ended)
	if t.catching == 0 {
		values["first_of_quiet"] = p99(from, from+second, unacked) / quiet
		values["late_of_quiet"] = p99(from+min(int64(AdaptTime), (to-from)*2/3), to, unacked) / quiet
		adapted := from
		for adapted+second <= to && p99(adapted, to, unacked) > AdaptedRatio*quiet {
			adapted += second
		}
		values["adapted"] = float64(adapted - from)
	}
	seconds := (t.begun - t.quiet) / second
	values[conclusion.ValueQuietTime], values[conclusion.ValueFaultTime] = float64(seconds*second),
		float64(t.ended-t.begun)
	for at := t.begun - seconds*second; at+second <= t.over; at += second {
		series = append(series, p99(at, at+second, 0))
	}
	return series
}
