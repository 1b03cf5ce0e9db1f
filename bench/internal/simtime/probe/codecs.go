package main

import (
	"bytes"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
)

// codec remembers its results. The clients send few different batches, so after the warm-up only the broker runs the
// statements of the codec's library.
type codec struct {
	compressor   kgo.Compressor
	decompressor kgo.Decompressor
	zstd         *zstd.Decoder // the client's decoder has a finalizer, which would use a channel outside of the bubble
	kind         kgo.CompressionCodecType
	results      map[string][]byte
}

// codecOptions returns the options with which clients use the codec of the mix.
func codecOptions(m wire.Mix) []kgo.Opt {
	kinds := map[wire.Value]kgo.CompressionCodec{wire.Gzip: kgo.GzipCompression(), wire.LZ4: kgo.Lz4Compression(),
		wire.Snappy: kgo.SnappyCompression(), wire.Zstd: kgo.ZstdCompression()}
	for _, v := range m {
		if kind, ok := kinds[v]; ok {
			compressor, err := kgo.DefaultCompressor(kind)
			must(err)
			c := &codec{compressor: compressor, decompressor: kgo.DefaultDecompressor(), results: map[string][]byte{}}
			c.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
			must(err)
			return []kgo.Opt{kgo.WithCompressor(c), kgo.WithDecompressor(c)}
		}
	}
	return nil
}

// Compress implements kgo.Compressor.
func (c *codec) Compress(_ *bytes.Buffer, src []byte, flags ...kgo.CompressFlag) ([]byte, kgo.CompressionCodecType) {
	out := c.results[string(src)]
	if out == nil {
		out, c.kind = c.compressor.Compress(new(bytes.Buffer), src, flags...)
		c.results[string(src)], c.results[string(out)] = out, bytes.Clone(src)
	}
	return out, c.kind
}

// Decompress implements kgo.Decompressor.
func (c *codec) Decompress(src []byte, kind kgo.CompressionCodecType) ([]byte, error) {
	if out := c.results[string(src)]; out != nil {
		return out, nil
	}
	if kind == kgo.CodecZstd {
		return c.zstd.DecodeAll(src, nil)
	}
	return c.decompressor.Decompress(src, kind)
}
