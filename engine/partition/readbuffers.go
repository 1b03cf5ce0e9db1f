package partition

import (
	"bytes"
	"math/bits"
	"sync"
)

// Buffers lends pooled memory to reads. The batches of these reads are valid until Release. The zero value is ready for
// use. Buffers must not be copied, and is not safe for concurrent use.
type Buffers struct {
	lent  *buffer
	alloc func(int) []byte // the method value of Lend, which would be allocated for each read
	split bool             // a read since the last Release has loaded a piece that it could not return whole
}

type buffer struct {
	data  []byte
	class int
	next  *buffer
}

// There are four size classes for each power of two, so a buffer exceeds the requested size by at most a quarter.
const (
	pooledBytesMin = 1 << 10
	pooledBitsMax  = 23
	unpooled       = -1 // the class of larger buffers
)

var bufferPools [4 * pooledBitsMax]sync.Pool

// allocator returns Lend as a function, or nil if b is nil.
func (b *Buffers) allocator() func(int) []byte {
	if b == nil {
		return nil
	}
	if b.alloc == nil {
		b.alloc = b.Lend
	}
	return b.alloc
}

// Lend returns n bytes with arbitrary content.
func (b *Buffers) Lend(n int) []byte {
	if n < pooledBytesMin {
		return make([]byte, n)
	}
	if n > 1<<pooledBitsMax {
		b.lent = &buffer{data: make([]byte, n), class: unpooled, next: b.lent}
		return b.lent.data
	}
	shift := bits.Len(uint(n-1)) - 3
	steps := (n-1)>>shift + 1 // from 5 to 8
	class := 4*shift + steps
	buf, ok := bufferPools[class].Get().(*buffer)
	if !ok {
		buf = &buffer{data: make([]byte, steps<<shift), class: class}
	}
	buf.next, b.lent = b.lent, buf
	return buf.data[:n:n]
}

// Release makes all lent memory available to other reads, and ends the response to which the reads belonged.
func (b *Buffers) Release() {
	b.releaseSince(nil)
	b.split = false
}

// tighten limits the memory that was lent since mark to twice the size of the batches, because callers budget only that
// size. A read borrows more if it fails, or if it discards batches.
func (b *Buffers) tighten(mark *buffer, res *ReadResult) {
	lent := 0
	for buf := b.lent; buf != mark; buf = buf.next {
		lent += len(buf.data)
	}
	if lent <= 2*res.Bytes {
		return
	}
	for i, batch := range res.Batches {
		res.Batches[i] = bytes.Clone(batch)
	}
	b.releaseSince(mark)
}

// releaseSince releases the memory that was lent after b.lent had the value mark.
func (b *Buffers) releaseSince(mark *buffer) {
	for b.lent != mark {
		buf := b.lent
		b.lent, buf.next = buf.next, nil
		if buf.class != unpooled {
			bufferPools[buf.class].Put(buf)
		}
	}
}
