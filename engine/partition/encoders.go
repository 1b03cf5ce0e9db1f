package partition

import (
	"cmp"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// writers pools the encoders, which are expensive to create. There is one pool for each codec and rank (encoder
// setting).
var writers [CodecZstd + 1][rankMax + 1]sync.Pool

// rankMax is the largest encoder setting (see the rank function) of any codec.
const rankMax = 9

// rank maps a value of Kafka's compression.*.level to one of the encoder's settings, which are numbered from 0. Setting
// 0 is the codec's default, and level 0 selects it. The nine gzip levels have one setting each. For lz4, the 17 levels
// of the C library map to nine settings, except that Kafka's default level of 9 selects the fast encoder, as in Kafka.
// For zstd, the 22 levels and the negative levels map to four settings.
func rank(codec Codec, level int) int {
	switch {
	case level == 0, codec == CodecGzip && level < 0, codec == CodecLZ4 && level == 9:
		return 0
	case codec == CodecZstd:
		return int(zstd.EncoderLevelFromZstd(level))
	case codec == CodecLZ4:
		return min((level+1)/2, rankMax)
	}
	return min(level, rankMax)
}

// takeWriter returns an encoder and the pool to which the caller must return it.
func takeWriter(codec Codec, level int) (w any, pool *sync.Pool) {
	r := rank(codec, level)
	pool = &writers[codec][r]
	if w = pool.Get(); w != nil {
		return w, pool
	}
	var err error
	switch codec {
	case CodecGzip:
		r = cmp.Or(r, gzip.DefaultCompression)
		w, err = gzip.NewWriterLevel(io.Discard, r)
	case CodecLZ4:
		w, err = newLZ4Writer(r)
	case CodecZstd:
		r = cmp.Or(r, int(zstd.SpeedDefault))
		w, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.EncoderLevel(r)), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(2<<20))
	}
	if err != nil {
		panic(fmt.Sprintf("BUG: create encoder for codec %d at rank %d: %v", codec, r, err))
	}
	return w, pool
}

// newLZ4Writer returns a writer that produces the same kind of frames as Kafka's Lz4BlockOutputStream: independent 64
// KiB blocks without checksums.
func newLZ4Writer(rank int) (*lz4.Writer, error) {
	levels := [rankMax + 1]lz4.CompressionLevel{lz4.Fast, lz4.Level1, lz4.Level2, lz4.Level3, lz4.Level4, lz4.Level5,
		lz4.Level6, lz4.Level7, lz4.Level8, lz4.Level9}
	w := lz4.NewWriter(io.Discard)
	return w, w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false), lz4.ConcurrencyOption(1),
		lz4.CompressionLevelOption(levels[rank]))
}
