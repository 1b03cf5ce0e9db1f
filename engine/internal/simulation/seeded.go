//go:build seeded

package simulation

const seeded = true

// seedRuntime seeds the random number generator that the runtime uses for goroutines in a synctest bubble. It is
// implemented in the patched runtime; see internal/seeded. The seed 0 turns preemption on again.
func seedRuntime(seed uint64)
