package paired

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"

	"dyno/bench/gate"
)

// Side identifies one of the two binaries in a block of runs: base or head.
type Side string

// These are the two binaries of a block of runs. In an A/A block, which measures only noise, both are built from the
// base commit.
const (
	Base Side = "base"
	Head Side = "head"
)

// Stage is a phase of a comparison: the main measurement, or the retest of a suspected regression.
type Stage string

// These are the stages of a comparison. The confirmation stage retests a suspected regression with new blocks, whose
// run orders come from a different seed.
const (
	Main    Stage = "main"
	Confirm Stage = "confirm"
)

// runsPerBlock is the number of runs in a block: two of base and two of head.
const runsPerBlock = 4

// Plan defines which blocks of runs a comparison can measure.
type Plan struct {
	Rule gate.Rule
}

// Slot identifies a block of runs by its stage and its number.
type Slot struct {
	Stage  Stage `json:"stage"`
	Number int   `json:"number"` // index of the block within its stage, starting at 0
}

func (s Slot) String() string {
	if s.Stage == Main {
		return fmt.Sprintf("block %d", s.Number+1)
	}
	return fmt.Sprintf("confirmation %d", s.Number+1)
}

// Assignment holds the random choices for a block of runs: its kind, its run order and the link orders of its binaries.
type Assignment struct {
	Null    bool // true for an A/A block, which compares two binaries of base
	Order   gate.Order
	Layouts map[Side]uint32 // link order seeds; nonzero, and unique to the blocks of one gate.Rule.Start
}

// Assign returns the random choices for a block of runs. They depend only on the seed, the block's Slot and the number
// of earlier attempts that were discarded because of invalid runs. A block that is retried for any other reason
// therefore keeps its run order, even if another process resumes the comparison.
func (p *Plan) Assign(seed uint64, s Slot, discarded int) Assignment {
	a := Assignment{Layouts: map[Side]uint32{}}
	if s.Stage == Main {
		slot := p.Rule.Slot(seed, s.Number, discarded)
		a.Null, a.Order = slot.AA, slot.Order
	} else {
		a.Order = gate.RandomOrder(ConfirmSeed(seed), s.Number, discarded)
	}
	if p.Rule.Sequential != nil {
		s.Number, discarded = p.Rule.Start(s.Number), 0
	}
	purpose := fmt.Sprintf("layouts %s %d", s.Stage, s.Number)
	if discarded > 0 {
		purpose = fmt.Sprintf("%s, void %d", purpose, discarded)
	}
	r := newRand(seed, purpose)
	for i, side := range []Side{Base, Head} {
		// The low bits make the link order unique to this block of runs and this binary. The high bits are random.
		own := uint32(2*s.Number + i)
		if s.Stage == Confirm {
			own += confirmLayouts
		}
		a.Layouts[side] = (r.Uint32N(layoutDraws)+1)<<layoutBits | own
	}
	return a
}

// Null reports whether a block of runs is an A/A block, which compares the base commit with itself.
func (p *Plan) Null(seed uint64, s Slot) bool { return p.Assign(seed, s, 0).Null }

// A link order seed has a random number in its high bits. Its lowest layoutBits bits hold the stage, the block number
// and the Side (base or head). BlocksMax ensures that the block number fits.
const (
	layoutBits     = 11
	layoutDraws    = 1 << 19
	confirmLayouts = 1 << (layoutBits - 1)

	// BlocksMax is the maximum number of blocks of runs in one stage of a comparison.
	BlocksMax = confirmLayouts / 2
)

// ConfirmSeed derives the seed for the run orders of the blocks that retest a suspected regression.
func ConfirmSeed(seed uint64) uint64 { return newRand(seed, "confirmation").Uint64() }

// ProfileSeed derives the seed for the runs that are profiled after a comparison. The result is never 0.
func ProfileSeed(seed uint64) uint64 { return 1 + newRand(seed, "profiles").Uint64N(1<<63-1) }

// newRand returns a deterministic random generator for the seed. Generators for different purposes are independent.
func newRand(seed uint64, purpose string) *rand.Rand {
	return rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Appendf(nil, "dyno paired %d %s", seed, purpose))))
}

// side returns the binary (base or head) that runs at the given position of the run order, counted from 0.
func (a Assignment) side(place int) Side {
	if a.Order[place] == 'A' {
		return Base
	}
	return Head
}
