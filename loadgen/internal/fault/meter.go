package fault

import (
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

const (
	// A p99 is normal up to twice its value before the command, plus this margin.
	margin = 50 * time.Millisecond
	// After a failed record, or an outage or end-to-end p99 of this length, a load counts as disturbed however late
	// that happens. This is also the limit of a normal p99 if nothing was measured before the command.
	severe = 500 * time.Millisecond
	// calmSeconds ends the observation of a command. Later hiccups that are not severe have other causes.
	calmSeconds = 5
	// The figures before a command cover one to two times this number of seconds.
	baselineSeconds = 15
)

// Second describes a load after one of its seconds.
type Second struct {
	Span
	Signs
	Sending       bool           // the load ran for the whole second
	Response, E2E *hdr.Histogram // of the records that completed
	// Waiting is the age of the oldest record without an outcome, and Unread is the age of the oldest unread record.
	Waiting, Unread time.Duration
	Busy            []bool // by command: the command is still running
}

// Meter measures the effect of each command. One goroutine owns it.
type Meter struct {
	commands      Times
	effects       []effect
	response, e2e baseline
	seconds       int
}

// baseline holds the latencies of the latest undisturbed seconds.
type baseline struct{ older, newer *hdr.Histogram }

func newHistogram() *hdr.Histogram { return hdr.New(1_000, int64(10*time.Minute), 3) }

// limit returns the p99 and the highest p99 that is normal. The p99 is nil if nothing was measured.
func (b *baseline) limit() (*time.Duration, time.Duration) {
	all := newHistogram()
	all.Merge(b.older)
	all.Merge(b.newer)
	if before := p99(all); before != nil {
		return before, 2**before + margin
	}
	return nil, severe
}

func p99(h *hdr.Histogram) *time.Duration {
	if h == nil || h.TotalCount() == 0 {
		return nil
	}
	return new(time.Duration(h.ValueAtPercentile(99)))
}

// effect is the state of one command.
type effect struct {
	begun, observed bool
	tried           bool // a record has had an outcome since the command
	before, during  *time.Duration
	limit, e2eLimit time.Duration
	// disturbed holds the response times up to the last disturbed second, and since holds the later ones.
	disturbed, since *hdr.Histogram
	outage           time.Duration
	until            int64 // the end of the last disturbance; 0 if there was none
	recovered        bool  // a whole normal second has followed
	calm             int   // normal seconds since the last disturbance and the end of the command
}

// NewMeter returns a Meter for commands at the given times.
func NewMeter(commands Times) *Meter {
	return &Meter{commands: commands, effects: make([]effect, len(commands)),
		response: baseline{newHistogram(), newHistogram()}, e2e: baseline{newHistogram(), newHistogram()}}
}

// Add takes the next second.
func (m *Meter) Add(sec *Second) {
	quiet := sec.Waiting < severe
	for i, at := range m.commands {
		if at >= sec.To-sliceLength { // A second that has only just begun to see the command belongs to the baseline.
			break
		}
		e, outage := &m.effects[i], sec.Outages[m.commands.period(at, 0)]
		if !e.begun {
			e.begun, e.observed, e.disturbed, e.since = true, true, newHistogram(), newHistogram()
			e.before, e.limit = m.response.limit()
			_, e.e2eLimit = m.e2e.limit()
		}
		superseded := m.commands[m.commands.period(sec.To-1, 0)] > at
		e.outage, e.tried = max(e.outage, outage.length()), e.tried || len(sec.Responses) > 0
		if outage.length() >= max(severe, e.limit) || !superseded && e.severeOtherwise(sec, at) {
			e.observed = true
		} else if superseded && e.recovered {
			e.observed = false // the next command explains what follows
		}
		if e.observed {
			quiet = false
			e.add(sec, outage, at, sec.Busy[i])
		}
	}
	if quiet && sec.Response.TotalCount()+sec.E2E.TotalCount() > 0 {
		m.addBaseline(sec)
	}
}

func (m *Meter) addBaseline(sec *Second) {
	m.seconds++
	for b, h := range map[*baseline]*hdr.Histogram{&m.response: sec.Response, &m.e2e: sec.E2E} {
		if b.newer.Merge(h); m.seconds%baselineSeconds == 0 {
			b.older.Reset()
			b.older, b.newer = b.newer, b.older
		}
	}
}

// severeOtherwise reports whether records have failed since a time, or the consumers are severely late.
func (e *effect) severeOtherwise(sec *Second, at int64) bool {
	late, p := max(severe, e.e2eLimit), p99(sec.E2E)
	return sec.Responses.lastAbove(failed-1) > at || sec.Unread > late || p != nil && *p > late
}

// disturbedUntil returns when the load was last disturbed in a second, or 0.
func (e *effect) disturbedUntil(sec *Second, outage Span) int64 {
	if sec.Waiting > e.limit || sec.Unread > e.e2eLimit {
		return sec.To
	}
	until := sec.Responses.lastAbove(failed - 1)
	if p := p99(sec.Response); p != nil && *p > e.limit || outage.length() > e.limit {
		until = max(until, sec.Responses.lastAbove(e.limit))
	}
	if p := p99(sec.E2E); p != nil && *p > e.e2eLimit {
		until = max(until, sec.Reads.lastAbove(e.e2eLimit))
	}
	return until
}

func (e *effect) add(sec *Second, outage Span, at int64, busy bool) {
	e.since.Merge(sec.Response)
	if until := e.disturbedUntil(sec, outage); until > at {
		e.disturbed.Merge(e.since)
		e.since.Reset()
		e.until, e.recovered, e.calm = until, false, 0
	} else if sec.Sending && sec.From >= at && len(sec.Responses)+len(sec.Reads) > 0 { // silence proves nothing
		if e.recovered, e.calm = true, e.calm+1; busy {
			e.calm = 0
		}
		e.observed = e.calm < calmSeconds
	}
	if e.during = p99(e.disturbed); e.until == 0 {
		e.during = p99(e.since)
	}
}

// Fill stores the effects in the results of the commands. The last argument says that brokers respond to records.
func (m *Meter) Fill(results []Result, responses bool) {
	for i, e := range m.effects {
		r := &results[i]
		if !r.Ran || !e.begun {
			continue
		}
		if r.Before, r.During = e.before, e.during; responses && e.tried {
			r.Outage = &e.outage
		}
		if e.recovered {
			r.Recovery = new(time.Duration(max(0, e.until-m.commands[i])))
		}
	}
}
