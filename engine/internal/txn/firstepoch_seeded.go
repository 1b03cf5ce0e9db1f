//go:build seeded

package txn

import "math"

// firstEpoch is close to the limit in the simulation, so that its producers often run out of epochs.
const firstEpoch = math.MaxInt16 - 12
