package gate

import (
	"math"
	"testing"
)

// Both orders are equally likely. The order is independent of the next block's, the next seed's, and the order after a
// discarded attempt.
func TestOrdersAreRandom(t *testing.T) {
	const seeds, blocks = 1000, 4
	for discarded := range 8 {
		count := map[string]int{}
		for i := range seeds * blocks {
			seed, n := uint64(i/blocks), i%blocks
			order := RandomOrder(seed, n, discarded)
			for what, same := range map[string]bool{
				"ABBA": order == ABBA, "as the next block": order == RandomOrder(seed, n+1, discarded),
				"as the next seed": order == RandomOrder(seed+1, n, discarded),
				"as the next try":  order == RandomOrder(seed, n, discarded+1),
			} {
				if same {
					count[what]++
				}
			}
		}
		for what, n := range count {
			if d := n - seeds*blocks/2; d*d > 16*seeds*blocks/4 { // 4 standard deviations
				t.Errorf("%d discarded: %s in %d of %d", discarded, what, n, seeds*blocks)
			}
		}
	}
}

func TestSlotsHoldTheNullBlocks(t *testing.T) {
	r := sequential()
	at := make([]int, r.Slots(12))
	const seeds = 1500
	for seed := range uint64(seeds) {
		nulls := 0
		for n := range r.Slots(24) {
			s := r.Slot(seed, n, 0)
			if s.Order != RandomOrder(seed, n, 0) {
				t.Fatal("Slot and RandomOrder return different orders")
			}
			if s.AA {
				nulls++
				at[n]++ // out of range if it is after the first analysis
			}
		}
		if nulls != r.Nulls {
			t.Fatalf("%d null blocks", nulls)
		}
	}
	for n, count := range at {
		if math.Abs(float64(count)-seeds*0.2) > 4*math.Sqrt(seeds*0.2*0.8) {
			t.Errorf("number %d is a null block in %d of %d", n, count, seeds)
		}
	}
}
