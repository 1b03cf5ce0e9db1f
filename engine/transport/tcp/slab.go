package tcp

import "fmt"

// slab is the read buffer of a connection. It is filled from the front, and frames are sliced out of it without
// copying. A buffer is never returned to a pool; the garbage collector frees it when no entry refers to it.
//
//	space  returns the buffer for the next read(2), which may bring several frames
//	frame  returns the next complete frame, if there is one
//
// A retained entry pins the whole buffer. Buffers are therefore limited to slabBytesMax, and start small on a quiet
// connection. A frame larger than half of slabBytesMax gets a dedicated buffer of exactly its size.
//
// Two rules reduce copying. First, if a frame of typical size would no longer fit into the rest of the buffer, a read
// stops at the end of the current frame. Second, while typical frames are large enough to need dedicated buffers, each
// frame header is read separately.
type slab struct {
	frameMax int

	buf     []byte
	r, w    int    // buf[r:w] has been read but not yet returned as frames
	kept    bool   // frames in buf may still be referenced, so buf must not be reused
	size    int    // size of the next buffer to allocate
	typical int    // largest recent frame size; decays by 1/32 with each smaller frame
	copied  uint64 // bytes copied so far

	big  []byte // dedicated buffer of the current frame, if it has one; grows up to bigNeed
	bigW int    // big[:bigW] has been read
	// bigNeed is the total size of the frame that is being read into the dedicated buffer.
	bigNeed int
	fromBig bool // true if the last frame had a dedicated buffer
}

const (
	slabBytesMin = 16 << 10
	slabBytesMax = 256 << 10
	bigBytesMin  = slabBytesMax / 2
	// reserveBytes bounds the initial allocation for a frame of which only the header has arrived. Beyond that, the
	// buffer doubles as the bytes arrive.
	reserveBytes = 4 << 20
)

func newSlab(frameMax int) slab { return slab{frameMax: frameMax, size: slabBytesMin} }

// frame returns the next complete frame, including its header, or nil if more bytes are needed. It fails with
// ErrFrameTooLarge.
func (s *slab) frame() ([]byte, error) {
	if s.big != nil {
		if s.bigW < s.bigNeed {
			return nil, nil
		}
		f := s.big
		s.big, s.fromBig = nil, true
		s.observe(len(f))
		return f, nil
	}
	b := s.buf[s.r:s.w]
	if len(b) < headerBytes {
		return nil, nil
	}
	n := frameBytes(b)
	if n > int64(s.frameMax) {
		return nil, fmt.Errorf("%w: the frame has %d bytes, but the limit is %d", ErrFrameTooLarge, n, s.frameMax)
	}
	if int64(len(b)) >= n {
		s.r += int(n)
		s.fromBig = false
		s.observe(int(n))
		return b[:n:n], nil
	}
	if n > bigBytesMin {
		s.bigNeed = int(n)
		s.big = make([]byte, min(s.bigNeed, reserveBytes))
		s.bigW = copy(s.big, b)
		s.copied += uint64(s.bigW)
		s.r = s.w
	}
	return nil, nil
}

func (s *slab) observe(n int) { s.typical = max(n, s.typical-s.typical/32) }

// keep prevents reuse of the buffer that holds the last frame, because delivered messages might still point into it.
func (s *slab) keep() { s.kept = s.kept || !s.fromBig }

// space returns a non-empty buffer for the next read. The last call of the frame method must have returned nil.
func (s *slab) space() []byte {
	if s.big != nil {
		if s.bigW == len(s.big) {
			grown := make([]byte, min(s.bigNeed, 2*len(s.big)))
			s.copied += uint64(copy(grown, s.big))
			s.big = grown
		}
		return s.big[s.bigW:]
	}
	if s.r == s.w && !s.kept {
		s.r, s.w = 0, 0
	}
	need := s.need()
	want := need // bytes that must fit into the buffer after s.r
	if s.r == s.w && s.typical <= bigBytesMin {
		want = max(need, s.typical)
	}
	if s.r+want > len(s.buf) {
		s.relocate(want)
	}
	end := s.r + need
	if s.typical <= bigBytesMin {
		end = max(end, len(s.buf)-s.typical)
	}
	if end <= s.w {
		panic("BUG: slab has no space for the next read")
	}
	return s.buf[s.w:end]
}

// need returns the size of the current frame, or headerBytes if its header is incomplete.
func (s *slab) need() int {
	if s.w-s.r < headerBytes {
		return headerBytes
	}
	return int(frameBytes(s.buf[s.r:])) // at most bigBytesMin, because larger frames get a dedicated buffer
}

// relocate moves the current frame to the start of a buffer that holds at least the given number of bytes.
func (s *slab) relocate(want int) {
	if s.kept {
		s.size = min(2*s.size, slabBytesMax)
	}
	for s.size < 2*want {
		s.size *= 2
	}
	to := s.buf
	if s.kept || len(to) < s.size {
		to = make([]byte, s.size)
	}
	n := copy(to, s.buf[s.r:s.w])
	s.copied += uint64(n)
	s.buf = to
	s.r = 0
	s.w = n
	s.kept = false
}

// filled records that n bytes were read into the buffer that the space method returned.
func (s *slab) filled(n int) {
	if s.big != nil {
		s.bigW += n
		return
	}
	s.w += n
}
