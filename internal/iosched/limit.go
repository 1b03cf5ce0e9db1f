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
	// The limit stays unchanged for a time between holdMin and holdMax after a cut. That time grows by the factor
	// holdGrowth whenever the disk stalls at the same rate again.
	holdMin, holdMax, holdGrowth = 300 * time.Millisecond, 20 * time.Second, 4
	// knownFor is how long a limit counts as known without being hit again. A busy disk makes no attempts, so its limit
	// expires after busyHolds times the last pause if that is sooner.
	knownFor, busyHolds = 90 * time.Second, 25
	// A limit also expires if commits exceed it or it is rateMin, and the last cut is at least exceededFor ago.
	exceededFor = 2 * time.Second
	// stepMin is the first rise after a cut. Once the rate or the reads' allowance has risen clearly, each further
	// rise is twice as large, up to stepMax.
	stepMin, stepMax = 0.04, 0.5
	// busy is the share of the limit from which commits leave no idle time.
	busy = 0.7
	// usedMin is the share of the rate that a window must have used to justify a higher rate.
	usedMin = 0.8
	// sameRate is how far two rates may differ and still be the same limit. A few windows measure a limit only roughly,
	// so such a cut moves the limit by the share cutWeight of the difference.
	sameRate, cutWeight = 0.35, 1.0 / 3
	// An attempt also ends after plateauWindows windows whose rates are within plateauRate of the last cut.
	plateauWindows, plateauRate = 3, 0.08
	// A limit is suspect if the disk has delivered suspectFall times as much for about provenTime. Each stall
	// at such a limit multiplies that proven rate by provenDecay.
	suspectFall, provenTime, provenDecay = 2.5, 600 * time.Millisecond, 0.7
	// A stated limit is ignored once the disk has delivered this multiple of it. A disk that limits reads and writes
	// separately can deliver twice its limit.
	disproved = 3
)

// window sums up what happened during a stretch of time.
type window struct {
	length time.Duration
	// These are the costs of the admitted operations, at full price. Reads count only for the classes that can wait.
	writes, reads float64
	commits       float64       // the part of writes that belongs to commits
	changes       float64       // not part of writes; see Scheduler.WaitChange
	stall         time.Duration // how much longer than usual the timed operations took
	committing    time.Duration // how long the operations of commits took, apart from their usual latency
	drained       time.Duration // see Scheduler.drain
	late          time.Duration // how long the timer was late, so that tokens went unused
	waited        bool          // work has waited for tokens
}

func (w *window) add(o window) {
	w.length, w.stall, w.waited = w.length+o.length, w.stall+o.stall, w.waited || o.waited
	w.writes, w.reads, w.commits = w.writes+o.writes, w.reads+o.reads, w.commits+o.commits
}

// mostlyIdle reports whether the window includes a pause in the work. Only an operation ends a window, so the last
// window before a pause lasts until the work resumes.
func (w *window) mostlyIdle() bool { return w.length >= quietAfter+2*w.stall }

// showsStall reports whether the disk has delayed the window's work, so that the window's rate measures the disk.
func (w *window) showsStall() bool { return w.stall >= stallMin && !w.mostlyIdle() }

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
	doubted  bool // the last stall was below lastCut, and the rate has not recovered since
	step     float64
	hold     time.Duration // the length of the last pause after a cut
	holdLeft time.Duration
	age      time.Duration // the time since the last cut

	committed float64       // the moving average of the commits' rate
	occupied  float64       // the moving average of the share of the time that commits take
	delivered float64       // the moving average of the windows' rates
	sustained float64       // the same over provenTime, with reads at their full price
	best      float64       // the highest value of sustained; see suspectFall
	stalling  time.Duration // the length of the stalled windows in a row
	stalled   window        // the sum of those windows since the last cut
	sinceCut  int           // the number of windows in that sum
	plateaus  int           // the number of windows in a row for which isPlateau was true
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
	if w.stall >= stallMin || !l.known {
		w.writes += w.changes
	}
	used := w.rate(l.readPrice)
	weight := min(1, float64(w.length)/float64(4*windowLength))
	l.delivered += weight * (used - l.delivered)
	l.sustained += min(1, float64(w.length)/float64(provenTime)) * (w.rate(1) - l.sustained)
	l.best = max(l.best, min(l.sustained, w.rate(1)))
	l.committed += weight * (w.commits/w.length.Seconds() - l.committed)
	l.occupied += weight * (w.committing.Seconds()/w.length.Seconds() - l.occupied)
	l.age, l.holdLeft = l.age+w.length, l.holdLeft-w.length
	if w.showsStall() {
		l.stalling, l.sinceCut = l.stalling+w.length, l.sinceCut+1
		l.stalled.add(w)
		l.judgeStall(w)
		return
	}
	l.stalling, l.sinceCut, l.stalled = 0, 0, window{}
	if l.plateaus++; !l.isPlateau(w) {
		l.plateaus = 0
	} else if l.plateaus >= plateauWindows {
		l.cut(w.rate(1))
		return
	}
	if w.waited && w.stall < stallMin/2 && (l.holdLeft <= 0 || l.doubted) && l.rate < l.ceiling {
		l.raise(w)
	}
	proven := min(l.delivered, used)
	if min(l.sustained, used) > suspectFall*l.lastCut && !l.known { // a later cut at that rate is a coincidence
		l.lastCut, l.hold = 0, 0
	}
	if proven > disproved*l.ceiling {
		l.ceiling = rateMax
	}
	if l.doubted && max(l.rate, proven) >= l.lastCut {
		l.rate, l.readPrice, l.doubted, l.raised = l.lastCut, 1, false, false
	}
	if l.isBusy() && !l.doubted && !w.waited { // Commits alone cause no stall that would end the attempt.
		l.rate, l.raised = min(l.rate, l.lastCut), false
	}
	l.rate = max(min(l.rate, l.ceiling), proven)
	l.known = l.known && l.nearCut() && !l.expired() || l.rate >= l.ceiling && l.ceiling < rateMax
}

// expired reports whether the limit has to be found again. Commits that keep the disk occupied confirm it.
func (l *limit) expired() bool {
	exceeded := l.age >= exceededFor && (l.committed > (1+plateauRate)*l.lastCut || l.lastCut <= rateMin)
	return l.age >= knownFor || l.occupied < busy && (exceeded || l.isBusy() && l.age >= busyHolds*l.hold)
}

// withReads returns the rate that the limit allows if reads get what the commits leave, or else their guaranteed share.
func (l *limit) withReads() float64 {
	return l.rate + max(l.rate-l.committed, classes[Consumer].share*l.rate)*(1/l.readPrice-1)
}

// isPlateau reports whether the disk has delivered just the rate of the last cut, or a similar rate with commits in its
// queue, while other work than commits was running and was allowed much more. Work that waits for each of its
// operations fills a disk without causing a stall.
func (l *limit) isPlateau(w window) bool {
	all := w.rate(1)
	full := math.Abs(all-l.lastCut) <= plateauRate*l.lastCut || w.drained >= stallMin && l.same(all)
	return l.raised && !l.doubted && l.withReads() > (1+2*plateauRate)*l.lastCut &&
		full && w.commits < (1-plateauRate)*(w.writes+w.reads)
}

// judgeStall decides whether the stalled windows, which end with w, show the limit.
func (l *limit) judgeStall(w window) {
	s, confirmed := &l.stalled, l.known && l.hold > holdGrowth*holdMin
	// One window suffices if an attempt has stalled where several earlier attempts did. Reads that were allowed far
	// more without a stall have their own limit, and a window with that rate is then a coincidence.
	expected := confirmed && l.raised && !l.doubted && l.same(s.rate(1)) && l.withReads() <= suspectFall*l.lastCut
	if !expected && (l.sinceCut < cutWindows ||
		!s.waited && l.stalling < persistent && float64(s.stall) < stalledShare*float64(s.length)) {
		return
	}
	writes, all := s.rate(0), s.rate(1)
	if !l.known && l.stalling < persistent && suspectFall*all <= l.best { // a hiccup measures no limit
		l.best, l.sinceCut, l.stalled = provenDecay*l.best, 0, window{}
		return
	}
	if confirmed && all > l.lastCut && !l.same(all) && writes < busy*l.lastCut {
		// Only reads have exceeded the limit, so the stall says nothing about writes.
		l.rate, l.readPrice = l.lastCut, (l.lastCut-writes)/(all-writes)
		l.holdLeft, l.step, l.sinceCut, l.stalled = holdMin, stepMin, 0, window{}
		return
	}
	// Reads have a limit of their own if the writes alone have reached a known limit. A single cut does not count,
	// because a false alarm leaves the limit at the rate of the commits, and every stall would then confirm it.
	price := 1.0
	if l.known && math.Abs(writes-l.lastCut) < math.Abs(all-l.lastCut) && l.same(writes) {
		price = 0
	}
	// The first window may have used what an idle disk has saved up, or have overdrawn the next window.
	l.cut(max(min(s.rate(price), w.rate(price)), min(s.rate(price), l.lastCut)))
}

// same reports whether a rate is the limit of the last cut, within the precision of a few windows.
func (l *limit) same(rate float64) bool { return math.Abs(rate-l.lastCut) <= sameRate*l.lastCut }

// raise lets the next window try a higher rate, if w has used the present rate.
func (l *limit) raise(w window) {
	onlyReads, share := w.reads > w.writes-w.commits && !l.doubted, usedMin*(1-float64(w.late)/float64(w.length))
	if w.rate(l.readPrice) < share*l.rate {
		return
	}
	if onlyReads && w.rate(1) < share*l.withReads() { // reads do not use their price, so only writes can want more
		if onlyReads = false; w.writes-w.commits < classes[Checkpoint].share*w.writes {
			return
		}
	}
	if l.raised = true; onlyReads {
		l.readPrice = max(l.readPrice/(1+l.step), rateMin/rateMax)
	} else {
		l.rate = min(l.rate*(1+l.step), l.ceiling)
	}
	if l.rate/l.readPrice > (1+sameRate)*l.lastCut {
		l.step = min(2*l.step, stepMax)
	}
}

// holds reports whether the limit is known, and is not being tested.
func (l *limit) holds() bool { return l.known && (l.holdLeft > 0 || l.rate >= l.ceiling || l.isBusy()) }

// isBusy reports whether commits take so much of the limit that they leave no idle time.
func (l *limit) isBusy() bool { return l.known && l.committed > busy*l.lastCut }

// nearCut reports whether the disk has stalled at about the present rate.
func (l *limit) nearCut() bool { return l.rate <= 2*l.lastCut }

// cut sets the rate to what the disk has delivered while it stalled.
func (l *limit) cut(delivered float64) {
	delivered = min(max(delivered, rateMin), rateMax)
	same, lasting := l.same(delivered), l.stalling >= persistent
	attempt := l.raised || l.known && l.holdLeft <= 0
	if same && attempt { // other work stops during a stall, so the stalled windows understate the limit
		delivered = max(delivered, min(l.delivered, (1+sameRate)*l.lastCut))
	}
	if same {
		delivered = l.lastCut + cutWeight*(delivered-l.lastCut)
	}
	// A single hiccup of the disk lowers the rate, but leaves a known limit alone.
	l.doubted = l.known && !l.doubted && delivered < l.lastCut && !(same && (attempt || lasting))
	switch {
	case l.doubted:
	case same && (attempt || lasting):
		l.hold, l.known = min(max(holdGrowth*l.hold, holdMin), holdMax), true
		l.lastCut, l.holdLeft = delivered, l.hold
	case same && l.known: // the pause continues
		l.lastCut, l.holdLeft = delivered, max(l.holdLeft, holdMin)
	default:
		l.hold, l.known = holdMin, l.known && delivered >= l.lastCut/2 || lasting
		l.lastCut, l.holdLeft = delivered, l.hold
	}
	l.rate, l.delivered, l.readPrice, l.raised, l.step = delivered, delivered, 1, false, stepMin
	if same && (attempt || lasting) {
		l.best *= provenDecay
	}
	// A hiccup or another program has probably caused the stall, so the next attempt comes soon and is bold.
	if suspectFall*delivered <= l.best || delivered <= rateMin {
		l.hold, l.holdLeft, l.step = holdMin, holdMin, stepMax
	}
	l.sinceCut, l.stalled, l.age, l.plateaus = 0, window{}, 0, 0
}

const (
	// tolerance is the delay that an operation may suffer from the pieces in front of it.
	tolerance = 5 * time.Millisecond
	// transferMax is the longest transfer that is no stall. On a crowded disk, small delays add up to large commits.
	transferMax = 25 * time.Millisecond
)

// latency tracks a low quantile of the time that one kind of operation takes, apart from the transfer of its bytes.
type latency struct {
	usual time.Duration
	rises int // how many samples have raised usual, up to firstRises
}

// firstRises is the number of samples that raise the estimate quickly.
const firstRises = 8

// allowed returns the time after which an operation has stalled.
func (l *latency) allowed(transfer time.Duration) time.Duration {
	return min(transfer, transferMax) + 2*l.usual + tolerance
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
