package timeline

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// EventsMax limits the number of events in a Log. Further events are only counted.
	EventsMax = 10_000
	// textBytesMax limits the text of an event, which may come from a broker.
	textBytesMax = 300
	// repeatWithin is how soon an occurrence must follow the previous one to belong to the same event. It exceeds the
	// client's longest pause between two retries.
	repeatWithin = 3 * time.Second
)

// Entry is an event in a Log. Its times are on the run's clock.
type Entry struct {
	Event
	// OfLeader says that the field Broker holds the index of a partition, whose leader is the broker involved. A
	// producer knows only the partition. The coordinator of the run follows the leaders.
	OfLeader bool
	// Known is when the producer last heard from the partition. The producer sends to the leader of that time until it
	// learns of a change.
	Known time.Duration
}

// Log collects events, and combines the occurrences that belong together. It is safe for concurrent use. The methods
// Note and Add of a nil *Log do nothing.
type Log struct {
	now func() int64

	mu      sync.Mutex
	entries []Entry       // guarded by mu
	latest  map[Entry]int // guarded by mu; the position of the last entry, by kind, broker and text
	dropped int64         // guarded by mu
}

// NewLog returns an empty log. The argument returns the time on the run's clock, in ns.
func NewLog(now func() int64) *Log { return &Log{now: now, latest: map[Entry]int{}} }

// Note adds an occurrence that begins now and has the given length. A negative broker id means NoBroker.
func (l *Log) Note(kind Kind, broker int32, length time.Duration, text string) {
	if l != nil {
		now := time.Duration(l.now())
		l.Add(Entry{Event: Event{kind, now, now + length, max(broker, NoBroker), text, 1}})
	}
}

// Add adds an entry, or extends the previous entry with the same kind, broker and text.
func (l *Log) Add(e Entry) {
	if l == nil {
		return
	}
	if len(e.Text) > textBytesMax {
		e.Text = strings.ToValidUTF8(e.Text[:textBytesMax], "")
	}
	key := e
	key.From = 0
	key.To = 0
	key.Count = 0
	key.Known = 0
	l.mu.Lock()
	defer l.mu.Unlock()
	if i, ok := l.latest[key]; ok && l.entries[i].absorb(&e.Event) {
		return
	}
	if len(l.entries) == EventsMax {
		l.dropped++
		return
	}
	l.latest[key] = len(l.entries)
	l.entries = append(l.entries, e)
}

// absorb adds an occurrence to the event, and returns true, if the two belong together.
func (e *Event) absorb(o *Event) bool {
	overlap := min(e.To, o.To) - max(e.From, o.From)
	own, other := e.To-e.From, o.To-o.From
	switch {
	case e.Kind != Stall && e.Kind != Rebalance:
		if overlap < -repeatWithin {
			return false
		}
		e.From, e.To = min(e.From, o.From), max(e.To, o.To)
	case 2*overlap < min(own, other): // The length of these events is a measurement, so it must not grow by a merger.
		return false
	case other > own:
		e.From, e.To = o.From, o.To
	}
	e.Count += o.Count
	return true
}

// Take empties the log. It returns the entries in the order of their start, and the number of dropped entries.
func (l *Log) Take() (entries []Entry, dropped int64) {
	if l == nil {
		return nil, 0
	}
	l.mu.Lock()
	entries, dropped = l.entries, l.dropped
	l.entries, l.dropped = nil, 0
	clear(l.latest)
	l.mu.Unlock()
	slices.SortStableFunc(entries, func(a, b Entry) int { return cmp.Compare(a.From, b.From) })
	return entries, dropped
}
