package iosched

import (
	"testing"
	"time"
)

// Work that waits for each operation causes no stall on a disk with one queue. The rate must not stay above the limit.
func TestPlateauEndsAnAttempt(t *testing.T) {
	l, above := newLimit(0), 0
	l.cut(rate)
	for range 300 {
		delivered := min(usable*l.rate, rate) * windowLength.Seconds()
		l.judge(window{length: windowLength, writes: delivered, commits: delivered / 4, waited: true})
		if l.rate > 1.1*rate {
			above++
		}
	}
	if above > 30 || !l.known {
		t.Errorf("the rate was above the limit in %d of 300 windows (known: %v)", above, l.known)
	}
}

// If commits take all tokens, reads always wait. Their price may fall only as far as they make use of it.
func TestReadPriceFollowsTheReads(t *testing.T) {
	l, seconds := newLimit(0), windowLength.Seconds()
	for range 100 {
		l.judge(window{length: windowLength, writes: rateInitial * seconds, commits: rateInitial * seconds,
			reads: rate * seconds, waited: true})
	}
	if allowed := l.withReads() - rateInitial; allowed > 4*rate {
		t.Errorf("reads of %.3g bytes/s may rise to %.3g without a check", rate, allowed)
	}
}

// learnt returns a known limit that has been hit twice.
func learnt(rate float64) limit {
	l := newLimit(0)
	l.cut(rate)
	l.raised = true
	l.cut(rate)
	return l
}

// commitWindow is a window in which only commits use the disk, and take the given share of the time.
func commitWindow(bytesPerSecond, occupied float64) window {
	bytes := bytesPerSecond * windowLength.Seconds()
	return window{length: windowLength, writes: bytes, commits: bytes,
		committing: time.Duration(occupied * float64(windowLength))}
}

// A load can begin while idle work tries a higher limit. The commits then cause no stall that would end the attempt.
func TestBusyDiskEndsAnAttempt(t *testing.T) {
	l := learnt(rate)
	l.rate, l.raised = 1.25*rate, true
	for range 10 {
		l.judge(commitWindow(0.9*rate, 0.9))
	}
	if !l.known || l.rate != rate {
		t.Errorf("limit %.3g (known: %v)", l.rate, l.known)
	}
}

// Finding the limit of a busy disk again delays its commits, so that happens early only if the commits are fast.
func TestSlowCommitsConfirmALimit(t *testing.T) {
	for _, c := range []struct {
		load, occupied float64
		known          bool
	}{{0.9, 0.9, true}, {1.1, 0.95, true}, {0.9, 0.2, false}, {1.1, 0.2, false}, {2.5, 1, false}} {
		l := learnt(rate)
		for range time.Minute / windowLength {
			l.judge(commitWindow(c.load*rate, c.occupied))
		}
		if l.known != c.known {
			t.Errorf("%+v: the limit is known: %v", c, l.known)
		}
	}
}

// A fast disk has hiccups, during which it delivers little. Their rate must not become its limit.
func TestHiccupsAreNoLimit(t *testing.T) {
	const fast = 10 * rate
	for _, every := range []int{15, 30, 60} {
		l, sum := newLimit(0), 0.0
		for i := range 1200 {
			w := window{length: windowLength, commits: fast / 500, waited: true}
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
		if l.known || l.rate < rateInitial {
			t.Errorf("after a pause of %v, the limit is %.3g (known: %v)", pause, l.rate, l.known)
		}
	}
}

// Reads with their own limit come in bursts. One short stall between two bursts must not restore their full price.
func TestShortStallKeepsTheReadPrice(t *testing.T) {
	for price, want := range map[float64]float64{0.13: 0.13, 0.7: 1} {
		l := learnt(rate)
		l.hold, l.raised, l.readPrice = holdMax, true, price
		w := commitWindow(0.45*rate, 0.1)
		w.reads, w.stall = w.writes, 2*stallMin
		if l.judge(w); l.readPrice != want {
			t.Errorf("the price %v has become %v, want %v", price, l.readPrice, want)
		}
	}
}
