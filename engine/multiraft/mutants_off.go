//go:build !mutants

package multiraft

// activeMutant returns the deliberate bug that is enabled for all groups of this process. A normal build has none.
func activeMutant() mutant { return 0 }

// linger delays the worker only in builds with the mutants tag. In a normal build it does nothing.
func (b *mailbox) linger() {}
