package store

import (
	"slices"
	"sort"
	"sync"
	"unsafe"

	"dyno/engine/ids"
)

// An index stays on the disk. To find an entry, a reader needs only the list of the index's blocks, which is 150 times
// smaller. The blocks of a log's last file are always in memory. The blocks of a sealed file are in the index cache,
// and are rebuilt from the index after an eviction.

// blockBytesMax limits a block with several frames. A lookup reads one block.
const blockBytesMax = 8 << 10

// block describes consecutive frames of an index. It begins and ends with a frame that lists entries.
type block struct {
	pos, end int64 // the location in the index file
	first    ids.LogIndex
	base     ids.Offset
	maxMS    int64
	segments segmentRange
}

func blocksBytes(blocks []block) int64 { return int64(cap(blocks)) * int64(unsafe.Sizeof(block{})) }

// addToBlocks adds the next frame of an index. It may modify the last block.
func addToBlocks(blocks []block, sp *span) []block {
	end := sp.pos + sp.length
	if len(blocks) == 0 || end-blocks[len(blocks)-1].pos > blockBytesMax {
		blocks = append(blocks, block{pos: sp.pos, first: sp.first, base: sp.base, maxMS: noTime})
	}
	b := &blocks[len(blocks)-1]
	b.end = end
	b.maxMS = max(b.maxMS, sp.maxMS)
	b.segments.add(sp.segment)
	return blocks
}

// blocksFromIndex omits the blocks that precede an entry.
func blocksFromIndex(blocks []block, index ids.LogIndex) []block {
	next := sort.Search(len(blocks), func(i int) bool { return blocks[i].first > index })
	return blocks[max(next-1, 0):]
}

// blocksFromOffset omits the blocks that end at or before an offset.
func blocksFromOffset(blocks []block, offset ids.Offset) []block {
	next := sort.Search(len(blocks), func(i int) bool { return blocks[i].base > offset })
	return blocks[max(next-1, 0):]
}

// loadBlocks returns the blocks of a file. It reads the whole index if the blocks are not in memory.
func (l *Log) loadBlocks(f *file, h reader) ([]block, error) {
	if f.isTail() {
		return f.blocks, nil
	}
	if blocks, ok := f.key.blocks.Get(l.opt.Indexes); ok {
		return blocks, nil
	}
	scan, err := scanSealed(f, h)
	if err != nil {
		return nil, err
	}
	blocks := slices.Clone(scan.file.blocks)
	f.key.blocks.Put(l.opt.Indexes, blocks, blocksBytes(blocks))
	return blocks, nil
}

// cursor reads the frames of some blocks in order. It is used like a bufio.Scanner, and must be closed.
type cursor struct {
	file   *file
	index  reader
	blocks []block // the blocks that are not read yet
	data   []byte  // the current block
	rest   []byte  // the part of data that follows the current frame
	pos    int64   // the position of rest in the index file
	err    error

	// These fields describe the current frame. They are valid until the next call of next.
	span     span
	lastTerm ids.Term
	body     []byte
	decoded  []item
}

var cursors = sync.Pool{New: func() any { return new(cursor) }}

func newCursor(f *file, h reader, blocks []block) *cursor {
	c := cursors.Get().(*cursor)
	c.file = f
	c.index = h
	c.blocks = blocks
	return c
}

// close returns the error that has ended the reading, if any.
func (c *cursor) close() error {
	err := c.err
	clear(c.decoded)
	*c = cursor{data: c.data[:0], decoded: c.decoded[:0]}
	if cap(c.data) <= blockBytesMax {
		cursors.Put(c)
	}
	return err
}

// next advances to the next frame that lists entries. It returns false at the end and after an error.
func (c *cursor) next() bool {
	for c.err == nil && (len(c.rest) > 0 || c.readBlock()) {
		fr, ok := parseFrame(c.rest, c.pos)
		if !ok {
			c.err = readError(c.file.indexName(), c.pos, "entries frame", errFrame)
			return false
		}
		c.rest = c.rest[fr.end()-c.pos:]
		c.pos = fr.end()
		if fr.listsEntries() {
			return c.accept(&fr)
		}
	}
	return false
}

func (c *cursor) readBlock() bool {
	if len(c.blocks) == 0 {
		return false
	}
	b := &c.blocks[0]
	size := int(b.end - b.pos)
	if cap(c.data) < size {
		c.data = make([]byte, max(size, blockBytesMax))
	}
	if n, err := c.index.idx.ReadAt(c.data[:size], b.pos); n < size {
		c.err = readError(c.file.indexName(), b.pos+int64(n), "entries frame", err)
		return false
	}
	c.blocks = c.blocks[1:]
	c.rest, c.pos = c.data[:size], b.pos
	c.span = span{first: b.first, end: b.base} // an empty span that the block's first frame must continue
	return true
}

// accept makes a frame the current frame, if it continues the previous frame.
func (c *cursor) accept(fr *frame) bool {
	sp, lastTerm, ok := parseSpan(fr)
	if !ok || sp.first != c.span.last()+1 || sp.base != c.span.end {
		c.err = &CorruptError{File: c.file.indexName(), Pos: fr.pos, What: "invalid entries frame"}
		return false
	}
	c.span = sp
	c.lastTerm = lastTerm
	c.body = fr.body
	return true
}

// items decodes the entries of the current frame. The slice is valid until the next call, but the caller may keep the
// payloads. After an error, the result is empty.
func (c *cursor) items() []item {
	body := c.body
	if c.span.hollow { // nearly all entries have a payload, so one copy is cheaper
		body = slices.Clone(body)
	}
	items, ok := decodeItems(&c.span, body, c.decoded[:0])
	if !ok {
		c.err = &CorruptError{File: c.file.indexName(), Pos: c.span.pos,
			What: "entries do not add up to the totals that their frame records"}
		return nil
	}
	for i := 0; i < len(items) && !c.span.hollow; i++ {
		items[i].payload = slices.Clone(items[i].payload)
	}
	c.decoded = items
	return items
}

// walk calls visit for each entry of the wanted frames in the given blocks, in order, until visit returns false. The
// callback must not keep the pointer.
func walk(f *file, h reader, blocks []block, wanted func(*span) bool, visit func(*item) bool) error {
	c := newCursor(f, h, blocks)
	for c.next() {
		if !wanted(&c.span) {
			continue
		}
		items := c.items()
		for i := range items {
			if !visit(&items[i]) {
				return c.close()
			}
		}
	}
	return c.close()
}

func allFrames(*span) bool { return true }
