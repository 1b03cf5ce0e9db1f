//go:build !mutants

package hosting

// wasteAllocation does nothing. With the mutants build tag, it can inject an extra allocation.
func wasteAllocation() {}

// mutated reports whether a deliberate bug is enabled, which is never the case without the mutants build tag.
func mutated(string) bool { return false }
