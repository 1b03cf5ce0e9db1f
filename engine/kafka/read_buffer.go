package kafka

import (
	"encoding/binary"
	"errors"
)

// slab is a connection's read buffer: a large, garbage-collected byte slice that is filled from the front. Frames are
// sliced out of it without copying. Record batches keep the slab alive for as long as the log or a reader needs them,
// and it is never returned to a pool. Reference counting would save GC work, but one counting mistake would corrupt
// acknowledged data. A slab contains no pointers, so the GC does not scan it.
//
//	space  → returns the buffer for the next read(2), which may receive several frames
//	frame  → returns the next complete frame, if there is one
//
// A frame is copied to a new buffer only if it is larger than the recent frames. To avoid other copies, the reader
// predicts the next frame's size. If a frame of that size would not fit into the buffer, the socket read stops at the
// end of the current frame, and the next frame starts a new buffer.
//
// A frame larger than half of Config.SlabBytes gets a dedicated buffer of exactly its size. While such frames are
// common, the first few bytes of each frame are read separately, to learn its size. If a frame exceeds both ownBytes
// and four times the connection's largest frame so far, its buffer starts smaller and grows eightfold whenever it is
// full. A client therefore cannot make the broker allocate much memory just by sending a large length prefix.
//
// TestSlabCopies checks that only two kinds of copies remain. The first bytes of a frame are copied when it gets a
// dedicated buffer, and fewer than 1% of randomly sized frames are copied.
type slab struct {
	buf     []byte
	r, w    int   // buf[r:w] has been read from the socket and not yet returned as frames
	kept    bool  // frames that point into this buffer may still be in use, so it must not be reused
	size    int   // size of the next buffer to allocate, unless a large frame needs its own
	max     int   // upper limit for the size field (Config.SlabBytes)
	moved   int64 // bytes copied from one read buffer to another so far
	fresh   int   // size of the buffers that were allocated since the connection last reported them
	own     bool  // buf is dedicated to one large frame
	largest int   // size of the largest frame so far
	// expected is the predicted upper bound of the next frame's size. It is the size of the largest recent frame, and
	// decays by 1/32 with each smaller frame.
	expected int
	// waste is by how much other bytes have recently exceeded those of Produce requests. It starts at the size of the
	// first buffer, which a short connection leaves almost empty. See sparse.
	waste int
}

const (
	slabBytesMin = 16 << 10
	readBytesMax = 64 << 10 // maximum size of a socket read that may extend beyond the current frame
	ownBytes     = 2 << 20
	// readBytesMin is the minimum free space that the read buffer must have to be used for another socket read.
	readBytesMin = 4 << 10
	prefixBytes  = 4
	// headBytes is the size of a frame's length prefix, API key and version, which suffice to check the size limit.
	headBytes = prefixBytes + 4
)

var (
	errFrameTooLarge = errors.New("frame too large")
	errFrameTooSmall = errors.New("frame too small")
)

// frame returns the next complete frame, without its length prefix. ok is false if more bytes are needed. The limit
// callback returns the maximum frame size for an API key and version, or an error.
func (s *slab) frame(limit func(key, version int16) (int, error)) (f []byte, ok bool, err error) {
	b := s.buf[s.r:s.w]
	if len(b) < headBytes {
		return nil, false, nil
	}
	n := int64(int32(binary.BigEndian.Uint32(b)))
	if n < headBytes { // too short for an API key, version and correlation id
		return nil, false, errFrameTooSmall
	}
	maxBytes, err := limit(int16(binary.BigEndian.Uint16(b[4:])), int16(binary.BigEndian.Uint16(b[6:])))
	if err != nil {
		return nil, false, err
	}
	if n > int64(maxBytes) {
		return nil, false, errFrameTooLarge
	}
	end := prefixBytes + int(n)
	if len(b) < end {
		return nil, false, nil
	}
	s.r += end
	s.largest = max(s.largest, end)
	s.expected = max(end, s.expected-s.expected/32)
	return b[prefixBytes:end:end], true, nil
}

// bareFrame is like frame, for a frame that has no request header.
func (s *slab) bareFrame(maxBytes int) (f []byte, ok bool, err error) {
	b := s.buf[s.r:s.w]
	if len(b) < prefixBytes {
		return nil, false, nil
	}
	n := int64(binary.BigEndian.Uint32(b))
	if n > int64(maxBytes) {
		return nil, false, errFrameTooLarge
	}
	if f = b[prefixBytes:]; len(f) < int(n) {
		return nil, false, nil
	}
	s.r += prefixBytes + int(n)
	return f[:n], true, nil
}

// skip notes a frame that is not a Produce request.
func (s *slab) skip(frameBytes int) { s.waste = min(s.waste+frameBytes, s.max) }

// sparse notes a Produce request, and reports whether its batches should be copied. A cached batch keeps its whole
// buffer alive, but counts only with its own size, so Produce requests must fill at least half of the buffer.
func (s *slab) sparse(frameBytes int) bool {
	s.waste = max(s.waste-frameBytes, 0)
	return s.waste > 0
}

// partial reports whether part of the next frame has arrived.
func (s *slab) partial() bool { return s.r < s.w }

// space returns the buffer for the next read. The buffer is never empty. The caller must first consume all complete
// frames with the frame method.
func (s *slab) space() []byte {
	need := s.need()
	if s.r == s.w && !s.kept && !s.own {
		s.r, s.w = 0, 0
	}
	if !s.room(need) {
		s.move(need)
	}
	end := len(s.buf)
	switch {
	case s.own:
	case s.big():
		end = s.r + need
	default:
		end = max(s.r+need, min(s.w+readBytesMax, len(s.buf)-s.expected))
	}
	if s.w >= end {
		panic("BUG: the read buffer has no free space")
	}
	return s.buf[s.w:end]
}

// headSpace is like space, but the buffer ends after the first n bytes of a large frame. It allocates no dedicated
// buffer.
func (s *slab) headSpace(n int) []byte {
	if s.r+n > len(s.buf) {
		s.move(n)
	}
	return s.buf[s.w : s.r+n]
}

// big reports whether the next frame is expected to need a dedicated read buffer.
func (s *slab) big() bool { return s.expected > s.max/2 }

// room reports whether the current read buffer has room for the incomplete frame. If no frame has begun, it reports
// whether the buffer has room for a frame of the expected size.
func (s *slab) room(need int) bool {
	switch {
	case s.own:
		return s.r == 0 && s.w < len(s.buf)
	case s.partial() || s.big() || s.w == 0:
		return s.r+need <= len(s.buf)
	}
	return len(s.buf)-s.w >= max(s.expected, readBytesMin)
}

// claim returns the size of the partly received frame if the frame needs a dedicated read buffer, and 0 otherwise. It
// does not allocate that buffer; slab.space does so later, either at once or in steps.
func (s *slab) claim() int {
	if n := s.need(); n > s.max/2 {
		return n - prefixBytes
	}
	return 0
}

// need returns the full size of the partly received frame, or headBytes if that size is not known yet.
func (s *slab) need() int {
	if s.w-s.r < headBytes {
		return headBytes
	}
	return prefixBytes + int(binary.BigEndian.Uint32(s.buf[s.r:]))
}

// move copies the incomplete frame to the start of a read buffer that has room for more of the frame. The argument is
// the frame's full size.
func (s *slab) move(need int) {
	have := s.buf[s.r:s.w]
	own := need > s.max/2
	size := s.size
	switch {
	case own:
		size = min(need, max(ownBytes, 8*len(have), 4*s.largest)+headBytes)
	case s.big():
		size = max(slabBytesMin, need) // holds only the first bytes of a frame that will get its own buffer
	default:
		for size < min(s.max, max(need, s.expected)) {
			size = min(2*size, s.max)
		}
	}
	wrongSize := len(s.buf) < max(need, size) || len(s.buf) > s.max
	if own || s.kept || wrongSize {
		s.buf = make([]byte, size)
		s.fresh += size
		if s.kept && !own {
			s.size = min(2*s.size, s.max)
		}
		s.kept = false
	}
	s.w = copy(s.buf, have)
	s.moved += int64(s.w)
	s.r, s.own = 0, own
}
