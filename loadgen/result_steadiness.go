package loadgen

import (
	"fmt"
	"io"
	"slices"
	"time"

	"dyno/internal/timeseries"
)

const (
	// steadyForDefault is the default of Config.SteadyFor: how long performance must be steady before the run ends. A
	// shorter time is not enough, because caches and write buffers can inflate the throughput for tens of seconds.
	steadyForDefault = time.Minute
	// untilSteadyDefault is the default Duration of a run with UntilSteady.
	untilSteadyDefault = 10 * time.Minute
	// stableMin is the minimum number of 1 s intervals that a period needs to be reported as stable.
	stableMin = 10
	// A second counts as part of a throughput dip if its rate is below this share of the median rate.
	dipBelow = 0.8
	// latencyFloor is added to each latency before the steadiness test. A change of a fraction of a millisecond is then
	// ignored, even if it is large in relative terms.
	latencyFloor = float64(time.Millisecond)
)

// Steadiness describes how throughput and latency changed during the timed window, as a list of flat or drifting phases
// for each measure. All times count from the start of the window.
type Steadiness struct {
	// Throughput holds the phases of the acknowledged records/s. P50 and P99 hold the phases of the per-second response
	// time quantiles, in ns. They are empty at acks 0.
	Throughput []Phase `json:"throughput"`
	P50        []Phase `json:"response_p50"`
	P99        []Phase `json:"response_p99"`
	// Stable is the last period of at least 10 s in which throughput, P50 and P99 all neither shift nor drift. It is
	// nil if there is no such period.
	Stable *StablePhase `json:"last_stable"`
}

// Phase is a part of the timed window in which throughput or latency is either flat or drifts in one direction.
type Phase struct {
	From   time.Duration `json:"from_ns"`
	To     time.Duration `json:"to_ns"`
	Drifts bool          `json:"drifts"`
	// Start and End are the throughput or latency at the two ends of the phase. They are equal if the phase is flat.
	Start float64 `json:"start"`
	End   float64 `json:"end"`
}

// StablePhase holds the performance during a part of the timed window in which throughput and latency are steady.
type StablePhase struct {
	From time.Duration `json:"from_ns"`
	To   time.Duration `json:"to_ns"`
	// Final is true if the phase lasted until the timed window ended. Otherwise the performance was changing again at
	// the end, so this phase is not the steady state.
	Final     bool       `json:"final"`
	MsgsPerS  float64    `json:"msgs_per_s"`
	BytesPerS float64    `json:"bytes_per_s"`
	Response  *Quantiles `json:"response_ns"`
}

// seconds is a series of consecutive, complete one-second intervals of the timed window.
type seconds []interval

// timed returns the complete intervals of the timed window. It omits the warm-up and the final wait for responses.
func (t *tally) timed(warmEnd, end int64) seconds {
	list := t.intervals
	short := func(iv *interval) bool { return iv.EndNs-iv.StartNs <= int64(collectEvery)/2 }
	for len(list) > 0 && (list[0].StartNs < warmEnd || short(&list[0])) {
		list = list[1:]
	}
	for len(list) > 0 && (list[len(list)-1].EndNs > end+tickSlack || short(&list[len(list)-1])) {
		list = list[:len(list)-1]
	}
	return list
}

// tickSlack is how far an interval may extend past the end of the timed window and still count as the window's last
// second.
const tickSlack = int64(collectEvery) / 20

// rates returns the acknowledged records/s of each interval.
func (s seconds) rates() []float64 {
	rates := make([]float64, len(s))
	for i := range s {
		rates[i] = float64(max(0, s[i].Acked-s[i].Uncommitted)) / float64(s[i].EndNs-s[i].StartNs) * 1e9
	}
	return rates
}

// latencies returns one value for each interval: the given quantile of its response times, plus latencyFloor. It
// returns nil if no response was measured. An interval without responses takes the value of the next interval that has
// responses, because the records of that later interval were already waiting. If no later interval has responses, the
// last known value is used.
func (s seconds) latencies(quantile func(*Quantiles) int64) []float64 {
	var values []float64
	for i := range s {
		for q := higher(s[i].Response, s[i].Waiting); q != nil && len(values) <= i; {
			values = append(values, float64(quantile(q))+latencyFloor)
		}
	}
	for len(values) > 0 && len(values) < len(s) {
		values = append(values, values[len(values)-1])
	}
	return values
}

// verdicts holds the steadiness test results for throughput, p50 latency and p99 latency, in that order.
type verdicts [3]timeseries.Steadiness

func (s seconds) test() verdicts {
	each := collectEvery
	if len(s) > 0 {
		each *= time.Duration(s[0].seconds())
	}
	return verdicts{
		timeseries.ThroughputSteadiness(s.rates(), each),
		timeseries.LatencySteadiness(s.latencies(func(q *Quantiles) int64 { return q.P50 }), each),
		timeseries.LatencySteadiness(s.latencies(func(q *Quantiles) int64 { return q.P99 }), each),
	}
}

// steady reports whether throughput and latency are free of shifts and drifts.
func (v verdicts) steady() bool {
	return !slices.ContainsFunc(v[:], func(s timeseries.Steadiness) bool { return s.Known() && !s.Steady() })
}

// lastStable returns the last range of at least stableMin intervals in which throughput and latency are flat. The
// argument n is the total number of intervals. The result is 0, 0 if there is no such range.
func (v verdicts) lastStable(n int) (from, to int) {
	for to = n; to > 0 && v[0].Known(); to = from {
		level := true
		from = 0
		for _, series := range v {
			for _, p := range series.Phases {
				if p.From < to && to <= p.To {
					from, level = max(from, p.From), level && !p.Drifts
				}
			}
		}
		if level && to-from >= stableMin {
			return from, to
		}
	}
	return 0, 0
}

// levelFor reports whether throughput and latency have been flat for at least the duration d, up to now. It returns
// false while the throughput is in a dip, because the test cannot yet tell a short dip from the start of a permanent
// drop.
func (s seconds) levelFor(d time.Duration) bool {
	if len(s) < int(d/collectEvery) {
		return false
	}
	from, to := s.test().lastStable(len(s))
	if to < len(s) || to-from < int(d/collectEvery) {
		return false
	}
	rates := s[from:].rates()
	return rates[len(rates)-1] > dipBelow*timeseries.Median(rates)
}

// steadiness tests whether throughput and latency were steady in the timed window. The argument named origin is the
// start time of the window. The result is nil, nil if there are too few intervals.
func (s seconds) steadiness(origin int64, recordBytes float64) (*bool, *Steadiness) {
	v := s.test()
	if !v[0].Known() {
		return nil, nil
	}
	span := func(from, to int) (time.Duration, time.Duration) {
		return time.Duration(s[from].StartNs - origin), time.Duration(s[to-1].EndNs - origin)
	}
	phases := func(series timeseries.Steadiness, floor float64) []Phase {
		list := []Phase{}
		for _, p := range series.Phases {
			from, to := span(p.From, p.To)
			list = append(list, Phase{from, to, p.Drifts, max(0, p.Start-floor), max(0, p.End-floor)})
		}
		return list
	}
	out := &Steadiness{Throughput: phases(v[0], 0), P50: phases(v[1], latencyFloor), P99: phases(v[2], latencyFloor)}
	if from, to := v.lastStable(len(s)); to > 0 {
		p := &StablePhase{Final: to == len(s), Response: s[from:to].response()}
		p.From, p.To = span(from, to)
		for _, iv := range s[from:to] {
			p.MsgsPerS += float64(max(0, iv.Acked-iv.Uncommitted))
		}
		p.MsgsPerS /= (p.To - p.From).Seconds()
		p.BytesPerS = p.MsgsPerS * recordBytes
		out.Stable = p
	}
	return new(v.steady()), out
}

// The response method returns the response time quantiles over all intervals in s.
func (s seconds) response() *Quantiles {
	all := newHist()
	for i := range s {
		h, err := s[i].histogram(seriesResponse)
		if err != nil { // WriteDir reads the same histogram and reports the error
			return nil
		} else if h != nil {
			all.Merge(h)
		}
	}
	return QuantilesOf(all)
}

// levelSchedule reports whether the scheduled rate is the same in every second. Only such a run can be steady.
func (c *Config) levelSchedule() bool {
	p := &c.Profile
	switch {
	case c.Rate == 0:
		return true
	case p.Curve != nil || p.Arrivals == Step:
		return false
	case p.Arrivals == Burst:
		return time.Second%p.BurstPeriod == 0
	}
	return true
}

// testSteadiness tests whether throughput and latency were steady in the timed window, and stores the outcome in r.
func (s *session) testSteadiness(r *Result) {
	r.timed = s.tally.timed(s.warmEnd, s.sentUntil)
	if s.cfg.UntilSteady {
		r.SteadyReached = new(s.reachedSteady)
	}
	r.varies = !s.cfg.levelSchedule() || s.cfg.ConsumeOnly
	if r.varies {
		return
	}
	r.Detail.Steady = steadyState(r.timed.rates())
	r.Steady, r.Steadiness = r.timed.steadiness(s.warmEnd, float64(s.tally.sum.Bytes)/float64(max(r.Acked, 1)))
}

// Rates returns the acknowledged records/s of each whole second of the timed window.
func (r *Result) Rates() []float64 { return r.timed.rates() }

// writeSteadiness writes whether the timed window was steady and, if it was not, what changed and when.
func (r *Result) writeSteadiness(w io.Writer) {
	switch {
	case r.varies:
		fmt.Fprintln(w, "steady\tunknown: the schedule changes the rate")
	case r.Steady == nil:
		fmt.Fprintf(w, "steady\tunknown: the run is too short to tell (at least %v, more if noisy)\n",
			timeseries.SteadyMin)
	case *r.Steady:
		fmt.Fprintln(w, "steady\tyes: no shift or drift in throughput or latency")
	default:
		fmt.Fprintln(w, "steady\tnot steady: the figures of the whole window mix different phases")
		latency := func(ns float64) string { return formatRate(ns/1e6, 0) }
		writePhases(w, "throughput", "records/s", r.Steadiness.Throughput,
			func(v float64) string { return formatRate(v, 0) })
		writePhases(w, "response p50", "ms", r.Steadiness.P50, latency)
		writePhases(w, "response p99", "ms", r.Steadiness.P99, latency)
	}
	switch {
	case r.SteadyReached == nil:
	case *r.SteadyReached:
		p := r.Steadiness.Stable
		fmt.Fprintf(w, "until steady\treached: level for the last %.0f s\n", (p.To - p.From).Seconds())
	default:
		fmt.Fprintf(w, "until steady\tnever reached in %.0f s: raise --duration, or lower --steady-for\n",
			r.Detail.Window.Seconds())
	}
}

// writePhases writes one line for each phase of a throughput or latency series, unless the series is steady.
func writePhases(w io.Writer, name, unit string, phases []Phase, format func(float64) string) {
	if len(phases) == 1 && !phases[0].Drifts {
		return
	}
	for i, p := range phases {
		what := "level at " + format(p.Start)
		switch {
		case p.Drifts:
			what = fmt.Sprintf("drifts from %s to %s", format(p.Start), format(p.End))
		case i > 0 && !phases[i-1].Drifts:
			what = fmt.Sprintf("shifts from %s to %s", format(phases[i-1].End), format(p.Start))
		}
		fmt.Fprintf(w, "  %s\t%.0f s to %.0f s: %s %s\n", name, p.From.Seconds(), p.To.Seconds(), what, unit)
		name = ""
	}
}

// writeStable writes the last period of steady performance, if the timed window as a whole was not steady.
func (r *Result) writeStable(w io.Writer) {
	if r.Steady == nil || *r.Steady {
		return
	}
	p := r.Steadiness.Stable
	if p == nil {
		fmt.Fprintln(w, "last stable phase\tnone: run longer, for example with --until-steady")
		return
	}
	fmt.Fprintf(w, "last stable phase\t%s records/s, %s MB/s", formatRate(p.MsgsPerS, 0),
		formatRate(p.BytesPerS/1e6, 1))
	if p.Response != nil {
		fmt.Fprintf(w, ", p99 %s", ms(p.Response.P99))
	}
	fmt.Fprintf(w, " (%.0f s to %.0f s", p.From.Seconds(), p.To.Seconds())
	if !p.Final {
		fmt.Fprint(w, "; it did not last, so run longer")
	}
	fmt.Fprintln(w, ")")
}
