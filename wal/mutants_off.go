//go:build !mutants

package wal

// forced returns the deliberate bugs (mutants) enabled for every log in this process. A normal build has none.
func forced() mutant { return 0 }
