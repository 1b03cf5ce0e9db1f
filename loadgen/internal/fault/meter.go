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
	Commands      Times
	Sending       bool           // the load ran for the whole second
	Ended         int64          // when the load stopped sending, unless Sending is set
	Response, E2E *hdr.Histogram // of the records that completed
	// Waiting is the age of the oldest record without an outcome, and Unread is the age of the oldest unread record.
	Waiting, Unread time.Duration
	Busy            []bool // by command: the command is still running
}

// Meter measures the effect of each command. One goroutine owns it.
type Meter struct {
	handedOver    func(partition int32) int64
	commands      Times
	effects       []effect
	response, e2e baseline
	seconds       int
}

// baseline holds the latencies of the latest undisturbed seconds.
type baseline struct{ older, newer *hdr.Histogram }

func newHistogram() *hdr.Histogram { return hdr.New(1_000, int64(10*time.Minute), 3) }

func (b *baseline) all() *hdr.Histogram {
	all := newHistogram()
	all.Merge(b.older)
	all.Merge(b.newer)
	return all
}

// limit returns the p99 and the highest p99 that is normal. The p99 is nil if nothing was measured.
func (b *baseline) limit() (*time.Duration, time.Duration) {
	if before := p99(b.all()); before != nil {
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
	disturbed, since     *hdr.Histogram
	outage, clientOutage longest
	until                int64 // the end of the last disturbance; 0 if there was none
	recovered            bool  // a whole normal second has followed
	calm                 int   // normal seconds since the last disturbance and the end of the command
}

// longest is the longest outage so far.
type longest struct {
	length time.Duration
	cutOff bool // an unusual outage lasted until the load stopped sending
	// failing means that an outage has ended with a failure, and no second without a failure has followed.
	failing bool
}

func (l *longest) isCutOff() bool { return l.cutOff || l.failing }

func (l *longest) note(span Span, hasFailed bool, sec *Second, usual time.Duration) {
	l.length = max(l.length, span.length())
	l.failing = l.failing || hasFailed
	lastedUntilStop := !sec.Sending && span.To >= sec.Ended
	if lastedUntilStop && span.length() > usual {
		l.cutOff = true
	}
}

// NewMeter returns a Meter for a number of commands. The callback returns when a partition last got a new leader, or 0.
func NewMeter(commands int, handedOver func(partition int32) int64) *Meter {
	return &Meter{handedOver: handedOver, effects: make([]effect, commands),
		response: baseline{newHistogram(), newHistogram()}, e2e: baseline{newHistogram(), newHistogram()}}
}

// noteOutages adds the outages of a command to its effect, and returns the longest that the clients have had.
func (m *Meter) noteOutages(e *effect, sec *Second, command int) (worst Span) {
	if len(sec.Responses) > 0 && sec.Responses.lastAbove(failed-1) == 0 {
		e.outage.failing, e.clientOutage.failing = false, false
	}
	for key, o := range sec.Outages {
		if key.Command != command {
			continue
		}
		atCluster := o.Span
		if key.Partition >= 0 {
			atCluster = o.atCluster(m.handedOver(key.Partition))
		}
		e.outage.note(atCluster, o.Failed, sec, e.limit)
		e.clientOutage.note(o.Span, o.Failed, sec, e.limit)
		if o.length() > worst.length() {
			worst = o.Span
		}
	}
	return worst
}

// isQuiet reports whether a second can belong to the baseline. A record that waits much longer than the records before
// it shows a stall, whereas a load may always be slow, for example because of a linger.
func (m *Meter) isQuiet(sec *Second) bool {
	if sec.Waiting < severe {
		return true
	}
	if usual := p99(m.response.all()); usual != nil {
		return sec.Waiting < 2**usual+margin
	}
	return sec.Response.TotalCount() > 0 && sec.Waiting < 2*time.Duration(sec.Response.Max())
}

// Add takes the next second.
func (m *Meter) Add(sec *Second) {
	m.commands = sec.Commands
	quiet := m.isQuiet(sec)
	for i, at := range m.commands {
		if at >= sec.To-sliceLength { // A second that has only just begun to see the command belongs to the baseline.
			break
		}
		e := &m.effects[i]
		if !e.begun {
			e.begun = true
			e.observed = true
			e.disturbed = newHistogram()
			e.since = newHistogram()
			e.before, e.limit = m.response.limit()
			_, e.e2eLimit = m.e2e.limit()
		}
		superseded := m.commands[m.commands.period(sec.To-1, 0)] > at
		outage := m.noteOutages(e, sec, m.commands.period(at, 0))
		e.tried = e.tried || len(sec.Responses) > 0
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
		b.newer.Merge(h)
		if m.seconds%baselineSeconds == 0 {
			b.older.Reset()
			b.older, b.newer = b.newer, b.older
		}
	}
}

// severeOtherwise reports whether records have failed since a time, or the consumers are severely late.
func (e *effect) severeOtherwise(sec *Second, at int64) bool {
	late, p := max(severe, e.e2eLimit), p99(sec.E2E)
	consumersLate := sec.Unread > late || p != nil && *p > late
	return sec.Responses.lastAbove(failed-1) > at || consumersLate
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
		e.until = until
		e.recovered = false
		e.calm = 0
	} else if sec.Sending && sec.From >= at && len(sec.Responses)+len(sec.Reads) > 0 { // silence proves nothing
		e.recovered = true
		e.calm++
		if busy {
			e.calm = 0
		}
		e.observed = e.calm < calmSeconds
	}
	e.during = p99(e.disturbed)
	if e.until == 0 {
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
		r.Before, r.During = e.before, e.during
		if responses && e.tried {
			r.Outage, r.OutageCutOff = &e.outage.length, e.outage.isCutOff()
			r.ClientOutage, r.ClientOutageCutOff = &e.clientOutage.length, e.clientOutage.isCutOff()
		}
		if e.recovered {
			r.Recovery = new(time.Duration(max(0, e.until-m.commands[i])))
		}
	}
}
