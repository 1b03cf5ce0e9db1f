package work

import "dyno/bench/internal/simtime/probe/wire"

// Blocks lists the blocks of the broker.
func (m *Meter) Blocks() (list []wire.Block) {
	m.eachBlock(func(f *function, block int) {
		b := f.blocks[block]
		b.Function = f.displayName()
		list = append(list, b)
	})
	return list
}

// Taken returns a bit for each of Blocks, which is set if the block has ever run.
func (m *Meter) Taken() (bits []byte) {
	m.tally.update()
	number := 0
	m.eachBlock(func(f *function, block int) {
		if number%8 == 0 {
			bits = append(bits, 0)
		}
		if f.counters != nil && f.counters[block] > 0 {
			bits[number/8] |= 1 << (number % 8)
		}
		number++
	})
	return bits
}

func (m *Meter) eachBlock(visit func(f *function, block int)) {
	for _, functions := range m.tally.functions {
		for i := range functions {
			for block := range functions[i].blocks {
				visit(&functions[i], block)
			}
		}
	}
}
