//go:build !mutants

package multiraft

// activeMutant returns the mutant that is enabled for all groups of this process. A normal build has none.
func activeMutant() mutant { return 0 }

// linger does nothing in a normal build.
func (b *mailbox) linger() {}
