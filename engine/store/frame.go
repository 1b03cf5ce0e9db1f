package store

import (
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"dyno/internal/crc32c"
)

// An index file is a sequence of checksummed, 8-byte aligned records called frames; see doc.go.
const (
	frameHeaderBytes = 32
	frameBytesMax    = 64 << 20 // a larger length field is treated as invalid
	frameVersion     = 1
)

// The kinds of frame.
const (
	kindHead       = 'H' // first frame of a file
	kindEntries    = 'E'
	kindRefs       = 'R' // entries whose batches are in one shared segment
	kindHollow     = 'O' // entries without a batch in any file
	kindCheckpoint = 'K'
	kindSeal       = 'S' // last frame of a file that is full
)

// frame is one decoded frame. Its body is valid until the next frame is read.
type frame struct {
	kind    byte
	pos     int64
	durable int64 // durable watermark: bytes of the file that were synced before the frame was written
	body    []byte
}

func (f *frame) listsEntries() bool {
	return f.kind == kindEntries || f.kind == kindRefs || f.kind == kindHollow
}

func (f *frame) end() int64 { return f.pos + align(frameHeaderBytes+int64(len(f.body))) }

func align(n int64) int64 { return (n + 7) &^ 7 }

// appendFrame encodes an index frame that will be written at file position pos, and appends it to b.
func appendFrame(b []byte, kind byte, pos, durable int64, body []byte) []byte {
	start := len(b)
	b = append(b, 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
	b = append(b, kind, frameVersion, 0, 0, 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint64(b, uint64(pos))
	b = binary.BigEndian.AppendUint64(b, uint64(durable))
	b = append(b, body...)
	binary.BigEndian.PutUint32(b[start:], crc32c.Checksum(b[start+4:]))
	for (len(b)-start)%8 != 0 {
		b = append(b, 0)
	}
	return b
}

// errFrame means there is no valid frame at a position.
var errFrame = errors.New("no valid frame")

// parseHeader decodes and validates a frame header, except for the checksum, which needs the body.
func parseHeader(h []byte, pos int64) (f frame, length int64, err error) {
	f = frame{kind: h[8], pos: int64(binary.BigEndian.Uint64(h[16:])), durable: int64(binary.BigEndian.Uint64(h[24:]))}
	length = int64(binary.BigEndian.Uint32(h[4:]))
	positionsValid := f.pos == pos && f.durable >= 0 && f.durable <= pos
	if !positionsValid || h[9] != frameVersion || length > frameBytesMax {
		return f, 0, errFrame
	}
	return f, length, nil
}

// parseFrame decodes the frame at the start of b, which was read from position pos. The body points into b.
func parseFrame(b []byte, pos int64) (f frame, ok bool) {
	if len(b) < frameHeaderBytes {
		return f, false
	}
	f, length, err := parseHeader(b, pos)
	if err != nil || align(frameHeaderBytes+length) > int64(len(b)) {
		return f, false
	}
	f.body = b[frameHeaderBytes:][:length:length]
	return f, crc32c.Checksum(b[4:frameHeaderBytes+length]) == binary.BigEndian.Uint32(b)
}

// frameReader reads consecutive frames through one buffer, which grows to the size of the largest frame.
type frameReader struct {
	file     io.ReaderAt
	pos, end int64 // the part of the file that has not been decoded
	buffer   []byte
	rest     []byte // the part of buffer that holds the bytes from pos
}

// next returns errFrame if no valid frame follows, or a disk error.
func (r *frameReader) next() (frame, error) {
	if err := r.fill(frameHeaderBytes); err != nil {
		return frame{}, err
	}
	_, length, err := parseHeader(r.rest, r.pos)
	if err != nil {
		return frame{}, err
	}
	if err := r.fill(align(frameHeaderBytes + length)); err != nil {
		return frame{}, err
	}
	fr, ok := parseFrame(r.rest, r.pos)
	if !ok {
		return frame{}, errFrame
	}
	r.rest = r.rest[fr.end()-r.pos:]
	r.pos = fr.end()
	return fr, nil
}

// fill reads until rest has at least n bytes. It returns errFrame if the file ends earlier.
func (r *frameReader) fill(n int64) error {
	if int64(len(r.rest)) >= n {
		return nil
	}
	if n > r.end-r.pos {
		return errFrame
	}
	if int64(len(r.buffer)) < n {
		r.buffer = make([]byte, n)
	}
	window := r.buffer[:min(int64(len(r.buffer)), r.end-r.pos)]
	kept := copy(window, r.rest)
	read, err := r.file.ReadAt(window[kept:], r.pos+int64(kept))
	r.rest = window[:kept+read]
	switch {
	case int64(len(r.rest)) >= n:
		return nil
	case err == io.EOF:
		return errFrame
	}
	return err
}

// frameAt reads the frame at pos. length is its size on disk, including padding.
func frameAt(f io.ReaderAt, pos, length int64) (frame, error) {
	r := frameReader{file: f, pos: pos, end: pos + length}
	return r.next()
}

const scanBufferBytes = 256 << 10

// scanBuffers keeps a start from allocating a buffer for the last index of each partition.
var scanBuffers = sync.Pool{New: func() any { return new([scanBufferBytes]byte) }}

// scanFrames calls the visit callback for each frame of a file in order, until the callback fails or no valid frame
// follows. It returns the position after the last frame that was visited successfully.
func scanFrames(f io.ReaderAt, size int64, visit func(frame) error) (end int64, err error) {
	buffer := scanBuffers.Get().(*[scanBufferBytes]byte)
	defer scanBuffers.Put(buffer)
	r := frameReader{file: f, end: size, buffer: buffer[:]}
	for {
		fr, err := r.next()
		if errors.Is(err, errFrame) {
			return end, nil
		}
		if err != nil {
			return end, err
		}
		if err := visit(fr); err != nil {
			return end, err
		}
		end = fr.end()
	}
}

// durableBeyond reports whether the invalid frame at pos was once durable, and is therefore corrupt rather than torn.
// It searches the rest of the file for a valid frame whose durable watermark is beyond pos.
func durableBeyond(f io.ReaderAt, pos, size int64) (bool, error) {
	window := make([]byte, min(64<<10, size))
	for at := align(pos); at+frameHeaderBytes <= size; {
		n, err := f.ReadAt(window, at)
		if err != nil && err != io.EOF {
			return false, err
		}
		i := 0
		for ; i+frameHeaderBytes <= n; i += 8 {
			h, length, err := parseHeader(window[i:], at+int64(i))
			if err != nil || h.durable <= pos {
				continue
			}
			if _, err := frameAt(f, at+int64(i), align(frameHeaderBytes+length)); err == nil {
				return true, nil
			}
		}
		if i == 0 {
			return false, nil
		}
		at += int64(i)
	}
	return false, nil
}
