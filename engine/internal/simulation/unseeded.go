//go:build !seeded

package simulation

const seeded = false

// seedRuntime does nothing without the patched runtime: the scheduler decides the order of simultaneous events.
func seedRuntime(uint64) {}
