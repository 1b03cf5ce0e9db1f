package wal

import (
	"sync"

	"dyno/wal/vfs"
)

// This file reads a consumer's extents through the page cache, so that further consumers need no disk. The kernel's own
// read-ahead would mostly load the batches of other streams, so the log tells the kernel what to load.

// prefetch starts to load the extents, unless the last extent suggests that they are in the page cache.
func prefetch(f vfs.File, extents []Extent) {
	if len(extents) == 0 {
		return
	}
	vfs.Advise(f, vfs.Random, 0, 0)
	if last := extents[len(extents)-1]; !vfs.Uncached(f, last.Pos+last.Bytes/2) {
		return
	}
	for len(extents) > 0 {
		n := countNearbyExtents(extents)
		vfs.Advise(f, vfs.WillNeed, extents[0].Pos, extents[n-1].end()-extents[0].Pos)
		extents = extents[n:]
	}
}

const (
	// cachedGapMax is the gap between two extents that takes about as long to copy as another system call takes.
	cachedGapMax = 4 << 10
	// sparseSpanMax limits a read that includes gaps, so that its buffer stays in the processor's cache.
	sparseSpanMax = 128 << 10
)

var sparseBuffers = sync.Pool{New: func() any { return new([sparseSpanMax]byte) }}

// readCached reads the extents into memory from alloc, and passes them to the last argument in order. Gaps take at most
// a fifth of that memory.
func readCached(f vfs.File, extents []Extent, alloc func(int) []byte, each func(Extent, []byte) error) error {
	for len(extents) > 0 {
		n := 1
		for ; n < len(extents) && extents[n].end()-extents[0].Pos <= sparseSpanMax; n++ {
			if gap := extents[n].Pos - extents[n-1].end(); gap < 0 || gap > cachedGapMax {
				break
			}
		}
		if err := readSpan(f, extents[:n], alloc, each); err != nil {
			return err
		}
		extents = extents[n:]
	}
	return nil
}

// readSpan is readCached with a single system call.
func readSpan(f vfs.File, extents []Extent, alloc func(int) []byte, each func(Extent, []byte) error) error {
	start, bytes := extents[0].Pos, totalBytes(extents)
	var buf, compact []byte
	if span := extents[len(extents)-1].end() - start; span <= bytes+bytes/4 {
		buf = alloc(int(span))
	} else {
		sparse := sparseBuffers.Get().(*[sparseSpanMax]byte)
		defer sparseBuffers.Put(sparse)
		buf, compact = sparse[:span], alloc(int(bytes))
	}
	if n, err := f.ReadAt(buf, start); n < len(buf) {
		return err
	}
	for _, e := range extents {
		data := buf[e.Pos-start:][:e.Bytes:e.Bytes]
		if compact != nil {
			n := copy(compact, data)
			data, compact = compact[:n:n], compact[n:]
		}
		if err := each(e, data); err != nil {
			return err
		}
	}
	return nil
}
