//go:build !mutants

package hosting

// wasteAllocation does nothing. With the mutants build tag, it can inject an extra allocation.
func wasteAllocation() {}
