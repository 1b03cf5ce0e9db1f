//go:build !mutants

package mutant

const compiled = false

// sized discards the name, so that the name is not in the binary.
func (part) sized(string, unit) *Mutant { return nil }
