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
	// Outages holds the longest outage that has ended, by the command in whose period it began, and by the partition.
	Outages map[OutageKey]Outage
	// Responses and Reads hold the slowest response and the slowest end-to-end latency of each 20 ms. They date a
	// recovery more precisely than the histogram of a second.
	Responses, Reads Peaks
}

// OutageKey identifies the outages of which only the longest matters.
type OutageKey struct {
	Command   int
	Partition int32 // the partition's index; -1 for all outages below briefOutage
}

// briefOutage is the length below which the partition of an outage does not matter, because the polls of the metadata
// are further apart.
const briefOutage = 100 * time.Millisecond

// Outage is a time in which a partition acknowledged nothing while a record was waiting.
type Outage struct {
	Span
	Attempt Attempt
	Failed  bool // the record has failed, so the outage has not ended
}

// Attempt describes the request that has ended an outage. A time is 0 if it is not known.
type Attempt struct {
	Sent        int64
	LastFailure int64 // of any request to the same broker
}

// atCluster returns the part of the outage that the client cannot have caused, given when the partition last got a
// new leader. The time from then until the client tried that leader is the client's, unless that leader has failed a
// request meanwhile.
func (o Outage) atCluster(handedOver int64) Span {
	tried := min(o.Attempt.Sent, o.To)
	during := o.From < handedOver && handedOver < tried
	if o.Failed || !during || o.Attempt.LastFailure >= handedOver {
		return o.Span
	}
	return Span{o.From, o.To - (tried - handedOver)}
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
	for key, outage := range o.Outages {
		s.noteOutage(key, outage)
	}
}

func (s *Signs) noteOutage(key OutageKey, outage Outage) {
	if outage.length() > s.Outages[key].length() {
		if s.Outages == nil {
			s.Outages = map[OutageKey]Outage{}
		}
		s.Outages[key] = outage
	}
}

// Partition follows the outcomes of one producer's records in one partition.
type Partition struct {
	heard   int64 // when the last record had its outcome
	failing int64 // since when all records have failed; 0 after an acknowledgement
}

// inFlight is how long before a command an outage may begin, and still count for that command.
const inFlight = 250 * time.Millisecond

// Outcome describes a record that was acknowledged or has failed.
type Outcome struct {
	Partition int32 // its index
	// The record was scheduled at Intended, could leave the client at Ready, and had its outcome at At.
	Intended, Ready, At int64
	Acked               bool
}

// Note adds an outcome to the signs. The callback returns Outage.Attempt, and is called only after a long wait.
func (p *Partition) Note(s *Signs, commands Times, o Outcome, attempt func() Attempt) {
	since := p.failing
	// After the last failure, the partition may have been idle but well.
	if since == 0 || o.Acked && o.Ready > p.heard {
		since = max(o.Ready, p.heard)
	}
	p.heard = o.At
	if o.Acked {
		p.failing = 0
		s.Responses.Note(o.At, time.Duration(o.At-o.Intended))
	} else {
		p.failing = since
		s.Responses.Note(o.At, failed)
	}
	// Most records follow each other too closely to be worth a search.
	if o.At-since < int64(time.Millisecond) || o.At <= commands[0] {
		return
	}
	key := OutageKey{Command: commands.period(since, inFlight), Partition: -1}
	outage := Outage{Span: Span{max(since, commands[key.Command]), o.At}, Failed: !o.Acked}
	if outage.length() >= briefOutage {
		key.Partition, outage.Attempt = o.Partition, attempt()
	}
	s.noteOutage(key, outage)
}
