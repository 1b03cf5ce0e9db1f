package loadgen

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"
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
	count   float64 // time of the next arrival, measured in expected arrivals
	span    float64 // duration of a step profile's ramp, in ns
}

// newArrivals returns the schedule of one sender. A step profile ramps up over the warm-up and the timed window.
func newArrivals(cfg *Config, sender int) *arrivals {
	a := &arrivals{
		profile: cfg.Profile,
		rate:    cfg.Rate / float64(cfg.Producers) / 1e9,
		rng:     rand.New(rand.NewPCG(cfg.Seed, 0x9e3779b97f4a7c15+uint64(sender))),
		span:    float64(max(cfg.Warmup+cfg.Duration, time.Second)),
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
		dst[i] = int64(a.timeOf(a.count) + 0.5)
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
	return count / a.rate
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
