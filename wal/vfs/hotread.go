package vfs

import (
	"errors"

	"golang.org/x/sys/unix"
)

// A scheduled read first asks the kernel whether its pages are cached, because a read from the disk must wait for a
// turn. This file saves that system call for consumers that read from the page cache anyway.

const (
	// A file is hot after hotReads consecutive reads from the page cache.
	hotReads = 64
	// hotBytesMax limits a read that may start a load before its turn. For a larger read, asking first costs little.
	hotBytesMax = 128 << 10
)

// noteRead counts a read towards hotReads. It does nothing if o is nil.
func (o *osFile) noteRead(missed bool) {
	switch {
	case o == nil:
	case missed:
		o.hits.Store(0)
	case o.hits.Load() < hotReads:
		o.hits.Add(1)
	}
}

// readIfHot tries to read the cached beginning of a range, if o is a hot file. After a short read, the kernel loads the
// rest without a turn, and the file is no longer hot.
func (o *osFile) readIfHot(p []byte, off int64) (n int, tried bool) {
	if o == nil || len(p) > hotBytesMax || o.hits.Load() < hotReads {
		return 0, false
	}
	n, err := unix.Preadv2(o.fd, [][]byte{p}, off, unix.RWF_NOWAIT)
	if o.closed.Load() { // the descriptor may have belonged to another file
		return 0, false
	}
	if n < len(p) {
		o.hits.Store(0)
	}
	return max(n, 0), err == nil || errors.Is(err, unix.EAGAIN) // some file systems refuse RWF_NOWAIT
}
