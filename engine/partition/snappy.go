package partition

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/klauspost/compress/s2"
)

// Kafka uses xerial's snappy stream format: a header, then blocks of up to 32 KiB, each preceded by its compressed
// length. Older clients send a single raw block. Source: snappy-java's SnappyOutputStream.
var xerialMagic = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const (
	xerialHeaderBytes = 16
	xerialBlockBytes  = 32 << 10
)

func compressXerial(dst, src []byte) []byte {
	dst = append(dst, xerialMagic...)
	dst = append(dst, 0, 0, 0, 1, 0, 0, 0, 1) // format version 1, and minimum compatible version 1
	for len(src) > 0 {
		n := min(len(src), xerialBlockBytes)
		block := s2.EncodeSnappy(nil, src[:n])
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(block)))
		dst = append(dst, block...)
		src = src[n:]
	}
	return dst
}

// snappyReader decompresses block by block. It holds a whole block in memory, because back-references may reach the
// start of the block.
type snappyReader struct {
	src    []byte // compressed input that has not been read yet
	xerial bool
	begun  bool
	limit  int64
	buf    *[]byte // pooled buffer that holds the current decompressed block
	out    []byte  // unread part of the current block
}

func (s *snappyReader) close() {
	if cap(*s.buf) <= pooledBytesMax {
		snappyBlocks.Put(s.buf)
	}
}

func (s *snappyReader) Read(p []byte) (int, error) {
	for len(s.out) == 0 {
		if err := s.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, s.out)
	s.out = s.out[n:]
	return n, nil
}

// next decompresses the next block. It returns io.EOF after the last one.
func (s *snappyReader) next() error {
	if !s.begun {
		s.begun = true
		s.xerial = bytes.HasPrefix(s.src, xerialMagic)
		if s.xerial {
			s.src = s.src[min(len(s.src), xerialHeaderBytes):]
		}
	}
	if len(s.src) == 0 {
		return io.EOF
	}
	block := s.src
	if s.xerial {
		if len(s.src) < 4 || uint64(binary.BigEndian.Uint32(s.src)) > uint64(len(s.src)-4) {
			return io.ErrUnexpectedEOF
		}
		block = s.src[4:][:binary.BigEndian.Uint32(s.src)]
		s.src = s.src[4:]
	}
	s.src = s.src[len(block):]
	claimed, err := s2.DecodedLen(block)
	if err != nil {
		return err
	}
	n := int64(claimed)
	if n > initialDecoderBytes && snappyBytes(block) != n {
		return fmt.Errorf("snappy block of %d bytes does not decompress to its declared size %d", len(block), n)
	}
	if n > min(s.limit, windowBytesMax) {
		return ErrBatchTooLarge
	}
	if int64(cap(*s.buf)) < n {
		*s.buf = make([]byte, n)
	}
	s.out, err = s2.Decode((*s.buf)[:n], block)
	return err
}

// snappyBytes computes the decompressed size of a snappy block by adding up its literals and copies. It returns -1 if
// the block is malformed. Source: snappy's format_description.txt.
func snappyBytes(b []byte) int64 {
	n := int64(0)
	_, head := binary.Uvarint(b)
	for b = b[max(head, 0):]; len(b) > 0; {
		size, skip := int64(b[0]>>2)+1, 1
		switch b[0] & 3 {
		case 0: // a literal; if it is longer than 60 bytes, the next 1 to 4 bytes hold its length
			if more := int(size - 60); more > 0 {
				var le [4]byte
				copy(le[:], b[1:min(1+more, len(b))])
				size, skip = int64(binary.LittleEndian.Uint32(le[:]))+1, 1+more
			}
			skip += int(size)
		case 1:
			size, skip = int64(b[0]>>2&7)+4, 2
		case 2:
			skip = 3
		case 3:
			skip = 5
		}
		if skip > len(b) {
			return -1
		}
		b, n = b[skip:], n+size
	}
	return n
}
