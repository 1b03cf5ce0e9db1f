package partition

import (
	"bytes"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// Codec is the compression code in a batch's attributes. Source: Kafka's
// CompressionType.
type Codec int16

// These are the compression codecs that Kafka defines.
const (
	CodecNone Codec = iota
	CodecGzip
	CodecSnappy
	CodecLZ4
	CodecZstd
)

// CodecOf returns the codec for a topic's compression.type. ok is false for "producer" and for unknown values. A topic
// with such a value stores its batches unchanged.
func CodecOf(compressionType string) (c Codec, ok bool) {
	switch compressionType {
	case "uncompressed":
		return CodecNone, true
	case "gzip":
		return CodecGzip, true
	case "snappy":
		return CodecSnappy, true
	case "lz4":
		return CodecLZ4, true
	case "zstd":
		return CodecZstd, true
	}
	return 0, false
}

// compress compresses src with the codec and appends the result to dst. See the rank function for the meaning of the
// compression level.
func compress(dst []byte, codec Codec, level int, src []byte) ([]byte, error) {
	switch codec {
	case CodecNone:
		return append(dst, src...), nil
	case CodecSnappy:
		return compressXerial(dst, src), nil
	case CodecGzip, CodecLZ4, CodecZstd:
		w, pool := takeWriter(codec, level)
		defer pool.Put(w)
		if all, ok := w.(*zstd.Encoder); ok {
			return all.EncodeAll(src, dst), nil
		}
		return encodeStream(dst, w.(streamWriter), src)
	}
	return nil, fmt.Errorf("%w: unknown codec %d", ErrInvalidBatch, codec)
}

// streamWriter is the interface that the gzip and lz4 encoders have in common.
type streamWriter interface {
	io.WriteCloser
	Reset(io.Writer)
}

// encodeStream compresses src with a stream encoder and appends the result to dst.
func encodeStream(dst []byte, w streamWriter, src []byte) ([]byte, error) {
	buf := bytes.NewBuffer(dst)
	w.Reset(buf)
	if _, err := w.Write(src); err != nil {
		return nil, fmt.Errorf("compression failed: %w", err)
	}
	if err := w.Close(); err != nil {
		return nil, fmt.Errorf("compression failed: %w", err)
	}
	return buf.Bytes(), nil
}
