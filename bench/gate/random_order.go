package gate

import (
	"math/rand/v2"
	"slices"
)

// Order is the order of the four runs of a block. A stands for base. B stands for head or, in an A/A block, for a
// second binary of base. Both orders cancel out a linear drift in the machine's speed.
type Order string

const (
	ABBA Order = "ABBA"
	BAAB Order = "BAAB"
)

// The run orders and the positions of the A/A blocks come from separate random streams, so they are independent.
const (
	orderStream    = 1
	aaStream       = 2
	discardedShift = 8 // position of the discarded-attempt count within the random stream's id
)

// RandomOrder returns the run order of the block with the given number, counted from 0. The caller chooses the seed,
// logs it before the first run, and uses it for only one stage of one comparison.
//
// The parameter discarded is the number of earlier attempts at this block that were discarded because of invalid runs.
// A retry normally keeps its order, but a new order is drawn after each discarded attempt. The gate counts whether base
// or head had the invalid runs, and that count is fair only if the attempts have independent orders.
func RandomOrder(seed uint64, number, discarded int) Order {
	random := rand.New(rand.NewPCG(seed, orderStream|uint64(discarded)<<discardedShift))
	for range number {
		random.Uint64()
	}
	if random.Uint64()>>63 == 0 {
		return ABBA
	}
	return BAAB
}

// Slot holds the randomly chosen properties of a block of runs: whether it is an A/A block, and its run order.
type Slot struct {
	AA    bool
	Order Order
}

// Slot returns the run order of the block with the given number, and whether it is an A/A block. See RandomOrder for
// the arguments. The A/A blocks are placed at random among the blocks of the first interim analysis, so that both kinds
// of block see the same machine conditions.
func (r Rule) Slot(seed uint64, number, discarded int) Slot {
	aa := rand.New(rand.NewPCG(seed, aaStream)).Perm(r.Slots(r.Looks[0]))[:r.Nulls]
	return Slot{AA: slices.Contains(aa, number), Order: RandomOrder(seed, number, discarded)}
}

// Slots returns the total number of blocks of runs that an interim analysis needs. It adds the A/A blocks to the given
// number of blocks that compare the two commits.
func (r Rule) Slots(analysis int) int { return analysis + r.Nulls }
