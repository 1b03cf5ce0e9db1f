package kafka

import (
	"encoding/binary"
	"net"
	"sync"

	"dyno/engine/ids"
)

// out is a connection's output buffer. It collects responses as a list of byte slices for one writev. Small fields are
// copied into buffers called chunks. Record batches are referenced, not copied.
//
// Invariant: a chunk is never reallocated while a frame is being written, so that the frame's length can be filled in
// afterwards. When a chunk is full, the grow method starts a new chunk instead. Only the connection's writer goroutine
// uses this type.
type out struct {
	bufs  net.Buffers // the byte slices that are ready for writev, in order
	chunk []byte      // the current buffer for small fields; chunk[cut:] is not in bufs yet
	cut   int
	total int    // total length of the slices in bufs
	refs  int    // bytes in bufs that are referenced rather than copied
	begun int    // number of buffered bytes when the current frame began
	size  []byte // length field of the current frame
	// sizeAt is the position of the current frame's length field in the buffer that holds the start of the frame.
	sizeAt int

	spare []byte // the buffer for small fields that is reused after a flush
	// If long is not nil, bufs uses the array of that pooled list, and short is the connection's own list.
	long  *net.Buffers
	short net.Buffers
}

// A Fetch response lists each batch, so a connection keeps only a list of up to listKept slices. It borrows a longer
// list from longLists.
const listKept = 256

var longLists = sync.Pool{New: func() any { return new(net.Buffers) }}

// add appends to o.bufs.
func (o *out) add(b []byte) {
	if len(o.bufs) == listKept {
		o.long = longLists.Get().(*net.Buffers)
		o.short, o.bufs = o.bufs, append(*o.long, o.bufs...)
	}
	o.bufs = append(o.bufs, b)
	o.total += len(b)
}

// chunkBytes is the initial size of the buffer for a response's small fields. A buffer that has grown beyond
// chunkBytesKept is not reused.
const (
	chunkBytes     = 4 << 10
	chunkBytesKept = 64 << 10
)

// grow makes room for n more bytes in the current buffer (o.chunk).
func (o *out) grow(n int) {
	if cap(o.chunk)-len(o.chunk) >= n {
		return
	}
	o.close()
	o.chunk = make([]byte, 0, max(n, 2*cap(o.chunk), chunkBytes))
	o.cut = 0
	if cap(o.chunk) <= chunkBytesKept {
		o.spare = o.chunk
	}
}

// close moves the bytes written since the last call from o.chunk to o.bufs.
func (o *out) close() {
	if o.cut == len(o.chunk) {
		return
	}
	p := o.chunk[o.cut:len(o.chunk):len(o.chunk)]
	o.add(p)
	o.cut = len(o.chunk)
}

// ref adds b to the output without copying it. The caller must not modify b until the output buffer is reset.
func (o *out) ref(b []byte) {
	if len(b) == 0 {
		return
	}
	o.close()
	o.add(b)
	o.refs += len(b)
}

// waiting returns the number of buffered bytes.
func (o *out) waiting() int { return o.total + len(o.chunk) - o.cut }

// reset discards all buffered output and keeps one buffer for reuse.
func (o *out) reset(backing net.Buffers) {
	clear(backing)
	if o.long != nil {
		*o.long = backing[:0]
		longLists.Put(o.long)
		backing = o.short
		clear(backing)
	}
	*o = out{bufs: backing[:0], chunk: o.spare[:0], spare: o.spare}
}

// begin opens a response frame. It writes a placeholder for the length, the correlation id and, in a flexible header,
// an empty list of tagged fields.
func (o *out) begin(correlation int32, flexible bool) {
	o.grow(9)
	o.begun = o.waiting()
	o.sizeAt = len(o.chunk)
	o.chunk = append(o.chunk, 0, 0, 0, 0)
	o.size = o.chunk[o.sizeAt:]
	o.i32(correlation)
	if flexible {
		o.i8(0)
	}
}

// end completes the current response frame by filling in its length.
func (o *out) end() {
	binary.BigEndian.PutUint32(o.size[:4], uint32(o.waiting()-o.begun-4))
	o.size = nil
}

// appender lets the append-style encoder f write into the current buffer. It must be called directly after out.begin.
// The frame's length field is then still in the current buffer, and can be located even if f reallocates that buffer.
//
// An encoder of kmsg returns nil if a string exceeds stringBytesMax. appender then drops the frame and returns false.
func (o *out) appender(f func([]byte) []byte) bool {
	encoded := f(o.chunk)
	if encoded == nil {
		o.chunk, o.size = o.chunk[:o.sizeAt], nil
		return false
	}
	o.chunk = encoded
	o.size = o.chunk[o.sizeAt:]
	if cap(o.chunk) <= chunkBytesKept {
		o.spare = o.chunk
	}
	return true
}

func (o *out) i8(v int8) {
	o.grow(1)
	o.chunk = append(o.chunk, byte(v))
}

func (o *out) i16(v int16) {
	o.grow(2)
	o.chunk = binary.BigEndian.AppendUint16(o.chunk, uint16(v))
}

func (o *out) i32(v int32) {
	o.grow(4)
	o.chunk = binary.BigEndian.AppendUint32(o.chunk, uint32(v))
}

func (o *out) i64(v int64) {
	o.grow(8)
	o.chunk = binary.BigEndian.AppendUint64(o.chunk, uint64(v))
}

func (o *out) uvarint(v uint32) {
	o.grow(5)
	o.chunk = binary.AppendUvarint(o.chunk, uint64(v))
}

// count writes the length of an array or a byte string. A length of -1 means null.
func (o *out) count(flexible bool, n int) {
	if flexible {
		o.uvarint(uint32(n + 1))
	} else {
		o.i32(int32(n))
	}
}

// str writes a string that is not null.
func (o *out) str(flexible bool, s []byte) {
	if flexible {
		o.uvarint(uint32(len(s) + 1))
	} else {
		o.i16(int16(len(s)))
	}
	o.grow(len(s))
	o.chunk = append(o.chunk, s...)
}

// null writes a null string.
func (o *out) null(flexible bool) {
	if flexible {
		o.i8(0)
	} else {
		o.i16(-1)
	}
}

// topic writes a topic's id if withID is true, and its name otherwise.
func (o *out) topic(flexible, withID bool, name []byte, id ids.TopicID) {
	if !withID {
		o.str(flexible, name)
		return
	}
	o.grow(len(id))
	o.chunk = append(o.chunk, id[:]...)
}

// tags writes an empty list of tagged fields at the end of a flexible structure.
func (o *out) tags(flexible bool) {
	if flexible {
		o.i8(0)
	}
}
