//go:build !mutants

package replica

// activeMutant returns the deliberate bug that is enabled for all replicas of this process. A normal build has none.
func activeMutant() mutant { return 0 }
