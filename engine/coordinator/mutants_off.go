//go:build !mutants

package coordinator

// forced returns the bugs that are injected into every coordinator in this process. A production build has none.
func forced() mutant { return 0 }
