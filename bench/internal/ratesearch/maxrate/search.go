package maxrate

import "math"

const (
	searchVotes   = 2 // a rate passes or fails once this many of its trials agree
	between       = 3 // number of rates tried in each subdivision of the interval
	searchPart    = 6 // the search phase ends at a resolution of Width / searchPart
	votesExpected = 2.2
)

// searchState is the state of the search phase, which locates the boundary between rates that pass and rates that fail.
type searchState struct {
	cfg   *Config
	rates tallies
	batch []float64 // rates under test, ascending
	lo    float64   // highest passing rate below hi, or 0
	hi    float64   // lowest rate that failed, or 0
	over  bool
}

func (s *searchState) begin(cfg *Config) {
	s.cfg, s.rates = cfg, tallies{}
	s.batch = []float64{min(max(rounded(cfg.Start), cfg.Lowest), cfg.Highest)}
}

// round returns the undecided rates of the current batch, or the rates of the next batch. It returns none once the
// boundary is known precisely enough.
func (s *searchState) round() []float64 {
	for {
		s.lo, s.hi = s.rates.border(votes)
		var left []float64
		for _, r := range s.batch {
			aboveLow := s.lo == 0 || r > s.lo
			belowHigh := s.hi == 0 || r < s.hi
			if votes(s.rates.at(r)) == open && aboveLow && belowHigh {
				left = append(left, r)
			}
		}
		if len(left) > 0 {
			return left
		}
		if s.batch = s.next(); len(s.batch) == 0 {
			s.over = true
			return nil
		}
	}
}

// votes decides whether a rate passed or failed, by a majority vote of the rate's trials.
func votes(t *tally) verdict {
	switch {
	case t.bad >= searchVotes:
		return failed
	case t.good >= searchVotes:
		return held
	}
	return open
}

// next returns the next rates to try, once each rate in the current batch has passed or failed.
func (s *searchState) next() []float64 {
	switch {
	case s.hi == 0 && s.lo < s.cfg.Highest:
		return []float64{min(rounded(2*s.lo), s.cfg.Highest)}
	case s.hi == 0: // even the rate cfg.Highest passed
		return nil
	case s.lo == 0 && s.hi > s.cfg.Lowest:
		return []float64{max(rounded(s.hi/2), s.cfg.Lowest)}
	case s.lo == 0 || s.hi/s.lo-1 <= s.cfg.Width/searchPart: // even cfg.Lowest failed, or the gap is small enough
		return nil
	}
	var out []float64
	for i := 1; i <= between; i++ {
		r := rounded(s.lo * math.Pow(s.hi/s.lo, float64(i)/(between+1)))
		inside := r > s.lo && r < s.hi
		distinct := len(out) == 0 || r > out[len(out)-1]
		if inside && distinct {
			out = append(out, r)
		}
	}
	return out
}

// left estimates the number of remaining trials.
func (s *searchState) left() int {
	ratio := 4.0 // assumed until one rate has passed and one has failed
	if s.lo > 0 && s.hi > 0 {
		ratio = s.hi / s.lo
	}
	rounds := math.Log(math.Log(ratio)/math.Log(1+s.cfg.Width/searchPart)) / math.Log(between+1)
	return int(math.Ceil(max(rounds, 0) * votesExpected * 2)) // about two of the three rates in a batch need trials
}
