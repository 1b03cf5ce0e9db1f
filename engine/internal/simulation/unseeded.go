//go:build !seeded

package simulation

const seeded = false

// seedRuntime does nothing without the patched runtime. The scheduler then decides the order of simultaneous events.
func seedRuntime(uint64) {}
