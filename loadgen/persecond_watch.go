package loadgen

import "time"

// Second describes a running load after one of its seconds; see Config.Watch.
type Second struct {
	Length time.Duration
	Timed  bool // the second belongs to the timed window

	// Due counts the records whose acknowledgement was due in this second, given the usual response time. If a sender
	// was blocked, it includes the records that the schedule calls for.
	Due, Acked, Errors int64
	// AllErrors counts the records that have failed or have an unknown outcome since the start.
	AllErrors int64
	Lag       int64
	// Silence is the age of the oldest record without an outcome. Unread is a lower bound, in whole seconds, on the age
	// of the oldest record that the consumers have yet to read.
	Silence, Unread time.Duration

	s *session
}

// Percentile returns a percentile of this second's latency with the given name; see Result.Histogram. It returns false
// if no such latency was measured. Waiting records count by their age if that raises the response time.
func (sec *Second) Percentile(name string, percentile float64) (took time.Duration, measured bool) {
	t := sec.s.tally
	for s, h := range t.scratch {
		if seriesNames[s] == name && h.TotalCount() > 0 {
			took, measured = time.Duration(h.ValueAtPercentile(percentile)), true
		}
	}
	if name == seriesNames[seriesResponse] && t.live != nil {
		return max(took, time.Duration(t.live.ValueAtPercentile(percentile))), true
	}
	return took, measured
}

// Misses reports whether this second exceeds a limit on a percentile of the latency named response or e2e. Each record
// counts once, as in the result: as late in the second in which it fails or outlasts the limit, and otherwise in the
// second in which it completes. The second result is false if this second says nothing about the limit.
func (sec *Second) Misses(name string, percentile float64, limit time.Duration) (missed, measured bool) {
	live, e2e := &sec.s.live, name == seriesNames[seriesE2E]
	h, copies := sec.s.tally.scratch[seriesResponse], int64(1)
	if e2e {
		h, copies = sec.s.tally.scratch[seriesE2E], sec.s.cfg.readsEach()
	}
	overdue := func(m moment) int64 {
		if e2e {
			return copies*m.waiting.above(limit) + live.unreadAbove(m, limit)
		}
		return m.waiting.above(limit)
	}
	var slow int64
	for _, bar := range h.Distribution() {
		if bar.From > int64(limit) {
			slow += bar.Count
		}
	}
	timely := h.TotalCount() - slow
	if e2e {
		slow += copies * sec.Errors
	}
	late := max(slow+overdue(live.now)-overdue(live.before), 0)
	if stuck := overdue(live.now) > 0 || sec.Silence > limit; stuck && (timely == 0 || percentile == 100) {
		return true, true
	} else if timely == 0 && slow > 0 {
		return true, true
	}
	return float64(late) > (1-percentile/100)*float64(late+timely), late+timely > 0
}

// watch calls Config.Watch after an interval.
func (s *session) watch(iv *interval) {
	if s.cfg.Watch == nil {
		return
	}
	sum, running := &s.tally.sum, s.running(iv)
	sec := &Second{Length: time.Duration(iv.EndNs - iv.StartNs), Timed: running && iv.StartNs >= s.warmEnd, s: s,
		Due: s.due(iv), Acked: iv.Acked, Errors: iv.Failed + iv.Unknown, AllErrors: sum.Failed + sum.Unknown,
		Lag: s.liveLag(), Silence: s.tally.oldest, Unread: s.live.unreadAge()}
	if why := s.cfg.Watch(sec); why != "" && running {
		s.stopped.Store(&why)
		s.stop()
	}
}

// due returns the value of Second.Due.
func (s *session) due(iv *interval) int64 {
	due := iv.Sent
	if s.cfg.Rate > 0 && (iv.Backpressure > 0 || s.tally.blocked) {
		a := newArrivals(s.cfg, 0)
		each := a.countBy(float64(iv.EndNs-s.start)) - a.countBy(float64(iv.StartNs-s.start))
		due = max(due, int64(each*float64(s.cfg.Producers)))
	}
	usual := 2 * time.Duration(s.tally.total[seriesResponse].ValueAtPercentile(10))
	onTheirWay := func(m moment) int64 { return m.waiting.above(-1) - m.waiting.above(usual) }
	return max(0, due-onTheirWay(s.live.now)+onTheirWay(s.live.before))
}
