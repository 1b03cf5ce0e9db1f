package iosched

import (
	"math"
	"testing"
	"time"
)

// Work that waits for each operation causes no stall on a disk with one queue. The rate must not stay above the limit.
func TestPlateauEndsAnAttempt(t *testing.T) {
	l, above := newLimit(0), 0
	l.cut(rate)
	for range 300 {
		delivered := min(usable*l.rate, rate) * windowLength.Seconds()
		l.judge(window{length: windowLength, writes: delivered, commits: delivered / 4, waited: true, wantsProbe: true})
		if l.rate > 1.1*rate {
			above++
		}
	}
	if above > 30 || !l.known() {
		t.Errorf("the rate was above the limit in %d of 300 windows (known: %v)", above, l.known())
	}
}

// If commits take all tokens, reads always wait. Their price may fall only as far as they make use of it.
func TestReadPriceFollowsTheReads(t *testing.T) {
	l, seconds := newLimit(0), windowLength.Seconds()
	for range 100 {
		l.judge(window{length: windowLength, writes: rateInitial * seconds, commits: rateInitial * seconds,
			reads: rate * seconds, waited: true, wantsProbe: true})
	}
	if allowed := l.withReads() - rateInitial; allowed > 4*rate {
		t.Errorf("reads of %.3g bytes/s may rise to %.3g without a check", rate, allowed)
	}
}

// learnt returns a known limit that has been hit twice.
func learnt(rate float64) limit {
	l := newLimit(0)
	l.cut(rate)
	l.holdLeft = 0
	l.cut(rate)
	return l
}

// commitWindow is a window in which only commits use the disk, and take the given share of the time.
func commitWindow(bytesPerSecond, occupied float64) window {
	bytes := bytesPerSecond * windowLength.Seconds()
	return window{length: windowLength, writes: bytes, commits: bytes,
		committing: time.Duration(occupied * float64(windowLength))}
}

// A load can begin while idle work tries a higher limit. The commits then cause no stall that would end the probe.
func TestBusyDiskEndsAProbe(t *testing.T) {
	l := learnt(rate)
	l.state, l.rate = probing, 1.25*rate
	for range 10 {
		l.judge(commitWindow(0.9*rate, 0.9))
	}
	if l.state != holding || l.rate != rate {
		t.Errorf("limit %.3g in the state %d", l.rate, l.state)
	}
}

// Finding the limit of a busy disk again delays its commits, so that happens early only if fast commits exceed it.
func TestSlowCommitsConfirmALimit(t *testing.T) {
	for _, c := range []struct {
		load, occupied float64
		known          bool
	}{{0.9, 0.9, true}, {1.1, 0.95, true}, {0.9, 0.2, true}, {1.1, 0.2, false}, {2.5, 1, false}} {
		l := learnt(rate)
		for range time.Minute / windowLength {
			l.judge(commitWindow(c.load*rate, c.occupied))
		}
		if l.known() != c.known {
			t.Errorf("%+v: the limit is known: %v", c, l.known())
		}
	}
}

// A fast disk has hiccups, during which it delivers little. Their rate must not become its limit.
func TestHiccupsAreNoLimit(t *testing.T) {
	const fast = 10 * rate
	for _, every := range []int{15, 30, 60} {
		l, sum := newLimit(0), 0.0
		for i := range 1200 {
			w := window{length: windowLength, commits: fast / 500, waited: true, wantsProbe: true}
			if w.writes = min(usable*l.rate, fast) * windowLength.Seconds(); i%every >= every-cutWindows {
				w.writes, w.stall = min(w.writes, fast/50), windowLength/2
			}
			sum += w.writes
			l.judge(w)
		}
		if mean := sum / (1200 * windowLength.Seconds()); mean < (1-9/float64(every))*fast {
			t.Errorf("with a hiccup every %d windows, the disk delivered %.3g", every, mean)
		}
	}
}

// A load that comes and goes can have a hiccup just before a pause, and another just after it. The rate of these two
// windows is that of the pause.
func TestPauseBetweenHiccupsIsNoLimit(t *testing.T) {
	for _, pause := range []time.Duration{time.Second, time.Minute} {
		l := newLimit(0)
		hiccup := commitWindow(rate/2, 0.1)
		hiccup.stall = 2 * stallMin
		beforePause := hiccup
		beforePause.length += pause
		l.judge(beforePause)
		l.judge(hiccup)
		if l.known() || l.rate < rateInitial {
			t.Errorf("after a pause of %v, the limit is %.3g (known: %v)", pause, l.rate, l.known())
		}
	}
}

// usedWindow is a window in which waiting work has written all that the limit allows.
func usedWindow(l *limit) window {
	bytes := usable * l.rate * windowLength.Seconds()
	return window{length: windowLength, writes: bytes, commits: bytes / 10, waited: true, wantsProbe: true}
}

// stallAt passes as many stalled windows to the limit as a cut needs.
func stallAt(l *limit, writes, reads float64) {
	seconds := windowLength.Seconds()
	for range cutWindows {
		l.judge(window{length: windowLength, writes: writes * seconds, reads: reads * seconds, stall: 4 * stallMin,
			waited: true, wantsProbe: true})
	}
}

// runUntil lets waiting work use a disk without a limit, and returns how long the condition took to hold.
func runUntil(t *testing.T, l *limit, done func() bool) (took time.Duration) {
	t.Helper()
	for ; !done(); took += windowLength {
		if took > time.Minute {
			t.Fatalf("the limit is stuck: %+v", *l)
		}
		l.judge(usedWindow(l))
	}
	return took
}

func TestStates(t *testing.T) {
	l := newLimit(0)
	want := func(event string, s state) {
		t.Helper()
		if l.state != s {
			t.Fatalf("after %s, the state is %d, want %d", event, l.state, s)
		}
	}
	stallAt(&l, rate, 0)
	want("one cut", searching)
	runUntil(t, &l, func() bool { return l.rate > rate })
	stallAt(&l, rate, 0)
	want("a second cut", holding)
	stallAt(&l, rate/4, 0)
	want("a hiccup", doubting)
	if took := runUntil(t, &l, func() bool { return l.rate >= rate }); took > 5*windowLength {
		t.Errorf("the recovery from a hiccup took %v", took)
	}
	want("the recovery", holding)
	runUntil(t, &l, func() bool { return l.rate > 1.2*rate })
	want("the hold", probing)
	if took := runUntil(t, &l, func() bool { return l.rate > 10*rate }); took > 1500*ms {
		t.Errorf("finding a faster disk took %v", took)
	}
	want("a much higher rate", searching)
	stallAt(&l, rate, 0)
	want("a later hiccup at the old limit", searching)
}

func TestStatedLimitReturnsAfterStalls(t *testing.T) {
	l := newLimit(rate)
	stallAt(&l, rate/4, 0)
	stallAt(&l, rate/4, 0)
	runUntil(t, &l, func() bool { return l.rate >= rate })
	if l.state != holding || l.lastCut != rate {
		t.Errorf("limit %.3g in the state %d", l.lastCut, l.state)
	}
}

func TestLimitExpires(t *testing.T) {
	l := learnt(rate)
	for elapsed := windowLength; elapsed < 2*knownFor; elapsed += windowLength {
		l.judge(commitWindow(0.9*rate, 0.2))
		if l.known() != (elapsed < knownFor) {
			t.Fatalf("after %v, the limit is known: %v", elapsed, l.known())
		}
	}
}

// The stalled windows measure a limit only roughly, and other work has stopped meanwhile.
func TestRoughCutKeepsTheLimit(t *testing.T) {
	for _, c := range []struct{ stalled, least, most float64 }{{0.7, 0.94, 1}, {1.3, 1, 1.11}} {
		l := learnt(rate)
		runUntil(t, &l, func() bool { return l.rate > 1.1*rate })
		stallAt(&l, c.stalled*rate, 0)
		if l.lastCut < c.least*rate || l.lastCut > c.most*rate {
			t.Errorf("a stall at %v of the limit has moved the limit to %.3g", c.stalled, l.lastCut)
		}
	}
}

func TestSecondCutReplacesTheFirst(t *testing.T) {
	for _, first := range []float64{0.8, 1.3} {
		l := newLimit(0)
		stallAt(&l, first*rate, 0)
		for l.holdLeft > 0 {
			l.judge(commitWindow(rate/2, 0.5))
		}
		stallAt(&l, rate, 0)
		if !l.known() || l.lastCut != rate {
			t.Errorf("after a first cut at %v of the limit, the limit is %.3g (known: %v)", first, l.lastCut, l.known())
		}
	}
}

// The end of the same stall confirms nothing, and other work has stopped meanwhile.
func TestCutDuringTheFirstHoldIsRough(t *testing.T) {
	l := newLimit(0)
	stallAt(&l, rate, 0)
	stallAt(&l, 0.7*rate, 0)
	if l.known() || l.lastCut < 0.89*rate {
		t.Errorf("the limit is %.3g (known: %v)", l.lastCut, l.known())
	}
}

func TestBurstBeforeAStallIsNoLimit(t *testing.T) {
	l := newLimit(0)
	for _, bytesPerSecond := range []float64{2 * rate, rate} {
		w := commitWindow(bytesPerSecond, 1)
		w.stall, w.waited = 4*stallMin, true
		l.judge(w)
	}
	if l.lastCut != rate {
		t.Errorf("the limit is %.3g", l.lastCut)
	}
}

// A stall beside reads must not raise a limit that the writes have reached. If the writes are clearly below that limit,
// the reads have found the limit of a disk that has become faster.
func TestStallBesideReads(t *testing.T) {
	for writes, want := range map[float64]float64{rate: rate, 0.8 * rate: 5.8 * rate} {
		l := learnt(rate)
		stallAt(&l, writes, 5*rate)
		if math.Abs(l.lastCut-want) > rate/100 {
			t.Errorf("beside writes of %.3g, the limit is %.3g, want %.3g", writes, l.lastCut, want)
		}
	}
}

// The steps of the price of reads grow quickly if reads have their own limit. That says nothing about writes.
func TestCheapReadsLeaveTheStepsOfWritesSmall(t *testing.T) {
	l := learnt(rate)
	l.state, l.holdLeft, l.readPrice = probing, 0, 0.1
	l.judge(usedWindow(&l))
	if l.rate <= rate || l.rate > 1.05*rate {
		t.Errorf("the rate has risen from %.3g to %.3g", float64(rate), l.rate)
	}
}
