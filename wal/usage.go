package wal

import "unsafe"

// Usage is the disk space and the memory that a log holds beside its segments and its index.
type Usage struct {
	// SpareBytes is the space of the files that wait to become segments. It includes Log.Reusable.
	SpareBytes int64
	// CatalogBytes is the size of the catalog files.
	CatalogBytes int64
	// FrameBytes is the memory of the buffer for frames, and ImageBytes is the memory of all Images.
	FrameBytes, ImageBytes int64
	// PackingBytes is the memory of the running calls of Pack and Sort, including their arguments.
	PackingBytes int64
	// ReadHistoryBytes is the memory with which the log decides what to read ahead.
	ReadHistoryBytes int64
}

// Usage returns the present values. It asks the file system for the sizes of the catalog files.
func (l *Log) Usage() Usage {
	u := Usage{
		SpareBytes: l.pool.files() * l.opts.SegmentBytes,
		FrameBytes: l.counters.arenaBytes.Load(), ImageBytes: l.counters.imageBytes.Load(),
		PackingBytes: l.counters.packingBytes.Load(), ReadHistoryBytes: l.missed.heapBytes(),
	}
	for k := range catalogCopies {
		size, _ := l.opts.FS.Stat(l.catalogPath(k)) // a missing file takes no space
		u.CatalogBytes += size
	}
	return u
}

// files returns the number of files that the pool holds.
func (p *pool) files() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return int64(p.available(false) + len(p.reusable))
}

// heapBytes returns about the memory with which the file is written through the given buffer. If the batches are tiny,
// the lists of their extents take as much as the segment.
func (p *layout) heapBytes(buf []byte, fromPacked bool) int64 {
	const extentBytes, rowBytes = int64(unsafe.Sizeof(Extent{})), int64(unsafe.Sizeof(packRow{}))
	count, data := int64(len(p.extents)), max(totalBytes(p.extents), 1)
	lists := 2 * count * extentBytes // the caller has a list too
	if fromPacked {
		lists += count * (rowBytes + extentBytes) // the old table, and the translated extents
	}
	moves := count * min(int64(len(buf)), data) / data * rowBytes
	return int64(len(p.head)) + lists + moves + alignedBytes(buf) + min(data, spanBytesMax)
}

// alignedBytes returns the memory of a result of vfs.Aligned, which allocates one more page to align the buffer.
func alignedBytes(b []byte) int64 {
	const hugePageBytes = 2 << 20
	switch n := int64(cap(b)); {
	case n >= hugePageBytes:
		return n + hugePageBytes
	case n > 0:
		return n + pageBytes
	}
	return 0
}
