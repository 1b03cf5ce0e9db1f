//go:build !mutants

package coordinator

// forced returns the mutant of every coordinator in this process. A production build has none.
func forced() mutant { return 0 }
