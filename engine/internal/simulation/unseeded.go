//go:build !seeded

package simulation

const seeded = false

// seedRuntime does nothing without the patched runtime. The scheduler then decides the order of simultaneous events.
func seedRuntime(uint64) {}

// Only the patched runtime counts allocations.

func allocationSites() ([]callStack, []allocated) { return nil, nil }
func countLive([]allocated)                       {}
func collectNumbered()                            {}
