package iosched

import (
	"math"
	"time"
)

const (
	// The rates are in bytes per second.
	rateMin, rateInitial, rateMax = 1e6, 32e6, 1e11
	// averageTime is the time constant of the moving averages.
	averageTime = 4 * windowLength
	// Stalls are blamed on the limit after cutWindows windows if work has waited for tokens, or if the stalls took
	// the share stalledShare of the time. Otherwise they must last for the time persistent.
	cutWindows, persistent, stalledShare = 2, 800 * time.Millisecond, 0.6
	// The rate stays unchanged for a time between holdMin and holdMax after a cut. That time grows by the factor
	// holdGrowth whenever the disk stalls at the same rate again.
	holdMin, holdMax, holdGrowth = 300 * time.Millisecond, 20 * time.Second, 4
	// A limit expires knownFor after the last cut, or after exceededFor if commits exceed it with ease.
	knownFor, exceededFor = 90 * time.Second, 2 * time.Second
	// A rate rises by the share stepMin in each window. From stepsGrowAt times the limit, the steps grow up to stepMax.
	stepMin, stepMax, stepsGrowAt = 0.04, 0.5, 1.25
	// A fall of the rate by the factor steepFall is probably no limit of the disk. After such a cut, the rate rises by
	// stepMax from the start.
	steepFall = 3
	// busy is the share of the limit from which commits leave no idle time.
	busy = 0.7
	// usedMin is the share of the rate that a window must have used to justify a higher rate.
	usedMin = 0.8
	// sameRate is how far two rates may differ and still be the same limit. A few windows measure a limit only roughly,
	// so such a cut moves the limit by the share cutWeight of the difference.
	sameRate, cutWeight = 0.35, 1.0 / 3
	// A probe also ends after plateauWindows windows whose rates are within plateauRate of the last cut.
	plateauWindows, plateauRate = 3, 0.08
	// A limit is wrong if the rate reaches this multiple of it. A disk that limits reads and writes separately can
	// deliver twice its limit, so a stated limit is ignored only at the multiple disprovedStated.
	disproved, disprovedStated = 2, 3
)

// state says what the scheduler knows about the disk's limit.
//
//	searching ── a second cut at the same rate, or a long stall ──> holding
//	holding ──── the hold has passed, and work waits ─────────────> probing
//	probing ──── a stall, a plateau, or commits alone are busy ───> holding
//	holding, probing ── a single cut below the limit ─────────────> doubting
//	doubting ─── the rate has recovered, or a similar cut ────────> holding
//	any state ── the rate reaches the stated limit ───────────────> holding
//	any state ── the limit is disproved, or has expired ──────────> searching
type state uint8

const (
	// searching knows no limit. The rate rises while work waits.
	searching state = iota
	// holding keeps the rate at the limit.
	holding
	// probing raises the rate in growing steps, to find out whether the disk has become faster.
	probing
	// doubting takes the last stall for a hiccup. The rate is below the limit, and returns to it without a hold.
	doubting
)

// limit estimates the rate that a disk can deliver. See "Learning the limit" in doc.go.
type limit struct {
	state state
	rate  float64 // at which the token bucket fills
	// readPrice scales the cost of reads. It falls below 1 if more reads do not delay commits, as on a disk that limits
	// reads and writes separately. Such reads then say nothing about the limit for writes.
	readPrice float64
	ceiling   float64 // the stated limit, or rateMax

	// lastCut is the limit. In the state searching, it is a rate that the next cut may confirm, or 0.
	lastCut  float64
	age      time.Duration // the time since the last cut
	hold     time.Duration // the length of the last hold
	holdLeft time.Duration // the rate does not rise while this is positive
	hiccup   bool          // see steepFall

	// These are moving averages.
	delivered float64 // the rate of all operations
	committed float64 // the rate of commits
	occupied  float64 // the share of the time that commits take

	stalling time.Duration // the length of the stalled windows in a row
	stalled  window        // the sum of those windows since the last cut
	stalls   int           // the number of windows in that sum
	plateaus int           // the number of windows in a row for which isPlateau was true
}

func newLimit(stated float64) limit {
	if stated > 0 {
		stated = min(max(stated, rateMin), rateMax)
		return limit{state: holding, rate: stated, readPrice: 1, ceiling: stated, lastCut: stated}
	}
	return limit{state: searching, rate: rateInitial, readPrice: 1, ceiling: rateMax}
}

// known reports whether the rate is near a real limit, which was stated, was hit twice, or was hit for a long time.
func (l *limit) known() bool { return l.state != searching }

// isBusy reports whether commits take so much of the limit that they leave no idle time.
func (l *limit) isBusy() bool { return l.known() && l.committed > busy*l.lastCut }

// nearCut reports whether the disk has stalled at about the present rate.
func (l *limit) nearCut() bool { return l.rate <= disproved*l.lastCut }

// same reports whether a rate is the limit of the last cut, within the precision of a few windows.
func (l *limit) same(rate float64) bool { return math.Abs(rate-l.lastCut) <= sameRate*l.lastCut }

// withReads returns the rate that the limit allows if reads get what the commits leave, or else their guaranteed share.
func (l *limit) withReads() float64 {
	forReads := max(l.rate-l.committed, classes[Consumer].share*l.rate)
	return l.rate + forReads*(1/l.readPrice-1)
}

// judge adjusts the rate to a window that has ended.
func (l *limit) judge(w window) {
	if w.stall >= stallMin || !l.known() {
		w.writes += w.changes
	}
	l.average(w)
	l.age += w.length
	l.holdLeft -= w.length
	if w.showsStall() {
		l.judgeStall(w)
	} else {
		l.judgeCalm(w)
	}
}

func (l *limit) average(w window) {
	weight := min(1, float64(w.length)/float64(averageTime))
	l.delivered += weight * (w.rate(l.readPrice) - l.delivered)
	l.committed += weight * (w.commitRate() - l.committed)
	l.occupied += weight * (w.committing.Seconds()/w.length.Seconds() - l.occupied)
}

// judgeStall cuts the rate if the stalled windows, which end with w, show the limit.
func (l *limit) judgeStall(w window) {
	s := &l.stalled
	s.add(w)
	l.stalls++
	l.stalling += w.length
	severe := l.stalling >= persistent || s.mostlyStalled()
	if l.stalls < cutWindows || !s.waited && !severe {
		return
	}
	// Reads have a limit of their own if the writes alone have reached a known limit. A single cut does not count,
	// because a false alarm leaves the limit at the rate of the commits, and every stall would then confirm it.
	readPrice, writes := 1.0, s.rate(0)
	if l.known() && l.same(writes) && writes >= (1-plateauRate)*l.lastCut {
		readPrice = 0
	}
	// The first window may have filled the disk's queue, or have used what an idle disk has saved up. It may also have
	// overdrawn the last window, so that window lowers the rate at most to the last cut.
	l.cut(min(s.rate(readPrice), max(w.rate(readPrice), l.lastCut)))
}

// judgeCalm handles a window without a stall.
func (l *limit) judgeCalm(w window) {
	l.stalling = 0
	l.stalled, l.stalls = window{}, 0
	if l.isPlateau(w) {
		l.plateaus++
	} else {
		l.plateaus = 0
	}
	if l.plateaus >= plateauWindows {
		l.cut(w.rate(1))
		return
	}
	holds := l.holdLeft > 0 || l.known() && !w.wantsProbe
	mayRise := !holds || l.state == doubting
	if mayRise && w.waited && w.stall < stallMin/2 {
		l.raise(w)
	}
	proven := min(l.delivered, w.rate(l.readPrice))
	if proven > disprovedStated*l.ceiling {
		l.ceiling = rateMax
	}
	if l.state == doubting && max(l.rate, proven) >= l.lastCut {
		l.state = holding
		l.rate, l.hiccup = l.lastCut, false
	}
	if l.state == probing && l.isBusy() && !w.waited { // Commits alone cause no stall that would end the probe.
		l.state, l.rate = holding, l.lastCut
	}
	l.rate = max(min(l.rate, l.ceiling), proven)
	l.review(proven)
}

// review gives up a limit that no longer holds, given the rate that the disk has just sustained.
func (l *limit) review(proven float64) {
	switch {
	case l.rate >= l.ceiling && l.ceiling < rateMax:
		l.state, l.lastCut = holding, l.ceiling
	case l.known() && (!l.nearCut() || l.expired()):
		l.state, l.holdLeft = searching, 0
	case !l.known() && proven > disproved*l.lastCut: // A later cut at that rate would be a coincidence.
		l.lastCut, l.hold = 0, 0
	}
}

// expired reports whether the limit has to be found again. Commits that keep the disk occupied confirm it.
func (l *limit) expired() bool {
	exceeded := l.committed > (1+plateauRate)*l.lastCut || l.lastCut <= rateMin
	if exceeded && l.occupied < busy {
		return l.age >= exceededFor
	}
	return l.age >= knownFor
}

// isPlateau reports whether the disk has delivered just the rate of the last cut, while other work than commits was
// running and was allowed much more. Work that waits for each of its operations fills a disk without causing a stall.
func (l *limit) isPlateau(w window) bool {
	allowedMore := l.holdLeft <= 0 && l.withReads() > (1+2*plateauRate)*l.lastCut
	atLimit := math.Abs(w.rate(1)-l.lastCut) <= plateauRate*l.lastCut
	return allowedMore && atLimit && w.hasOtherWork()
}

// raise lets the next window try a higher rate, if w has used the present rate. If the work beside the commits mostly
// reads, raise lowers the price of reads instead.
func (l *limit) raise(w window) {
	if l.rate >= l.ceiling || w.rate(l.readPrice) < usedMin*l.rate {
		return
	}
	otherWrites := w.writes - w.commits
	switch reading := w.reads > otherWrites && l.state != doubting; {
	case reading && w.rate(1) >= usedMin*l.withReads():
		l.readPrice = max(l.readPrice/l.step(l.rate/l.readPrice), rateMin/rateMax)
	case reading && otherWrites < classes[Checkpoint].share*w.writes:
		return // The reads do not use their price, and no writes want more.
	default:
		l.rate = min(l.rate*l.step(l.rate), l.ceiling)
	}
	if l.state == holding {
		l.state = probing
	}
}

// step returns the factor by which a rate may rise.
func (l *limit) step(rate float64) float64 {
	if l.hiccup || l.lastCut == 0 {
		return 1 + stepMax
	}
	return 1 + min(max(rate/l.lastCut-stepsGrowAt, stepMin), stepMax)
}

// cut sets the rate to what the disk has delivered while it stalled.
func (l *limit) cut(delivered float64) {
	delivered = min(max(delivered, rateMin), rateMax)
	same, lasting := l.same(delivered), l.stalling >= persistent
	attempt := l.holdLeft <= 0
	if same && attempt { // Other work stops during a stall, so the stalled windows understate the limit.
		delivered = max(delivered, min(l.delivered, (1+sameRate)*l.lastCut))
	}
	// An unconfirmed cut has followed large steps, or has expired. The cut that confirms it replaces it.
	confirms := same && attempt && !l.known()
	if same && !confirms {
		delivered = l.lastCut + cutWeight*(delivered-l.lastCut)
	}
	trusted := l.state == holding || l.state == probing
	switch {
	case same && attempt:
		l.becomeHolding(delivered, min(max(holdGrowth*l.hold, holdMin), holdMax))
	case trusted && delivered < l.lastCut:
		l.state = doubting
	case same && l.known(): // The hold continues.
		l.state, l.lastCut = holding, delivered
		l.holdLeft = max(l.holdLeft, holdMin)
	case lasting || l.known() && disproved*delivered >= l.lastCut:
		l.becomeHolding(delivered, holdMin)
	default:
		l.becomeHolding(delivered, holdMin)
		l.state = searching
	}
	l.hiccup = steepFall*delivered <= l.withReads() || delivered <= rateMin
	l.rate, l.delivered = delivered, delivered
	l.readPrice = 1
	l.age, l.plateaus = 0, 0
	l.stalled, l.stalls = window{}, 0
}

func (l *limit) becomeHolding(rate float64, hold time.Duration) {
	l.state, l.lastCut = holding, rate
	l.hold, l.holdLeft = hold, hold
}
