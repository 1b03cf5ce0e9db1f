package wal

import (
	"sync"
	"time"
	"unsafe"

	"dyno/wal/vfs"
)

// This file reads extents through the page cache, so that further readers need no disk. The kernel's own read-ahead
// would mostly load the batches of other streams, so the log tells the kernel what to load.
//
// Small batches of many streams are interleaved, and reading each batch alone would exhaust the disk's operations. When
// readers keep missing the same chunk of a segment, the log therefore loads the whole chunk, which then serves the
// readers of the other streams.

const (
	chunkBytes = 1 << 20
	// chunkMisses is the number of small reads from a chunk at which the whole chunk is loaded. A reader of one stream
	// in a hundred stays below it.
	chunkMisses = 16
	// If a chunk is missed within evictedWithin of its load, the page cache is too small for it. The next load then
	// waits for evictedMisses, which cost as much as the chunk.
	evictedWithin, evictedMisses = time.Minute, 160
	// If a chunk is missed within thrashWithin of its load, the page cache would not keep a read-ahead until the next
	// read either.
	thrashWithin = 5 * time.Second
	// smallReadBytes is the size up to which a read costs about as much as a larger read.
	smallReadBytes = 24 << 10
	// chunksPerRead limits the chunks of a segment that one read loads, so that no single read waits for all chunks.
	chunksPerRead = 16
	// chunksMax limits the entries of missedChunks.
	chunksMax = 16 << 10
)

// missedChunks counts the small reads that went to the disk. When it is full, it forgets all chunks.
type missedChunks struct {
	mu     sync.Mutex
	misses map[chunkID]missedChunk
}

type missedChunk struct {
	count  int
	loaded time.Time // when the chunk was last loaded
}

// fileID names the file of a segment. A packed file has other positions than the original file.
type fileID struct {
	seq    uint64
	packed bool
}

type chunkID struct {
	fileID
	number int64
}

// add counts a miss, and reports whether the chunk is to be loaded. Otherwise a later miss may load it.
func (c *missedChunks) add(id chunkID, canLoad bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.misses == nil || len(c.misses) >= chunksMax {
		c.misses = map[chunkID]missedChunk{}
	}
	m, needed := c.misses[id], chunkMisses
	if time.Since(m.loaded) < evictedWithin {
		needed = evictedMisses
	}
	m.count++
	load := m.count >= needed && canLoad
	if load {
		m = missedChunk{loaded: time.Now()}
	}
	c.misses[id] = m
	return load
}

// justLoaded reports whether the chunk was loaded within thrashWithin.
func (c *missedChunks) justLoaded(id chunkID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.misses[id].loaded) < thrashWithin
}

// heapBytes returns about the memory of the map, whose slots are on average two thirds full.
func (c *missedChunks) heapBytes() int64 {
	const slotBytes = int64(unsafe.Sizeof(chunkID{}) + unsafe.Sizeof(missedChunk{}))
	c.mu.Lock()
	defer c.mu.Unlock()
	return int64(len(c.misses)) * slotBytes * 3 / 2
}

// neededBy says which read needs the extents of a prefetch.
type neededBy bool

const thisRead, nextRead neededBy = false, true

// prefetchExtents starts to load extents of a segment, unless the last extent suggests that they are cached.
func (v View) prefetchExtents(f vfs.File, file fileID, extents []Extent, by neededBy) {
	if len(extents) == 0 {
		return
	}
	if last := extents[len(extents)-1]; !vfs.Uncached(f, last.Pos+last.Bytes/2) {
		return
	}
	l, f := v.log, v.file(f)
	// A load of pages that are being written could leave stale bytes in the cache.
	sealed := file.seq < l.Durable().point().seq
	for loaded := 0; len(extents) > 0; {
		n := countNearbyExtents(extents)
		span := Extent{extents[0].Pos, extents[n-1].end() - extents[0].Pos}
		id := chunkID{file, span.Pos / chunkBytes}
		extents = extents[n:]
		mayLoadChunk := sealed && span.Bytes <= smallReadBytes
		if by == nextRead && mayLoadChunk && l.missed.justLoaded(id) {
			continue // the chunk is either still cached, or the page cache is too small for a read-ahead
		}
		missed := vfs.Load(f, span.Pos, span.Bytes)
		if missed && mayLoadChunk && l.missed.add(id, loaded < chunksPerRead) {
			loaded++
			vfs.Load(f, id.number*chunkBytes, chunkBytes)
		}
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
// a fifth of that memory. If alloc is nil, readCached uses fresh memory and spans larger gaps, to save disk operations.
func readCached(f vfs.File, extents []Extent, alloc func(int) []byte, each func(Extent, []byte) error) error {
	gapMax, spanMax := int64(cachedGapMax), int64(sparseSpanMax)
	if alloc == nil {
		gapMax, spanMax = gapBytesMax, spanBytesMax
	}
	for len(extents) > 0 {
		n := countWithin(extents, gapMax, spanMax)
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
	span := extents[len(extents)-1].end() - start
	if alloc == nil {
		buf = make([]byte, span)
		if span > 2*bytes { // the caller counts only its extents, which would keep the gaps alive
			compact = make([]byte, bytes)
		}
	} else if span <= bytes+bytes/4 {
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
