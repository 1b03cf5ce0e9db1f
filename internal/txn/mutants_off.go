//go:build !mutants

package txn

func mutated(string) bool { return false }
