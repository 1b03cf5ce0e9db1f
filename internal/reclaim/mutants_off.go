//go:build !mutants

package reclaim

import "dyno/wal"

// reread does nothing. With the mutants build tag, it can inject redundant reads of a WAL segment.
func reread(*wal.Log, *wal.SegmentInfo) {}

// mutated reports whether a deliberate bug is enabled, which is never the case without the mutants build tag.
func mutated(string) bool { return false }
