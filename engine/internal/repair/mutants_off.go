//go:build !mutants

package repair

// mutated reports whether a deliberate bug is enabled, which is never the case without the mutants build tag.
func mutated(string) bool { return false }
