package grpctransport

import "sync"

const (
	// scratchBytes is the minimum size of a pooled memory block. It is above gRPC's threshold for pooling a buffer (1
	// KiB), and large enough for the header of most messages.
	scratchBytes = 4 << 10
	// scratchKeepMax is the size of the largest block that the pool keeps for reuse.
	scratchKeepMax = 256 << 10
)

// scratch is a pool of memory blocks with undefined contents. It implements mem.BufferPool, so that gRPC can return a
// block to the pool when the last reference is released, on any goroutine.
type scratch struct{ blocks sync.Pool }

// Get returns a block of the given length, usually with spare capacity.
func (s *scratch) Get(length int) *[]byte {
	b, _ := s.blocks.Get().(*[]byte)
	if b == nil || cap(*b) < length {
		fresh := make([]byte, max(length, scratchBytes))
		b = &fresh
	}
	*b = (*b)[:length]
	return b
}

// Put returns a block to the pool. No references into the block may remain.
func (s *scratch) Put(b *[]byte) {
	if cap(*b) >= scratchBytes && cap(*b) <= scratchKeepMax {
		s.blocks.Put(b)
	}
}
