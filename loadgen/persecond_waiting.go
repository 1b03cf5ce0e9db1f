package loadgen

import (
	"maps"
	"slices"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// A histogram shows a record only once the record has an outcome. The live figures also count the records that are
// still waiting, by their age, so that a hung broker shows while it hangs.

// ages counts things by their age in whole milliseconds.
type ages map[int64]int64

func (a ages) note(ns int64) { a[ns/1e6]++ }

func (a ages) add(more ages) {
	for ms, n := range more {
		a[ms] += n
	}
}

// above returns how many ages certainly exceed the limit.
func (a ages) above(limit time.Duration) (sum int64) {
	for ms, n := range a {
		if time.Duration(ms)*time.Millisecond > limit {
			sum += n
		}
	}
	return sum
}

// percentile returns 0 if a is empty.
func (a ages) percentile(percentile float64) time.Duration {
	left := float64(a.above(-1)) * percentile / 100
	for _, ms := range slices.Sorted(maps.Keys(a)) {
		left -= float64(a[ms])
		if left <= 0 {
			return time.Duration(ms) * time.Millisecond
		}
	}
	return 0
}

// waiting describes the records of a process that have no outcome yet.
type waiting struct {
	Ages    ages          // of the records of the timed window, since their scheduled times
	Oldest  time.Duration // including the records of the warm-up
	Blocked bool          // a sender has no free record buffer
}

// findWaiting looks through the record buffers of all producers.
func (l *load) findWaiting() (w waiting) {
	if !l.cfg.watched() {
		return w
	}
	now := l.clk.now()
	w.Ages = ages{}
	for _, p := range l.producers {
		free := p.free.len()
		w.Blocked = w.Blocked || free <= len(p.slots)/8
		for i, left := 0, len(p.slots)-free; i < len(p.slots) && left > 0; i++ {
			if intended := p.slots[i].waiting.Load(); intended != 0 && intended <= now {
				left, w.Oldest = left-1, max(w.Oldest, time.Duration(now-intended))
				if intended >= l.win.warmEnd && l.cfg.Acks != AcksNone {
					w.Ages.note(now - intended)
				}
			}
		}
	}
	return w
}

// watched reports whether anything uses the ages of the waiting records.
func (c *Config) watched() bool { return c.Events || c.watches }

// withWaiting returns the latest second's response times together with the ages of the waiting records. It returns nil
// unless a record has been waiting for longer than any response took.
func (t *tally) withWaiting() *hdr.Histogram {
	answered := t.scratch[seriesResponse]
	if t.waiting.above(time.Duration(answered.Max())) == 0 {
		return nil
	}
	h := newHist()
	h.Merge(answered)
	for ms, n := range t.waiting {
		_ = h.RecordValues(min(ms*1e6, histHigh), n) // the value is within the histogram's range
	}
	return h
}

// higher returns the higher value of each quantile. Either argument may be nil.
func higher(a, b *Quantiles) *Quantiles {
	if a == nil {
		return b
	} else if b == nil {
		return a
	}
	return &Quantiles{max(a.P50, b.P50), max(a.P90, b.P90), max(a.P99, b.P99), max(a.P999, b.P999), max(a.Max, b.Max)}
}

// liveState holds what the live figures need from earlier seconds. The collector goroutine owns it.
type liveState struct {
	before, now moment
	readable    []readableAt // oldest first; at most readableMax
}

// moment is the state of a load at the end of a second.
type moment struct {
	at       int64
	waiting  ages
	consumed int64
}

// readableAt says how many records the consumers could have read at a time, summed over all groups.
type readableAt struct{ at, records int64 }

// readableMax limits the age that the live figures can give an unread record to an hour.
const readableMax = 3600

func (l *liveState) advance(now moment, lag int64) {
	l.before, l.now = l.now, now
	for len(l.readable) > 0 && l.readable[0].records <= l.before.consumed || len(l.readable) >= readableMax {
		l.readable = l.readable[1:]
	}
	for i := len(l.readable) - 1; i >= 0 && l.readable[i].records > now.consumed+lag; i-- {
		l.readable[i].records = now.consumed + lag // for example, a transaction was aborted
	}
	l.readable = append(l.readable, readableAt{now.at, now.consumed + lag})
}

// unreadAbove returns a lower bound on the records that had been unread for longer than the limit at a moment.
func (l *liveState) unreadAbove(m moment, limit time.Duration) (n int64) {
	for _, r := range l.readable {
		if time.Duration(m.at-r.at) > limit {
			n = max(0, r.records-m.consumed)
		}
	}
	return n
}

// unreadAge returns a lower bound on the age of the oldest unread record.
func (l *liveState) unreadAge() time.Duration {
	for _, r := range l.readable {
		if r.records > l.now.consumed {
			return time.Duration(l.now.at - r.at)
		}
	}
	return 0
}

// countUnread adds the records that were already unread a second ago to a histogram, by their age.
func (l *liveState) countUnread(h *hdr.Histogram) {
	counted := l.now.consumed
	for _, r := range l.readable {
		if age := l.now.at - r.at; r.records > counted && age > 0 {
			_ = h.RecordValues(min(age, histHigh), r.records-counted) // the value is within the histogram's range
			counted = r.records
		}
	}
}
