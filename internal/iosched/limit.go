package iosched

import (
	"math"
	"time"
)

const (
	// The rates are in bytes per second.
	rateMin, rateInitial, rateMax = 1e6, 32e6, 1e11

	windowLength = 100 * time.Millisecond
	// stallMin is the delay within one window from which the window counts as stalled.
	stallMin = 5 * time.Millisecond
	// Stalls are blamed on the limit after cutWindows windows if work has waited for tokens, or if the stalls took
	// the share stalledShare of the time. Otherwise they must last for the time persistent.
	cutWindows, persistent, stalledShare = 2, 800 * time.Millisecond, 0.6
	// The limit stays unchanged for a time between holdMin and holdMax after a cut.
	holdMin, holdMax = 300 * time.Millisecond, 20 * time.Second
	// knownFor is how long after that time a limit counts as known without being hit again.
	knownFor = time.Minute
	// stepMin is the first rise after a cut. Once the rate is clearly above any known limit, each further rise is
	// twice as large, up to stepMax.
	stepMin, stepMax = 0.04, 1.0
	// usedMin is the share of the rate that a window must have used to justify a higher rate.
	usedMin = 0.65
	// sameRate is how far two rates may differ and still be the same limit.
	sameRate = 0.2
	// A stated limit is ignored once the disk has delivered this multiple of it. A disk that limits reads and writes
	// separately can deliver twice its limit.
	disproved = 3
)

// window sums up what happened during a stretch of time.
type window struct {
	length time.Duration
	// These are the costs of the admitted operations, at full price. Reads count only for the classes that can wait.
	writes, reads float64
	stall         time.Duration // how much longer than usual the timed operations took
	waited        bool          // work has waited for tokens
}

func (w *window) add(o window) {
	w.length, w.stall, w.waited = w.length+o.length, w.stall+o.stall, w.waited || o.waited
	w.writes, w.reads = w.writes+o.writes, w.reads+o.reads
}

func (w *window) rate(readPrice float64) float64 {
	return (w.writes + readPrice*w.reads) / w.length.Seconds()
}

// limit estimates the rate that a disk can deliver. See "Learning the limit" in doc.go.
type limit struct {
	rate float64
	// readPrice scales the cost of reads. It falls below 1 if more reads do not delay commits, as on a disk that limits
	// reads and writes separately. Such reads then say nothing about the limit for writes.
	readPrice float64
	ceiling   float64 // the stated limit, or rateMax
	// known means that the rate is a real limit, because it was stated, was hit twice, or was hit for a long time.
	known bool

	lastCut  float64
	raised   bool // the rate has risen since the last cut
	step     float64
	hold     time.Duration // the length of the last pause after a cut
	holdLeft time.Duration

	delivered float64       // the moving average of the windows' rates
	stalling  time.Duration // the length of the stalled windows in a row
	stalled   window        // the sum of those windows since the last cut
	sinceCut  int           // the number of windows in that sum
}

func newLimit(stated float64) limit {
	if stated > 0 {
		stated = min(max(stated, rateMin), rateMax)
		return limit{rate: stated, readPrice: 1, ceiling: stated, known: true, lastCut: stated, step: stepMin}
	}
	return limit{rate: rateInitial, readPrice: 1, ceiling: rateMax, step: stepMax}
}

// judge adjusts the rate to a window that has ended.
func (l *limit) judge(w window) {
	used := w.rate(l.readPrice)
	l.delivered += (used - l.delivered) * min(1, float64(w.length)/float64(4*windowLength))
	l.holdLeft -= w.length
	if w.stall >= stallMin {
		l.stalling, l.sinceCut = l.stalling+w.length, l.sinceCut+1
		l.stalled.add(w)
		if s := &l.stalled; l.sinceCut >= cutWindows &&
			(s.waited || l.stalling >= persistent || float64(s.stall) >= stalledShare*float64(s.length)) {
			l.cut(s.rate(1))
		}
		return
	}
	l.stalling, l.sinceCut, l.stalled = 0, 0, window{}
	if w.waited && l.holdLeft <= 0 && l.rate < l.ceiling && used >= usedMin*l.rate {
		l.raise(w.rate(0) < usedMin*l.rate)
	}
	proven := min(l.delivered, used)
	if proven > disproved*l.ceiling {
		l.ceiling = rateMax
	}
	l.rate = max(min(l.rate, l.ceiling), proven)
	l.known = l.known && l.nearCut() && -l.holdLeft < knownFor || l.rate >= l.ceiling && l.ceiling < rateMax
}

// raise lets the next window try a higher rate.
func (l *limit) raise(onlyReads bool) {
	if l.raised = true; onlyReads {
		l.readPrice = max(l.readPrice/(1+l.step), rateMin/rateMax)
	} else {
		l.rate = min(l.rate*(1+l.step), l.ceiling)
	}
	if !l.known || l.rate/l.readPrice > (1+2*sameRate)*l.lastCut {
		l.step = min(2*l.step, stepMax)
	}
}

// nearCut reports whether the disk has stalled at about the present rate.
func (l *limit) nearCut() bool { return l.rate <= 2*l.lastCut }

// cut sets the rate to what the disk has delivered while it stalled.
func (l *limit) cut(delivered float64) {
	delivered = min(max(delivered, rateMin), rateMax)
	if same := math.Abs(delivered-l.lastCut) <= sameRate*l.lastCut; same && l.raised {
		l.hold, l.known = min(max(4*l.hold, holdMin), holdMax), true
	} else {
		l.hold, l.known = holdMin, l.known && delivered >= l.lastCut/2 || l.stalling >= persistent
	}
	l.rate, l.lastCut, l.delivered = delivered, delivered, delivered
	l.raised, l.step, l.holdLeft, l.readPrice = false, stepMin, l.hold, 1
	l.sinceCut, l.stalled = 0, window{}
}

// tolerance is the delay that an operation may suffer from the pieces in front of it.
const tolerance = 5 * time.Millisecond

// latency tracks a low quantile of the time that one kind of operation takes, apart from the transfer of its bytes.
type latency struct {
	usual time.Duration
	rises int // how many samples have raised usual, up to firstRises
}

// firstRises is the number of samples that raise the estimate quickly.
const firstRises = 8

// allowed returns the time after which an operation has stalled.
func (l *latency) allowed(transfer time.Duration) time.Duration {
	return transfer + 2*l.usual + tolerance
}

// note adds a sample. Only an operation that had the disk to itself can raise the estimate. Otherwise a standing queue
// would soon count as usual.
func (l *latency) note(d time.Duration, alone bool) {
	switch d = max(d, 0); {
	case d <= l.usual:
		l.usual -= (l.usual - d) / 4
	case !alone:
	case l.rises < firstRises:
		l.usual, l.rises = l.usual+(d-l.usual)/4, l.rises+1
	default:
		l.usual += min(d-l.usual, l.usual/128+10*time.Microsecond)
	}
}
