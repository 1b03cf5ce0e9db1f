package maxrate

import (
	"fmt"
	"math"
	"slices"

	"dyno/bench/stats"
)

const (
	measureMin = 5    // minimum number of trials for a rate to pass
	failChance = 0.01 // significance level at which a rate counts as failed
	failTrials = 3    // approximate number of trials to reject a rate that always fails
	refutedMax = 2    // narrowing stops if more confirmation trials than this have failed
	lowPart    = 2.0 / 3
	highPart   = 1.0 / 6
)

// trials returns the number of trials that a rate needs in order to pass. The number is large enough that a single
// failed trial is within the tolerated share.
func (c *Config) trials() int {
	if c.Bad == 0 {
		return measureMin
	}
	return max(measureMin, int(math.Ceil(1/c.Bad-1e-9)))
}

// verdict says whether a rate has passed or failed, based on its trials so far.
type verdict int

const (
	open    verdict = iota // more trials are needed
	held                   // the share of failed trials is within the tolerance
	failed                 // more trials failed than chance explains
	unclear                // the trials show neither a pass nor a failure
)

func (t *tally) judge(cfg *Config) verdict {
	switch n := t.made(); {
	case t.refuted || t.bad > 0 && stats.BinomialTail(t.bad, n, cfg.Bad) <= failChance:
		return failed
	case n < cfg.trials():
		return open
	case float64(t.bad) <= cfg.Bad*float64(n)+1e-9:
		return held
	}
	return unclear
}

// measureState is the state of the measure phase, which tests the two rates that enclose the highest sustainable rate.
type measureState struct {
	cfg       *Config
	rates     tallies
	confirmed bool
	// These are the rates under test. lowEnd is 0 if no lower rate is left to try, and highEnd is 0 if no higher rate
	// is left.
	lowEnd, highEnd, middle float64
	// These are the next amounts by which lowEnd decreases and highEnd increases, as multiples of Config.Width.
	down, up float64
}

func (m *measureState) begin(cfg *Config, lo, hi float64) {
	m.cfg = cfg
	m.rates = tallies{}
	m.down = lowPart
	m.up = highPart
	if lo > 0 {
		m.lowEnd = lo
		if hi > 0 { // otherwise even cfg.Highest passed, so test cfg.Highest
			m.lowEnd = max(rounded(lo*(1-lowPart*cfg.Width)), cfg.Lowest)
		}
	}
	if hi > 0 {
		m.highEnd = hi
		if lo > 0 { // otherwise even cfg.Lowest failed, so test cfg.Lowest
			m.highEnd = min(rounded(hi*(1+highPart*cfg.Width)), cfg.Highest)
		}
	}
}

// judge returns the current verdict on a rate.
func (m *measureState) judge(rate float64) verdict { return m.rates.at(rate).judge(m.cfg) }

// border returns the two rates that currently enclose the highest sustainable rate. See tallies.border.
func (m *measureState) border() (low, high float64) {
	return m.rates.border(func(t *tally) verdict { return t.judge(m.cfg) })
}

// round returns the rates that need another trial. It returns no rates if the rate interval cannot be improved. A
// failed confirmation trial can later make further trials necessary.
func (m *measureState) round() []float64 {
	for {
		m.move()
		var rates []float64
		for _, r := range []float64{m.lowEnd, m.middle, m.highEnd} {
			if r > 0 && m.judge(r) == open && !slices.Contains(rates, r) {
				rates = append(rates, r)
			}
		}
		if len(rates) > 0 || !m.narrow() {
			return rates
		}
	}
}

// move widens the rate interval. It lowers the lower end if that rate did not pass, and raises the upper end if that
// rate did not fail.
func (m *measureState) move() {
	low, high := m.border()
	for m.lowEnd > 0 && low == 0 && m.judge(m.lowEnd) != open {
		if m.lowEnd <= m.cfg.Lowest {
			m.lowEnd = 0
			break
		}
		m.lowEnd = max(rounded(m.lowEnd*max(1-m.down*m.cfg.Width, 0.5)), m.cfg.Lowest)
		m.down *= 2
	}
	for m.highEnd > 0 && high == 0 && m.judge(m.highEnd) != open {
		if m.highEnd >= m.cfg.Highest {
			m.highEnd = 0
			break
		}
		m.highEnd = min(rounded(m.highEnd*(1+min(m.up*m.cfg.Width, 1))), m.cfg.Highest)
		m.up *= 2
	}
	// Rates above a failed rate no longer need testing.
	if high > 0 && m.highEnd >= high {
		m.highEnd = 0
	}
}

// narrow picks a rate to test inside the rate interval if the interval is too wide, and reports whether it picked one.
// It gives up if a rate inside the interval has neither passed nor failed, or if too many rates have failed their
// confirmation trial. More short trials would not help in those cases.
func (m *measureState) narrow() bool {
	low, high := m.border()
	enclosed := low != 0 && high != 0
	if !enclosed || (high-low)/high <= m.cfg.Width {
		return false
	}
	if m.countUnclear(low, high) > 0 || m.refutations() > refutedMax {
		return false
	}
	m.middle = rounded(math.Sqrt(low * high))
	return m.middle > low && m.middle < high
}

// countUnclear counts the rates between low and high whose trials show neither a pass nor a failure.
func (m *measureState) countUnclear(low, high float64) (n int) {
	for r := range m.rates {
		if r > low && r < high && m.judge(r) == unclear {
			n++
		}
	}
	return n
}

// refutations counts the rates that failed their confirmation trial.
func (m *measureState) refutations() (n int) {
	for _, t := range m.rates {
		if t.refuted {
			n++
		}
	}
	return n
}

// shortfall explains why the resulting rate interval does not have the requested width, or returns "" if it does.
func (m *measureState) shortfall() string {
	low, high := m.border()
	switch {
	case low == 0:
		return fmt.Sprintf("no rate from %.6g on held", m.cfg.Lowest)
	case high == 0:
		return fmt.Sprintf("no rate up to %.6g failed", m.cfg.Highest)
	case (high-low)/high > m.cfg.Width && m.refutations() > refutedMax:
		return fmt.Sprintf("the longer trial refuted %d rates that had held", m.refutations())
	case (high-low)/high > m.cfg.Width:
		return fmt.Sprintf("%d rates between the two could not be decided: the trials vary too much",
			m.countUnclear(low, high))
	}
	return ""
}

// left estimates the number of remaining short trials.
func (m *measureState) left() (n int) {
	for _, r := range []float64{m.lowEnd, m.middle} {
		if r > 0 && m.judge(r) == open {
			n += m.cfg.trials() - m.rates.at(r).made()
		}
	}
	if m.highEnd > 0 && m.judge(m.highEnd) == open {
		n += failTrials
	}
	return n
}
