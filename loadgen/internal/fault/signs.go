package fault

import (
	"math"
	"time"
)

// Span is the time from From to To.
type Span struct{ From, To int64 }

func (s Span) length() time.Duration { return time.Duration(s.To - s.From) }

// Signs holds what some clients have noticed in about one second.
type Signs struct {
	// Outages holds the longest outage that has ended, by the command in whose period it began.
	Outages map[int]Span
	// Responses and Reads hold the slowest response and the slowest end-to-end latency of each 20 ms. They date a
	// recovery more precisely than the histogram of a second.
	Responses, Reads Peaks
}

// Peaks is a list of the slowest records of short slices of time.
type Peaks []Peak

// Peak is a record's latency and the time at which the record completed.
type Peak struct {
	At   int64
	Took time.Duration
}

const (
	sliceLength = int64(20 * time.Millisecond)
	// failed is the latency of a record that was never acknowledged.
	failed = time.Duration(math.MaxInt64)
)

// Note adds a record that has completed.
func (p *Peaks) Note(at int64, took time.Duration) {
	if n := len(*p); n == 0 || (*p)[n-1].At/sliceLength != at/sliceLength {
		*p = append(*p, Peak{at, took})
	} else if took >= (*p)[n-1].Took {
		(*p)[n-1] = Peak{at, took}
	}
}

// lastAbove returns when the last record with a latency above the limit completed, or 0.
func (p Peaks) lastAbove(limit time.Duration) (at int64) {
	for _, peak := range p {
		if peak.Took > limit {
			at = max(at, peak.At)
		}
	}
	return at
}

// Add adds the signs of other clients.
func (s *Signs) Add(o *Signs) {
	s.Responses, s.Reads = append(s.Responses, o.Responses...), append(s.Reads, o.Reads...)
	for command, outage := range o.Outages {
		s.noteOutage(command, outage)
	}
}

func (s *Signs) noteOutage(command int, outage Span) {
	if outage.length() > s.Outages[command].length() {
		if s.Outages == nil {
			s.Outages = map[int]Span{}
		}
		s.Outages[command] = outage
	}
}

// Partition follows the outcomes of one producer's records in one partition.
type Partition struct {
	heard   int64 // when the last record had its outcome
	failing int64 // since when all records have failed; 0 after an acknowledgement
}

// inFlight is how long before a command an outage may begin, and still count for that command.
const inFlight = 250 * time.Millisecond

// Note adds the outcome of a record to the signs. The record was scheduled at intended, and could leave at ready.
func (p *Partition) Note(s *Signs, commands Times, intended, ready, now int64, acked bool) {
	since := p.failing
	if since == 0 || acked && ready > p.heard { // After the last failure, the partition may have been idle but well.
		since = max(ready, p.heard)
	}
	if p.heard = now; acked {
		p.failing = 0
		s.Responses.Note(now, time.Duration(now-intended))
	} else {
		p.failing = since
		s.Responses.Note(now, failed)
	}
	// Most records follow each other too closely to be worth a search.
	if now-since >= int64(time.Millisecond) && now > commands[0] {
		command := commands.period(since, inFlight)
		s.noteOutage(command, Span{max(since, commands[command]), now})
	}
}
