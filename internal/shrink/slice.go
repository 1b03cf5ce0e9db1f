package shrink

// ReusedMax is the capacity above which a slice of one partition is not kept for reuse. Each of a node's partitions
// would otherwise pay for its largest burst forever.
const ReusedMax = 256

// Empty returns s without its elements, which it clears. It returns nil if s is too large for reuse.
func Empty[T any](s []T) []T {
	if cap(s) > ReusedMax {
		return nil
	}
	clear(s)
	return s[:0]
}
