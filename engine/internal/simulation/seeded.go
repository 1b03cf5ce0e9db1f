//go:build seeded

package simulation

import _ "unsafe" // for go:linkname

const seeded = true

// seedRuntime seeds the random number generator that the runtime uses for goroutines in a synctest bubble. It is
// implemented in the patched runtime; see internal/seeded. The seed 0 turns preemption on again.
func seedRuntime(seed uint64)

// The patched runtime counts each allocation by its call stack while runtime.MemProfileRate is 1.

//go:linkname allocationSites runtime.allocationSites
func allocationSites() ([]callStack, []allocated)

//go:linkname countLive runtime.countLive
func countLive(bySite []allocated)

//go:linkname collectNumbered runtime.collectNumbered
func collectNumbered()
