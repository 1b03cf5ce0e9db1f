//go:build !mutants

package hosting

// wasteAllocation is a fault that only a build with the tag mutants can switch on.
func wasteAllocation() {}
