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

// Order returns all repetitions in execution order. Configurations with First set run first. The other configurations
// run in rounds, with one repetition of each configuration per round. A block is a group of configurations that are
// compared with each other. Each round shuffles the blocks, and the configurations within each block. The
// configurations of a block stay adjacent, so that machine drift affects them equally.
func (e *Experiment) Order(seed uint64) (turns []Turn) {
	r := rand.New(rand.NewPCG(seed, 0x64796e6f))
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
	add := func(i, n int, first bool) {
		if c := &e.Cells[i]; c.First == first && n <= c.Repetitions {
			turns = append(turns, Turn{i, n, seed + uint64(n) - 1, fmt.Sprintf("%s, repetition %d", c.Arm, n)})
		}
	}
	for n := 1; n <= most; n++ {
		for i := range e.Cells {
			add(i, n, true)
		}
	}
	for n := 1; n <= most; n++ {
		r.Shuffle(len(blocks), func(i, j int) { blocks[i], blocks[j] = blocks[j], blocks[i] })
		for _, block := range blocks {
			r.Shuffle(len(block), func(i, j int) { block[i], block[j] = block[j], block[i] })
			for _, i := range block {
				add(i, n, false)
			}
		}
	}
	return turns
}
