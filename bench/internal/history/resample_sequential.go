//go:build linux

package history

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"

	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
)

// sequentialBlock holds what a sequential rule needs to know about a block besides its metrics.
type sequentialBlock struct {
	Number  int        `json:"number"`
	Order   gate.Order `json:"order"`
	Seconds float64    `json:"seconds"`
	Tails   []runTail  `json:"tails"`          // by run
	Work    string     `json:"work,omitempty"` // see workText
}

type runTail struct {
	Responses gate.Histogram `json:"responses,omitzero"`
	LongestMS float64        `json:"longest_ms"`
	Lagged    bool           `json:"lagged,omitempty"`
}

// startsMin is the number of starts of the brokers that resampling needs.
const startsMin = 10

// wholeStarts groups the blocks that ran on the same brokers, and drops incomplete groups. Error: ErrTrials.
func wholeStarts(blocks []trialBlock, rule gate.Rule) (starts [][]trialBlock, err error) {
	size := max(1, rule.Sequential.PerStart)
	var start []trialBlock
	for _, b := range blocks {
		s := b.Sequential
		complete := len(s.Order) == len(b.Runs) && len(s.Tails) == len(b.Runs)
		knownOrder := s.Order == gate.ABBA || s.Order == gate.BAAB
		if !complete || !knownOrder {
			return nil, fmt.Errorf("%w: a recorded block has no valid order, or not four runs", ErrTrials)
		}
		if b.Sequential.Number%size != len(start) {
			start = nil
		}
		if b.Sequential.Number%size == len(start) {
			start = append(start, b)
		}
		if len(start) == size {
			starts, start = append(starts, start), nil
		}
	}
	if len(starts) < startsMin {
		return nil, fmt.Errorf("%w: only %d matching blocks are recorded, but resampling requires at least %d; "+
			"run `dyno trials --count 1` to record more", ErrTrials, size*len(starts), size*startsMin)
	}
	return starts, nil
}

// simulateSequential calls simulate for a sequential rule. Error: ErrTrials.
func simulateSequential(ctx context.Context, w io.Writer, blocks []trialBlock, rule gate.Rule, worse float64,
	count int) error {
	starts, err := wholeStarts(blocks, rule)
	if err != nil {
		return err
	}
	return simulate(ctx, w, rule, worse, count, func(worse map[string]float64, seed uint64) (*gate.Decision, error) {
		return resampleSequential(starts, rule, worse, seed)
	})
}

// resampleSequential is like resample, for a sequential rule. It draws whole starts, and tosses one coin for each start
// to choose the head. Brokers that were slow for their whole life therefore stay so, as in a real comparison.
func resampleSequential(starts [][]trialBlock, rule gate.Rule, worse map[string]float64,
	seed uint64) (*gate.Decision, error) {
	random := rand.New(rand.NewPCG(seed, 0))
	e := &gate.Evidence{Base: "base", Head: "head", Seed: random.Uint64()}
	times := factors(rule, worse)
	for share := 1.0; ; {
		for _, i := range random.Perm(len(starts)) {
			swap := random.IntN(2) == 1
			for _, b := range starts[i] {
				n := len(e.Blocks)
				e.Blocks = append(e.Blocks, b.replayed(n, rule.Slot(e.Seed, n, 0), swap, times))
				if rule.Start(n) != n { // the first block includes the start of the brokers
					e.Blocks[n].Seconds *= share
				}
			}
			if n := len(e.Blocks); n < rule.Sequential.PassFrom || !rule.Sequential.Narrows && n < rule.Looks[1] {
				continue // the judge replays all blocks, so it is called only if its decision affects the next blocks
			}
			d, err := gate.Judge(rule, e)
			if err != nil || d.Verdict != gate.Continue {
				return d, err
			}
			share = benchmark.QuickShare(rule.Metrics, d.Settled())
		}
	}
}

// replayed is like relabelled, but keeps each run with its side, or with the other side if swap is set.
func (b *trialBlock) replayed(number int, s gate.Slot, swap bool, times map[string]float64) gate.Block {
	places := []int{0, 1, 2, 3}
	if swap == (s.Order == b.Sequential.Order) {
		places = []int{1, 0, 3, 2}
	}
	var moved trialBlock
	for _, from := range places {
		moved.Runs = append(moved.Runs, madeUnique(b.Runs[from], number))
	}
	out := moved.relabelled(number, s, times)
	out.Seconds = b.Sequential.Seconds
	for i, from := range places {
		run, tail := &out.Runs[i], b.Sequential.Tails[from]
		run.Responses = tail.Responses
		run.LongestMS = tail.LongestMS
		run.Lagged = tail.Lagged
	}
	return out
}
