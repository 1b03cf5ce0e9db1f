//go:build mutants

package multiraft

import "dyno/internal/mutant"

// SetMutant enables one deliberate fault of this package for the whole process, as "name" or "name:size". An empty name
// disables the fault. SetMutant exists only in builds with the mutants tag. Package internal/mutant lists the names.
func SetMutant(name string) error { return mutant.SetIn("multiraft", name) }
