package gate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
)

// machine is the state that all metrics of one run share.
type machine struct {
	*rand.Rand
	run    int     // from 0
	common float64 // a normally distributed value
}

// noise returns the logarithm of the disturbance of one metric in one run. level is the metric's own state, which
// persists between runs.
type noise func(m *machine, level *float64) float64

func normal(sigma float64) noise {
	return func(m *machine, _ *float64) float64 { return sigma * m.NormFloat64() }
}

// heavy is Student's t with 3 degrees of freedom, scaled to sigma.
func heavy(sigma float64) noise {
	return func(m *machine, _ *float64) float64 {
		return sigma * m.NormFloat64() / math.Hypot(math.Hypot(m.NormFloat64(), m.NormFloat64()), m.NormFloat64())
	}
}

// drifting gets 0.5 % slower with each run, and has cold caches in the first run of each block. The block design
// cancels the drift, but only the random order cancels the cold start.
func drifting(sigma float64) noise {
	return func(m *machine, _ *float64) float64 {
		cold := 0.0
		if m.run%4 == 0 {
			cold = 0.03
		}
		return 0.005*float64(m.run) + cold + sigma*m.NormFloat64()
	}
}

// correlated is AR(1) with coefficient 0.8.
func correlated(sigma float64) noise {
	return func(m *machine, level *float64) float64 {
		*level = 0.8**level + 0.6*sigma*m.NormFloat64()
		return *level
	}
}

// stepping permanently shifts to a new level before one run in ten.
func stepping(sigma float64) noise {
	return func(m *machine, level *float64) float64 {
		if m.IntN(10) == 0 {
			*level += 3 * sigma * m.NormFloat64()
		}
		return *level + sigma/3*m.NormFloat64()
	}
}

// together is noise that is mostly shared by all metrics of a run.
func together(sigma float64) noise {
	return func(m *machine, _ *float64) float64 {
		return sigma * (0.9*m.common + math.Sqrt(1-0.9*0.9)*m.NormFloat64())
	}
}

var machines = []noise{normal(0.06), heavy(0.06), drifting(0.01), correlated(0.06), stepping(0.04), together(0.06)}

// simulation is a correct harness on a simulated noisy machine.
type simulation struct {
	rule    Rule
	noise   noise
	worse   []float64 // head's true regression in each metric; nil means none
	again   []float64 // the regression during the confirmation; nil means the same as worse
	invalid func(r *rand.Rand, number, discarded int) (base, head int)

	machine
	levels []float64
}

func (s simulation) start(seed uint64) *simulation {
	s.Rand, s.levels = rand.New(rand.NewPCG(seed, 7)), make([]float64, len(s.rule.Metrics))
	return &s
}

// block simulates one attempt at a block.
func (s *simulation) block(number, discarded int, slot Slot) Block {
	b := Block{Number: number, AA: slot.AA, Order: slot.Order}
	var invalid [2]int // invalid runs still to generate, by side
	if s.invalid != nil {
		invalid[0], invalid[1] = s.invalid(s.Rand, number, discarded)
	}
	first := s.run
	for i := range b.Order {
		side := b.side(i)
		r := Run{Commit: "base", Program: fmt.Sprint("program ", first+side), At: int64(s.run),
			Values: map[string]float64{}}
		if side == 1 && !b.AA {
			r.Commit = "head"
		}
		s.common = s.NormFloat64()
		for m, metric := range s.rule.Metrics {
			log := s.noise(&s.machine, &s.levels[m])
			if r.Commit == "head" && s.worse != nil {
				change := math.Log1p(s.worse[m])
				if metric.Higher {
					change = -change
				}
				log += change
			}
			r.Values[metric.Name] = 100 * math.Exp(log)
		}
		if invalid[side]--; invalid[side] >= 0 {
			r.Invalid, b.Redo, b.Discarded = "the generator was late", "a run is invalid", true
		}
		s.run++
		b.Runs = append(b.Runs, r)
	}
	return b
}

// blocks simulates the given blocks, and retries each one until it is accepted.
func (s *simulation) blocks(count int, slot func(number, discarded int) Slot) (blocks []Block) {
	for n := range count {
		for discarded := 0; Counted(blocks) <= n; discarded++ {
			blocks = append(blocks, s.block(n, discarded, slot(n, discarded)))
		}
	}
	return blocks
}

// evidence returns all blocks up to the last analysis, plus confirmation blocks, which Judge uses only if there is a
// candidate.
func (s *simulation) evidence() *Evidence {
	r, e := s.rule, &Evidence{Base: "base", Head: "head", Seed: s.Uint64(), ConfirmSeed: s.Uint64()}
	e.Blocks = s.blocks(r.Slots(r.Looks[len(r.Looks)-1]), func(n, discarded int) Slot {
		return r.Slot(e.Seed, n, discarded)
	})
	if s.again != nil {
		s.worse = s.again
	}
	e.Confirm = s.blocks(r.Confirm, func(n, discarded int) Slot {
		return Slot{Order: RandomOrder(e.ConfirmSeed, n, discarded)}
	})
	return e
}

// sequential is a rule of three analyses, with A/A blocks.
func sequential() Rule {
	r := Default()
	r.Metrics[2].Bound = 0.05 // as for CPU time, so that one effect size fits all of these metrics
	r.Looks, r.ByNoise, r.Nulls, r.Confirm = []int{12, 18, 24}, false, 3, 12
	return r
}

func judged(t *testing.T, r Rule, e *Evidence) *Decision {
	t.Helper()
	d, err := Judge(r, e)
	if err != nil {
		t.Fatal(err)
	}
	return d
}
