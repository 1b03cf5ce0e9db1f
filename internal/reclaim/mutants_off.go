//go:build !mutants

package reclaim

import "dyno/wal"

// reread does nothing. With the mutants build tag it implements the three-reads mutant.
func reread(*wal.Log, *wal.SegmentInfo) {}

// mutated reports whether a mutant is active, which is never the case without the mutants build tag.
func mutated(string) bool { return false }
