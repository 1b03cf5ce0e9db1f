package lab

import (
	"fmt"
	"math/rand/v2"
)

// Turn is one scheduled measurement of one configuration (a Cell).
type Turn struct {
	Cell   int
	Number int
	Seed   uint64
	Name   string // shown in progress output
}

// The streams of random numbers that order the configurations with and without Cell.First.
const firstStream, otherStream = 1, 0x64796e6f

// Order returns all repetitions in execution order. Configurations with First set run first. All configurations run
// in rounds, with one repetition of each configuration per round. A block is a group of configurations that are
// compared with each other. Each round shuffles the blocks, and the configurations within each block. The
// configurations of a block stay adjacent, so that machine drift affects them equally.
func (e *Experiment) Order(seed uint64) []Turn {
	return append(e.rounds(true, seed, firstStream), e.rounds(false, seed, otherStream)...)
}

// rounds returns the repetitions of the configurations whose First has the given value.
func (e *Experiment) rounds(first bool, seed, stream uint64) (turns []Turn) {
	r := rand.New(rand.NewPCG(seed, stream))
	var blocks [][]int
	at := map[string]int{}
	most := 0
	for i, c := range e.Cells {
		b, ok := at[c.Block]
		if !ok {
			b = len(blocks)
			at[c.Block] = b
			blocks = append(blocks, nil)
		}
		blocks[b] = append(blocks[b], i)
		most = max(most, c.Repetitions)
	}
	for n := 1; n <= most; n++ {
		r.Shuffle(len(blocks), func(i, j int) { blocks[i], blocks[j] = blocks[j], blocks[i] })
		for _, block := range blocks {
			r.Shuffle(len(block), func(i, j int) { block[i], block[j] = block[j], block[i] })
			for _, i := range block {
				if c := &e.Cells[i]; c.First == first && n <= c.Repetitions {
					name := fmt.Sprintf("%s, repetition %d", c.Arm, n)
					turns = append(turns, Turn{i, n, seed + uint64(n) - 1, name})
				}
			}
		}
	}
	return turns
}
