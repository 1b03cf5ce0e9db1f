//go:build !mutants

package reclaim

import "dyno/wal"

// reread is a fault that only a build with the tag mutants can switch on.
func reread(*wal.Log, *wal.SegmentInfo) {}

// mutated reports whether a fault is switched on, which only a build with the tag mutants can do.
func mutated(string) bool { return false }
