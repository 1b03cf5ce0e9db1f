package wal

// Usage is the disk space and the memory that a log holds beside its segments and its index.
type Usage struct {
	// SpareBytes is the space of the files that wait to become segments. It includes Log.Reusable.
	SpareBytes int64
	// CatalogBytes is the size of the catalog files.
	CatalogBytes int64
	// FrameBytes is the memory of the buffer for frames, and ImageBytes is the memory of all Images.
	FrameBytes, ImageBytes int64
	// ReadHistoryBytes is the memory with which the log decides what to read ahead.
	ReadHistoryBytes int64
}

// Usage returns the present values. It asks the file system for the sizes of the catalog files.
func (l *Log) Usage() Usage {
	u := Usage{
		SpareBytes: l.pool.files() * l.opts.SegmentBytes,
		FrameBytes: l.counters.arenaBytes.Load(), ImageBytes: l.counters.imageBytes.Load(),
		ReadHistoryBytes: l.missed.heapBytes(),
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
