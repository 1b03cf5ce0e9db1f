package loadgen

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"dyno/loadgen/internal/shape"
)

// Arrivals is the distribution of send times in an open-loop run.
type Arrivals string

const (
	Uniform Arrivals = "uniform" // evenly spaced, with the senders interleaved
	Poisson Arrivals = "poisson" // independent arrivals
	Burst   Arrivals = "burst"   // evenly spaced during bursts and silent in between; Rate is the average
	Step    Arrivals = "step"    // the rate climbs in equal steps to its full value
)

// Profile describes how an open-loop run spreads its records over time. The rate itself is Config.Rate.
type Profile struct {
	Arrivals    Arrivals      `json:"arrivals"`        // default uniform
	BurstPeriod time.Duration `json:"burst_period_ns"` // length of a burst plus the pause after it; default 1 s
	BurstDuty   float64       `json:"burst_duty"`      // the burst's share of the period, in (0, 1]; default 0.2
	// steps from the start of the warm-up to the end of the run; default 5
	Steps int `json:"steps"`
	// Curve, if set, varies the rate of the timed window around Config.Rate, which is its mean; see Config.SetShape.
	Curve *shape.Curve `json:"curve,omitempty"`
}

func (p *Profile) setDefaults() {
	p.Arrivals = cmp.Or(p.Arrivals, Uniform)
	p.BurstPeriod = cmp.Or(p.BurstPeriod, time.Second)
	p.BurstDuty = cmp.Or(p.BurstDuty, 0.2)
	p.Steps = cmp.Or(p.Steps, 5)
}

func (p *Profile) validate() error {
	switch {
	case !slices.Contains([]Arrivals{Uniform, Poisson, Burst, Step}, p.Arrivals):
		return usage("arrivals %q: want uniform, poisson, burst or step", p.Arrivals)
	case p.BurstPeriod < 0 || !(p.BurstDuty > 0 && p.BurstDuty <= 1):
		return usage("burst period %v, duty %v: want a positive period and a duty in (0, 1]", p.BurstPeriod,
			p.BurstDuty)
	case p.Steps < 1 || p.Steps > 1000:
		return usage("steps %d: want 1 to 1000", p.Steps)
	}
	return nil
}

// arrivals generates the send times (the schedule) of one sender goroutine, which owns the value. The schedule is a
// pure function of the configuration, so it is fixed before the run although it is computed lazily. Times are in ns
// from the start of the run, and never decrease.
//
// The schedule is computed in operational time, a scale that measures time by the expected number of arrivals so far.
// Each pattern spaces its arrivals evenly or exponentially on that scale, and then maps them to real time at a
// constant, on/off or stepped rate. Unlike adding up intervals, this method accumulates no rounding errors. For any k,
// record k of a uniform schedule is at k/rate, to float precision.
type arrivals struct {
	profile Profile
	rate    float64 // this sender's records per ns
	rng     *rand.Rand
	count   float64     // time of the next arrival, measured in expected arrivals
	span    float64     // duration of a step profile's ramp, in ns
	warp    *shape.Warp // the rate curve, which begins after the warm-up; nil if there is none
	warmup  float64     // in ns
}

// newArrivals returns the schedule of one sender. A step profile ramps up over the warm-up and the timed window.
func newArrivals(cfg *Config, sender int) *arrivals {
	a := &arrivals{
		profile: cfg.Profile,
		rate:    cfg.Rate / float64(cfg.Producers) / 1e9,
		rng:     rand.New(rand.NewPCG(cfg.Seed, 0x9e3779b97f4a7c15+uint64(sender))),
		span:    float64(max(cfg.Warmup+cfg.Duration, time.Second)),
		warp:    cfg.warp(), warmup: float64(cfg.Warmup),
	}
	a.count = float64(sender) / float64(cfg.Producers)
	if cfg.Profile.Arrivals == Poisson {
		a.count = a.rng.ExpFloat64()
	}
	return a
}

// fill fills dst with the scheduled send times of the next records.
func (a *arrivals) fill(dst []int64) {
	for i := range dst {
		dst[i] = int64(min(a.timeOf(a.count), float64(2*forever)) + 0.5)
		if a.profile.Arrivals == Poisson {
			a.count += a.rng.ExpFloat64()
		} else {
			a.count++
		}
	}
}

// timeOf returns the time, in ns, by which the given number of arrivals is expected.
func (a *arrivals) timeOf(count float64) float64 {
	switch a.profile.Arrivals {
	case Burst:
		period := float64(a.profile.BurstPeriod)
		perPeriod := a.rate * period
		whole := math.Floor(count / perPeriod)
		return whole*period + (count/perPeriod-whole)*period*a.profile.BurstDuty
	case Step:
		return a.stepTime(count)
	}
	even := count / a.rate
	if a.warp != nil && even >= a.warmup {
		return a.warmup + a.warp.Real(even-a.warmup)
	}
	return even
}

// countBy returns how many arrivals are expected before the given time. It is the inverse of timeOf.
func (a *arrivals) countBy(ns float64) float64 {
	low, high := 0.0, 1.0
	for a.timeOf(high) < ns {
		low, high = high, 2*high
	}
	for high-low > 0.01 {
		if middle := (low + high) / 2; middle == low || middle == high {
			break
		} else if a.timeOf(middle) < ns {
			low = middle
		} else {
			high = middle
		}
	}
	return low
}

// stepTime implements timeOf for a step profile. Each of the n steps lasts span/n, and step k runs at (k+1)/n of the
// full rate. The full rate continues after the last step.
func (a *arrivals) stepTime(count float64) float64 {
	n := float64(a.profile.Steps)
	width := a.span / n
	for k := 0.0; k < n; k++ {
		in := a.rate * (k + 1) / n * width
		if count < in {
			return k*width + count/in*width
		}
		count -= in
	}
	return a.span + count/a.rate
}

const (
	wakeMin       = 100 * time.Microsecond
	wakeMax       = time.Millisecond
	wakePerRecord = 8 // the wake-up interval in ns is this factor times the sender's records/s
)

// WakeEvery returns the minimum interval between two wake-ups of a sender with the given mean rate in records/s. It is
// 100 us up to 12,500 records/s, and grows to 1 ms at 125,000 records/s. Records that fall due in between are sent in
// one burst, and their wait counts as delay and response time. At high rates, more frequent wake-ups and the small
// requests that they cause would cost more CPU than the added precision is worth.
func WakeEvery(rate float64) time.Duration {
	return time.Duration(min(max(wakePerRecord*rate, float64(wakeMin)), float64(wakeMax)))
}

// lag measures how far a sender fell behind its schedule.
type lag struct {
	Late    int64 // number of records that were delayed by more than lateNs
	LateFor int64 // ns for which the sender was late
	Blocked int64 // ns spent waiting for a free record buffer
	Final   int64 // ns by which the last record was late
	Unsent  int64 // number of records that were scheduled but never sent, including the warm-up
}

// followSchedule sends records on schedule until the timed window ends or the sender has sent its share of
// Config.Records. A late record is sent immediately and keeps its intended time.
func (p *producer) followSchedule(ctx context.Context) (err error) {
	l := p.load
	sl, err := newSleeper(l.clk)
	if err != nil {
		l.stop()
		return err
	}
	defer func() { err = errors.Join(err, sl.close()) }()
	a := newArrivals(l.cfg, int(p.id))
	if l.win.resume > 0 {
		a.count += math.Ceil(a.countBy(float64(l.win.resume - l.win.start)))
	}
	quota, timed := share(l.win.records, int(p.id), l.cfg.Producers), l.win.end.Load() > 0
	var due [256]int64
	var last int64
	for {
		a.fill(due[:])
		for i, at := range due {
			at += l.win.start
			pastWindow := timed && at >= l.win.end.Load()
			quotaSent := l.win.records > 0 && quota <= 0
			if pastWindow || quotaSent {
				return nil
			}
			now, err := p.awaitDue(at, sl)
			if err != nil {
				return err
			}
			if timed && at >= l.win.end.Load() { // the timed window was shortened while the sender slept
				return nil
			}
			var s *slot
			if !l.stopped.Load() && !(timed && now > l.win.end.Load()+l.win.grace()) {
				if s = p.free.pop(); s == nil {
					s = p.waitSlot(ctx)
					now = l.clk.now()
				}
			}
			if s == nil {
				p.countUnsent(a, due[i:], quota)
				return nil
			}
			p.lag.note(now-at, now-last)
			last = now
			if at >= l.win.warmEnd {
				quota--
			}
			p.emit(s, at, now)
		}
	}
}

// countUnsent accounts for the rest of the schedule when a sender stops early. Every record that is due before
// l.horizon counts as unsent. For each unsent record in the timed window, a lower bound is recorded as its response
// time. If Config.Records limits the run, the argument named quota caps the timed window's unsent records.
func (p *producer) countUnsent(a *arrivals, due []int64, quota int64) {
	l := p.load
	end := l.horizon(l.clk.now())
	if l.stopped.Load() && !l.silent.Load() && end-due[0]-l.win.start < finalLagMax {
		return // the sender was on schedule when it was stopped
	}
	until := end
	if l.win.end.Load() > 0 {
		until = min(end, l.win.end.Load())
	}
	var next [256]int64
	for {
		p.rec.mu.Lock()
		for _, at := range due {
			at += l.win.start
			if at >= until || l.win.records > 0 && quota <= 0 {
				p.rec.mu.Unlock()
				return
			}
			p.lag.Unsent++
			if at >= l.win.warmEnd {
				quota--
				p.rec.active.censor(end - at)
			}
		}
		p.rec.mu.Unlock()
		a.fill(next[:])
		due = next[:]
	}
}

// awaitDue sleeps until the given time, and returns the current time.
func (p *producer) awaitDue(at int64, sl *sleeper) (int64, error) {
	now := p.load.clk.now()
	if at <= now {
		return now, nil
	}
	for wake := max(at, p.woke+p.every); now < wake && !p.load.stopped.Load(); now = p.load.clk.now() {
		if err := sl.until(wake); err != nil {
			return now, err
		}
	}
	p.woke = now
	return now, nil
}

// The note method updates the statistics of late sends. The first argument is how late the send was, and the second is
// the time since the previous send, both in ns.
func (l *lag) note(behind, since int64) {
	l.Final = behind
	if behind > lateNs {
		l.Late++
		l.LateFor += min(since, behind)
	}
}
