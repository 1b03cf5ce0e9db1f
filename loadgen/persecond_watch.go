package loadgen

import (
	"sync"
	"time"
)

// Second describes a running load after one of its seconds; see Config.Watch.
type Second struct {
	Length time.Duration
	Timed  bool // the second belongs to the timed window

	// Due counts the records that were sent in this second. If a sender was blocked, it counts the records that the
	// configured rate calls for.
	Due, Acked, Errors int64
	// AllErrors counts the records that have failed or have an unknown outcome since the start.
	AllErrors int64
	Lag       int64
	// Silence is how long records have been waiting without any response. Unread is how long the consumers have had a
	// lag without receiving any record. Both count whole seconds after the first second without progress.
	Silence, Unread time.Duration

	s *session
}

// Percentile returns a percentile of this second's latency with the given name; see Result.Histogram. It returns false
// if no such latency was measured.
func (sec *Second) Percentile(name string, percentile float64) (time.Duration, bool) {
	for s, h := range sec.s.tally.scratch {
		if seriesNames[s] == name && h.TotalCount() > 0 {
			return time.Duration(h.ValueAtPercentile(percentile)), true
		}
	}
	return 0, false
}

// wait measures for how long something has been waiting without progress.
type wait struct{ since int64 }

// update is called at the end of each interval, and returns a lower bound on the length of the wait.
func (w *wait) update(now int64, waiting, progressed bool) time.Duration {
	if !waiting {
		w.since = 0
		return 0
	}
	if w.since == 0 || progressed {
		w.since = now
	}
	return time.Duration(now - w.since)
}

// watch calls Config.Watch after an interval.
func (s *session) watch(iv *interval) {
	if s.cfg.Watch == nil {
		return
	}
	sum, end := &s.tally.sum, s.end.Load()
	running := s.sending.Err() == nil && !s.draining.Load() && (end == 0 || iv.EndNs <= end)
	sec := &Second{Length: time.Duration(iv.EndNs - iv.StartNs), Timed: running && iv.StartNs >= s.warmEnd, s: s,
		Due: iv.Sent, Acked: iv.Acked, Errors: iv.Failed + iv.Unknown, AllErrors: sum.Failed + sum.Unknown,
		Lag: s.lag()}
	if s.backlog != nil && s.steered.Paused {
		sec.Lag = 0
	}
	sec.Silence = s.silence.update(iv.EndNs, sum.answered() < s.crew.totals().Sent, sec.Acked+sec.Errors > 0)
	sec.Unread = s.unread.update(iv.EndNs, sec.Lag > 0, iv.Consumed > 0)
	if iv.Backpressure > 0 || iv.Sent == 0 && sec.Silence > 0 {
		sec.Due = max(sec.Due, int64(s.cfg.Rate*sec.Length.Seconds()))
	}
	if why := s.cfg.Watch(sec); why != "" && running {
		s.stopped.Store(&why)
		s.stop()
	}
}

// liveFindings is what the live verification has found so far.
type liveFindings struct {
	Read, Duplicated, Reordered, Corrupted, Truncated int64
	// Gaps counts the records that the consumers have passed without finding them. That includes the records that were
	// never stored or committed.
	Gaps int64
}

func (f *liveFindings) add(o liveFindings, sign int64) {
	*f = liveFindings{f.Read + sign*o.Read, f.Duplicated + sign*o.Duplicated, f.Reordered + sign*o.Reordered,
		f.Corrupted + sign*o.Corrupted, f.Truncated + sign*o.Truncated, f.Gaps + sign*o.Gaps}
}

// findingsBoard sums up the findings of the auditors of a process.
type findingsBoard struct {
	mu  sync.Mutex
	sum liveFindings // guarded by mu
}

func (b *findingsBoard) get() liveFindings {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sum
}

// publish makes the auditor's findings visible during the run.
func (a *auditor) publish() {
	v, board := &a.v, &a.load.found
	now := liveFindings{v.Read, v.Duplicated, v.Reordered, v.Corrupted + v.WrongCRC + v.Retimed, v.Truncated, a.gaps}
	board.mu.Lock()
	defer board.mu.Unlock()
	board.sum.add(now, 1)
	board.sum.add(a.published, -1)
	a.published = now
}
