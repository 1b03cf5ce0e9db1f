package partition

import (
	"math"
	"sort"
	"unsafe"

	"dyno/engine/ids"
)

// hotBatch is the in-memory index entry of one applied record batch. It takes 16 bytes.
type hotBatch struct {
	offset uint32 // base offset, relative to hotChunk.offset
	end    uint32 // cumulative size of the chunk's batches, including this one
	index  uint16 // log index, relative to hotChunk.index
	// These fields hold the lower 48 bits of the batch's largest timestamp; see hotChunk.batchMS.
	middleMS uint16
	lowMS    uint32
}

const chunkBatches = 512

// hotChunk is one piece of the in-memory batch index. It describes up to chunkBatches consecutive record batches.
type hotChunk struct {
	offset  ids.Offset // base offset of the first batch
	index   ids.LogIndex
	before  int64 // total size of all batches added to the index before this chunk
	maxMS   int64
	batches []hotBatch
	// highMS holds the upper 16 bits of the timestamps. It ends after the last batch that needs them, so it is empty
	// unless a timestamp is more than 4,000 years from 1970.
	highMS []uint16
}

const highShift = 48

// signExtend returns the number that the lower 48 bits of ms represent.
func signExtend(ms int64) int64 { return ms << (64 - highShift) >> (64 - highShift) }

// push appends a batch whose largest timestamp is given.
func (c *hotChunk) push(b hotBatch, maxMS int64) {
	b.middleMS, b.lowMS = uint16(maxMS>>32), uint32(maxMS)
	if high := uint16((maxMS - signExtend(maxMS)) >> highShift); high != 0 {
		c.highMS = append(c.highMS, make([]uint16, len(c.batches)-len(c.highMS))...)
		c.highMS = append(c.highMS, high)
	}
	c.maxMS = max(c.maxMS, maxMS)
	c.batches = append(c.batches, b)
}

// batchMS returns the largest timestamp of the batch at position k.
func (c *hotChunk) batchMS(k int) int64 {
	ms := signExtend(int64(c.batches[k].middleMS)<<32 | int64(c.batches[k].lowMS))
	if k < len(c.highMS) {
		ms += int64(c.highMS[k]) << highShift
	}
	return ms
}

// firstMS returns the first timestamp that is known, or math.MinInt64.
func (c *hotChunk) firstMS() int64 {
	for k := range c.batches {
		if ms := c.batchMS(k); ms > math.MinInt64 {
			return ms
		}
	}
	return math.MinInt64
}

// hotIndex indexes, by offset, the applied batches that are not in the cold tier. It stores the base offset, log index,
// size and largest timestamp of each batch. The index is split into chunks, so that it can grow without copying and
// shrink from the front. Offsets have no gaps, so each batch ends where the next begins. The end field holds the end of
// the last batch.
type hotIndex struct {
	chunks []*hotChunk
	end    ids.Offset // offset after the last batch
	bytes  int64      // total size of all batches ever added
}

// add appends a batch. Its base offset must equal x.end.
func (x *hotIndex) add(index ids.LogIndex, base, end ids.Offset, bytes int, maxMS int64) {
	c := x.tail()
	if c == nil || !c.fits(index, base, x.bytes+int64(bytes)) {
		busy := c != nil && len(c.batches) == chunkBatches
		c = &hotChunk{offset: base, index: index, before: x.bytes, maxMS: math.MinInt64}
		if busy { // a busy partition will fill the chunk, so preallocate it
			c.batches = make([]hotBatch, 0, chunkBatches)
		}
		x.chunks = append(x.chunks, c)
	}
	x.bytes += int64(bytes)
	x.end = end
	c.push(hotBatch{offset: uint32(base - c.offset), index: uint16(index - c.index), end: uint32(x.bytes - c.before)},
		maxMS)
}

// HotIndexBytes returns the memory of the index of the batches that are not in the cold tier. It is safe for concurrent
// use.
func (p *Partition) HotIndexBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	bytes := cap(p.index.chunks) * int(unsafe.Sizeof(&hotChunk{}))
	for _, c := range p.index.chunks {
		bytes += int(unsafe.Sizeof(*c)) + cap(c.batches)*int(unsafe.Sizeof(hotBatch{})) + cap(c.highMS)*2
	}
	return int64(bytes)
}

func (x *hotIndex) tail() *hotChunk {
	if len(x.chunks) == 0 {
		return nil
	}
	return x.chunks[len(x.chunks)-1]
}

// fits reports whether the chunk has a free slot, and a hotBatch can hold the batch's position relative to the chunk.
func (c *hotChunk) fits(index ids.LogIndex, base ids.Offset, bytes int64) bool {
	if len(c.batches) >= chunkBatches {
		return false
	}
	return base-c.offset <= math.MaxUint32 && index-c.index <= math.MaxUint16 && bytes-c.before <= math.MaxUint32
}

// hotPos locates a batch in the in-memory index, by chunk number and position within that chunk.
type hotPos struct{ chunk, batch int }

// first returns the base offset of the first indexed batch, or x.end if the index is empty.
func (x *hotIndex) first() ids.Offset {
	if len(x.chunks) == 0 {
		return x.end
	}
	return x.chunks[0].offset
}

// find returns the batch that contains offset, which must be in [first(), end).
func (x *hotIndex) find(offset ids.Offset) hotPos {
	c := sort.Search(len(x.chunks), func(i int) bool { return x.chunks[i].offset > offset }) - 1
	return hotPos{c, x.chunks[c].find(uint32(min(offset-x.chunks[c].offset, math.MaxUint32)))}
}

// find returns the position of the last batch that begins at or before rel, an offset relative to the chunk's start.
func (c *hotChunk) find(rel uint32) int {
	return sort.Search(len(c.batches), func(i int) bool { return c.batches[i].offset > rel }) - 1
}

// within finds the longest range of batches that starts at the given position, stays below the offset limit and totals
// at most maxBytes. It returns the last batch of that range. ok is false if even the first batch does not fit.
func (x *hotIndex) within(at hotPos, limit ids.Offset, maxBytes int64) (last hotPos, ok bool) {
	top := x.start(at) + maxBytes
	for last = at; ; {
		c := x.chunks[last.chunk]
		rest := c.batches[last.batch:]
		n := sort.Search(len(rest), func(i int) bool {
			return c.before+int64(rest[i].end) > top || c.offset+ids.Offset(rest[i].offset) >= limit
		})
		if n < len(rest) || last.chunk+1 == len(x.chunks) {
			return x.back(hotPos{last.chunk, last.batch + n}, at)
		}
		last = hotPos{last.chunk + 1, 0}
	}
}

// back returns the position of the batch before p. It returns false if p equals the search's start position, named at.
func (x *hotIndex) back(p, at hotPos) (hotPos, bool) {
	if p == at {
		return at, false
	}
	if p.batch > 0 {
		return hotPos{p.chunk, p.batch - 1}, true
	}
	return hotPos{p.chunk - 1, len(x.chunks[p.chunk-1].batches) - 1}, true
}

// start returns the total size of all batches that were added to the index before the batch at position p.
func (x *hotIndex) start(p hotPos) int64 {
	c := x.chunks[p.chunk]
	if p.batch == 0 {
		return c.before
	}
	return c.before + int64(c.batches[p.batch-1].end)
}

// size returns the size of the batch at p.
func (x *hotIndex) size(p hotPos) int64 {
	c := x.chunks[p.chunk]
	return c.before + int64(c.batches[p.batch].end) - x.start(p)
}

func (x *hotIndex) index(p hotPos) ids.LogIndex {
	c := x.chunks[p.chunk]
	return c.index + ids.LogIndex(c.batches[p.batch].index)
}

func (x *hotIndex) offset(p hotPos) ids.Offset {
	c := x.chunks[p.chunk]
	return c.offset + ids.Offset(c.batches[p.batch].offset)
}

// byTime returns the first batch whose largest timestamp is at least ms. The search begins at the given position.
func (x *hotIndex) byTime(at hotPos, ms int64) (hotPos, bool) {
	for ; at.chunk < len(x.chunks); at = (hotPos{at.chunk + 1, 0}) {
		c := x.chunks[at.chunk]
		if c.maxMS < ms {
			continue
		}
		for ; at.batch < len(c.batches); at.batch++ {
			if c.batchMS(at.batch) >= ms {
				return at, true
			}
		}
	}
	return hotPos{}, false
}

// largest returns the largest timestamp of the batches from the given position to the end of the index.
func (x *hotIndex) largest(at hotPos) int64 {
	best := int64(math.MinInt64)
	for ; at.chunk < len(x.chunks); at = (hotPos{at.chunk + 1, 0}) {
		c := x.chunks[at.chunk]
		if at.batch == 0 {
			best = max(best, c.maxMS)
			continue
		}
		for k := at.batch; k < len(c.batches); k++ {
			best = max(best, c.batchMS(k))
		}
	}
	return best
}

// drop removes all batches with a log index up to and including upTo.
func (x *hotIndex) drop(upTo ids.LogIndex) {
	n := sort.Search(len(x.chunks), func(i int) bool { return x.chunks[i].index > upTo })
	if n == 0 {
		return
	}
	c := x.chunks[n-1]
	k := sort.Search(len(c.batches), func(i int) bool { return c.index+ids.LogIndex(c.batches[i].index) > upTo })
	if k < len(c.batches) {
		n--
		x.chunks[n] = c.from(k)
	}
	x.chunks = append([]*hotChunk(nil), x.chunks[n:]...)
}

// cut removes the batches that end at or below the log start.
func (x *hotIndex) cut(start ids.Offset) {
	switch {
	case start >= x.end:
		x.chunks = nil
	case start > x.first():
		x.drop(x.index(x.find(start)) - 1)
	}
}

// from returns a copy of the chunk without its first k batches.
func (c *hotChunk) from(k int) *hotChunk {
	z, before := c.batches[k], c.batches[k-1].end
	slots := min(cap(c.batches), 4*len(c.batches)) // a partition that has become quiet keeps no large chunk
	d := &hotChunk{offset: c.offset + ids.Offset(z.offset), index: c.index + ids.LogIndex(z.index),
		before: c.before + int64(before), maxMS: math.MinInt64, batches: make([]hotBatch, 0, slots)}
	for i, b := range c.batches[k:] {
		d.push(hotBatch{offset: b.offset - z.offset, index: b.index - z.index, end: b.end - before}, c.batchMS(k+i))
	}
	return d
}
