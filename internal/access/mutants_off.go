//go:build !mutants

package access

func mutated(mutant) bool { return false }
