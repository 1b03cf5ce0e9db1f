package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

const (
	// recompressBytesMax bounds the decompressed size of the records that Recompress holds in memory.
	recompressBytesMax = 64 << 20
	// inflatedBytesMax bounds the decompressed size of a batch that is read as a stream.
	inflatedBytesMax = 256 << 20
	// windowBytesMax is the largest zstd window or snappy block that a batch may require. It is the window of zstd
	// level 22, and the default limit of zstd's reference decoder.
	windowBytesMax = 128 << 20
	// initialDecoderBytes is the memory that a decompressor gets up front. It gets more memory only as it produces
	// output; see inflateZstd and snappyBytes.
	initialDecoderBytes = 1 << 20
	zstdBlockMax        = 128 << 10 // maximum size of a zstd block; RFC 8878, 3.1.1.2.4
	// pooledBytesMax is the size of the largest buffer that a decoder may keep when it returns to its pool.
	pooledBytesMax = 4 << 20
)

// Decoders are expensive to create, so they are pooled together with their decompression buffers.
var (
	gzipReaders  = sync.Pool{New: func() any { return new(gzip.Reader) }}
	lz4Readers   = sync.Pool{New: func() any { return lz4.NewReader(nil) }}
	zstdReaders  = sync.Pool{New: func() any { return newZstdReader(initialDecoderBytes) }}
	snappyBlocks = sync.Pool{New: func() any { return new([]byte) }}
)

// inflate calls the use callback with a reader for the decompressed content of src. The reader fails once it has
// produced more than limit bytes. The memory needed depends on the decoded data, not on the sizes that headers claim.
// The callback may be called again, with a reader that starts over. inflate returns the callback's error,
// ErrInvalidBatch if src cannot be decompressed, or ErrBatchTooLarge.
func inflate(codec Codec, src []byte, limit int64, use func(io.Reader) error) error {
	in := bytes.NewReader(src)
	defer in.Reset(nil) // keep the pooled reader from retaining src
	switch codec {
	case CodecNone:
		return use(in)
	case CodecGzip:
		r := gzipReaders.Get().(*gzip.Reader)
		defer gzipReaders.Put(r)
		if err := r.Reset(in); err != nil {
			return fmt.Errorf("%w: gzip: %w", ErrInvalidBatch, err)
		}
		return (&inflated{r: r, left: limit}).run(use)
	case CodecSnappy:
		r := &snappyReader{src: src, limit: limit, buf: snappyBlocks.Get().(*[]byte)}
		defer r.close()
		return (&inflated{r: r, left: limit}).run(use)
	case CodecLZ4:
		r := lz4Readers.Get().(*lz4.Reader)
		defer lz4Readers.Put(r)
		r.Reset(in)
		return (&inflated{r: r, left: limit}).run(use)
	case CodecZstd:
		return inflateZstd(src, limit, use)
	}
	return fmt.Errorf("%w: unknown codec %d", ErrInvalidBatch, codec)
}

// inflated wraps a decoder and limits the size of its output. Beyond the limit, Read returns ErrBatchTooLarge rather
// than io.EOF. After an error, every Read returns that error.
type inflated struct {
	r    io.Reader
	left int64
	err  error
}

func (s *inflated) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.r.Read(p)
	s.left -= int64(n)
	if s.left < 0 {
		n, err = 0, ErrBatchTooLarge
	}
	s.err = err
	return n, err
}

// run calls the use callback with s as its reader. An error from the decoder takes precedence over the callback's
// error.
func (s *inflated) run(use func(io.Reader) error) error {
	err := use(s)
	switch {
	case s.err == nil || s.err == io.EOF:
		return err
	case errors.Is(s.err, ErrBatchTooLarge):
		return fmt.Errorf("%w: decompressed records exceed the size limit", ErrBatchTooLarge)
	}
	return fmt.Errorf("%w: cannot decompress records: %w", ErrInvalidBatch, s.err)
}

// inflateZstd first decompresses src with a small zstd window, regardless of the frame header. The highest compression
// levels declare a window of 128 MiB even for a few bytes, and a decoder would allocate all of it. If a back-reference
// reaches beyond the small window, the frame really has that much data, and it is decoded again with a larger window.
// This retry also handles a second frame that declares a larger window, although no known client sends a second frame.
func inflateZstd(src []byte, limit int64, use func(io.Reader) error) error {
	for window := uint64(initialDecoderBytes); ; window = min(4*window, windowBytesMax) {
		head, rest, claimed := narrowZstd(src, window)
		if claimed > windowBytesMax {
			return fmt.Errorf("%w: zstd window of %d bytes exceeds the limit of %d",
				ErrInvalidBatch, claimed, windowBytesMax)
		}
		d, back := zstdReader(window)
		out := &inflated{r: d, left: limit}
		out.err = d.Reset(io.MultiReader(bytes.NewReader(head), bytes.NewReader(rest)))
		err := out.run(use)
		back()
		far := limit-out.left+zstdBlockMax > int64(window) // the output had filled the zstd window
		wider := far && window < claimed || errors.Is(out.err, zstd.ErrWindowSizeExceeded)
		conclusive := out.err == nil || out.err == io.EOF || errors.Is(out.err, ErrBatchTooLarge)
		if conclusive || !wider || window == windowBytesMax {
			return err
		}
	}
}

// zstdReader returns a decoder for windows of up to the given size, and a function that releases it.
func zstdReader(window uint64) (d *zstd.Decoder, back func()) {
	if window > initialDecoderBytes {
		d = newZstdReader(window)
		return d, d.Close
	}
	d = zstdReaders.Get().(*zstd.Decoder)
	return d, func() {
		_ = d.Reset(nil) // keep the pooled decoder from retaining its input
		zstdReaders.Put(d)
	}
}

func newZstdReader(window uint64) *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(window))
	if err != nil {
		panic(fmt.Sprintf("BUG: zstd options: %v", err))
	}
	return d
}

// narrowZstd rewrites the first frame header of src so that it declares at most the given window size, which must be a
// power of two. The results head and rest together form the rewritten input. The result claimed is the window size that
// the original frame declares. Source: RFC 8878, 3.1.1.1.
func narrowZstd(src []byte, window uint64) (head, rest []byte, claimed uint64) {
	const single = 1 << 5 // Single_Segment_flag: the window is the content size, which follows the dictionary ID
	var h [17]byte
	copy(h[:], src)
	if binary.LittleEndian.Uint32(h[:]) != 0xfd2fb528 || len(src) < 6 {
		return nil, src, windowBytesMax // not a frame, or a skippable frame
	}
	flags, at := h[4], 5
	switch {
	case flags&single == 0:
		size := uint64(1) << (10 + h[5]>>3)
		claimed, at = size+size/8*uint64(h[5]&7), 6
	case flags>>6 == 2:
		claimed = uint64(binary.LittleEndian.Uint32(h[5+dictionaryBytes[flags&3]:]))
	case flags>>6 == 3:
		claimed = binary.LittleEndian.Uint64(h[5+dictionaryBytes[flags&3]:])
	}
	if claimed <= window {
		return nil, src, claimed
	}
	head = append(head, src[:4]...)
	return append(head, flags&^single, byte(bits.TrailingZeros64(window)-10)<<3), src[at:], claimed
}

var dictionaryBytes = [4]int{0, 1, 2, 4}
