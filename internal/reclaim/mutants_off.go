//go:build !mutants

package reclaim

import "dyno/wal"

// reread is a fault that only a build with the tag mutants can switch on.
func reread(*wal.Log, *wal.SegmentInfo) {}
