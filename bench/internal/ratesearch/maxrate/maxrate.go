package maxrate

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
)

// ErrConfig means that the search settings are invalid.
var ErrConfig = errors.New("maxrate")

// Config configures a search for the highest rate that passes its trials. A zero field selects the default. Rates are
// in events/s.
type Config struct {
	Start     float64 // first rate to try; default 10,000, or the nearest rate from Lowest to Highest
	Lowest    float64 // lowest rate to try; default 10
	Highest   float64 // highest rate to try; default 1e8
	Width     float64 // width of the resulting rate interval, as a fraction of its upper end; default 0.03
	Bad       float64 // tolerated share of failed trials per rate; default 0.05; a negative value means 0
	TrialsMax int     // maximum number of trials in the whole search; default 300
	Seed      uint64  // seed for the order of the rates in a round; default 1
}

// These constants bound the fields of a Config.
const (
	widthMin, widthMax = 0.01, 0.9
	badMin, badMax     = 0.01, 0.5 // Bad may also be 0
)

func (c *Config) setDefaults() {
	c.Lowest = cmp.Or(c.Lowest, 10)
	c.Highest = cmp.Or(c.Highest, 1e8)
	c.Start = cmp.Or(c.Start, min(max(10_000, c.Lowest), c.Highest))
	c.Width = cmp.Or(c.Width, 0.03)
	c.Bad = max(cmp.Or(c.Bad, 0.05), 0)
	c.TrialsMax = cmp.Or(c.TrialsMax, 300)
	c.Seed = cmp.Or(c.Seed, 1)
}

func (c *Config) validate() error {
	ratesInOrder := 0 < c.Lowest && c.Lowest <= c.Start && c.Start <= c.Highest // false if a rate is NaN
	switch {
	case !ratesInOrder || math.IsInf(c.Highest, 0):
		return fmt.Errorf("%w: want 0 < lowest rate (%v) <= start rate (%v) <= highest rate (%v)", ErrConfig, c.Lowest,
			c.Start, c.Highest)
	case !(c.Width >= widthMin && c.Width <= widthMax):
		return fmt.Errorf("%w: invalid interval width %v: want %v to %v", ErrConfig, c.Width, widthMin, widthMax)
	case c.Bad != 0 && !(c.Bad >= badMin && c.Bad <= badMax):
		return fmt.Errorf("%w: invalid tolerated share of bad trials %v: want 0, or %v to %v", ErrConfig, c.Bad, badMin,
			badMax)
	case c.TrialsMax < 1:
		return fmt.Errorf("%w: %d trials: want at least 1", ErrConfig, c.TrialsMax)
	}
	return nil
}

// Phase is the phase of the search that a trial belongs to.
type Phase string

const (
	Search  Phase = "search"
	Measure Phase = "measure"
	Confirm Phase = "confirm" // one long trial that confirms the highest passing rate
)

// Trial describes the next test to run: the rate to try, and the search phase that requests it.
type Trial struct {
	Phase Phase
	Rate  float64
}

// Answer is the current result of a search: an interval that encloses the highest sustainable rate.
type Answer struct {
	Low       float64 // highest rate that passed, or 0 if none did
	High      float64 // lowest rate that failed, or 0 if none did
	Confirmed bool    // the confirmation trial at the rate Low passed
	Why       string  // reason why the interval does not have the requested width, or "" if it does
	Trials    int     // number of trials run
}

// Plan holds the state of a rate search and chooses the rates to try. It is not safe for concurrent use.
type Plan struct {
	cfg     Config
	rng     *rand.Rand
	phase   Phase     // phase of the current round
	queue   []float64 // rates still to be tried in the current round, in order
	pending bool      // Next has returned a trial whose outcome is not known yet
	trials  int
	over    bool
	why     string

	search  searchState
	measure measureState
}

// New creates the plan for a new rate search. Error: ErrConfig.
func New(cfg Config) (*Plan, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	p := &Plan{cfg: cfg, rng: rand.New(rand.NewPCG(cfg.Seed, 0x6d617872))}
	p.search.begin(&cfg)
	return p, nil
}

// Config returns the plan's configuration with the defaults filled in.
func (p *Plan) Config() Config { return p.cfg }

// Next returns the trial to run now, or false if the search is over. It returns the same trial until Take is called.
func (p *Plan) Next() (Trial, bool) {
	for !p.over && len(p.queue) == 0 {
		p.phase, p.queue = p.round()
		p.rng.Shuffle(len(p.queue), func(i, j int) { p.queue[i], p.queue[j] = p.queue[j], p.queue[i] })
	}
	if p.over {
		return Trial{}, false
	}
	if p.trials >= p.cfg.TrialsMax {
		p.over, p.why = true, fmt.Sprintf("%d trials were not enough", p.cfg.TrialsMax)
		return Trial{}, false
	}
	p.pending = true
	return Trial{p.phase, p.queue[0]}, true
}

// Take records the outcome of the trial that Next returned.
func (p *Plan) Take(good bool) {
	if !p.pending {
		panic("BUG: Take called without a trial from Next")
	}
	rate := p.queue[0]
	p.pending, p.queue = false, p.queue[1:]
	p.trials++
	switch p.phase {
	case Search:
		p.search.rates.at(rate).take(good)
	case Measure:
		p.measure.rates.at(rate).take(good)
	case Confirm:
		p.measure.confirmed = good
		p.measure.rates.at(rate).refuted = !good
	}
}

// round returns the next group of rates to try, and their search phase. It returns no rates once the search is over.
func (p *Plan) round() (Phase, []float64) {
	if !p.search.over {
		if rates := p.search.round(); len(rates) > 0 {
			return Search, rates
		}
		p.measure.begin(&p.cfg, p.search.lo, p.search.hi)
	}
	if rates := p.measure.round(); len(rates) > 0 {
		return Measure, rates
	}
	if low, _ := p.measure.border(); low > 0 && !p.measure.confirmed {
		return Confirm, []float64{low}
	}
	p.over = true
	p.why = p.measure.shortfall()
	return "", nil
}

// Answer returns the current result, which is final once Next returns false. The rate in Low is valid only if Confirmed
// is set.
func (p *Plan) Answer() Answer {
	low, high := p.measure.border()
	return Answer{Low: low, High: high, Confirmed: p.measure.confirmed, Why: p.why, Trials: p.trials}
}

// Left estimates the number of remaining short and long trials.
func (p *Plan) Left() (short, long int) {
	if p.over {
		return 0, 0
	}
	if !p.measure.confirmed {
		long = 1
	}
	short = p.measure.left()
	if !p.search.over {
		short = p.search.left() + p.cfg.trials() + failTrials
	}
	return min(short, p.cfg.TrialsMax-p.trials), long
}

// tally counts the outcomes of the trials at one rate.
type tally struct {
	good, bad int
	refuted   bool // the confirmation trial at this rate failed
}

func (t *tally) take(good bool) {
	if good {
		t.good++
	} else {
		t.bad++
	}
}

func (t *tally) made() int { return t.good + t.bad }

// tallies holds the counts of trial outcomes for each rate.
type tallies map[float64]*tally

func (r tallies) at(rate float64) *tally {
	t := r[rate]
	if t == nil {
		t = &tally{}
		r[rate] = t
	}
	return t
}

// border returns the two rates that enclose the highest sustainable rate. The upper end is the lowest rate that failed.
// The lower end is the highest passing rate below the upper end. An end is 0 if there is no such rate.
func (r tallies) border(judge func(*tally) verdict) (low, high float64) {
	for rate, t := range r {
		if judge(t) == failed && (high == 0 || rate < high) {
			high = rate
		}
	}
	for rate, t := range r {
		belowHigh := high == 0 || rate < high
		if judge(t) == held && rate > low && belowHigh {
			low = rate
		}
	}
	return low, high
}

// rounded rounds a rate to four significant digits, which keeps names short and neighbouring rates distinct.
func rounded(rate float64) float64 {
	r, err := strconv.ParseFloat(strconv.FormatFloat(rate, 'e', 3, 64), 64)
	if err != nil {
		panic("BUG: maxrate: " + err.Error())
	}
	return r
}
