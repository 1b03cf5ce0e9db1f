package partition

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// oddRecords returns records of all shapes: null, empty and long fields, headers, decreasing timestamps, and offset
// deltas that need more than two bytes.
func oddRecords(n int) []byte {
	var b []byte
	for i := range n {
		r := kmsg.Record{TimestampDelta64: int64(i%7) * 300 * int64(1-i%3), OffsetDelta: int32(i),
			Value: make([]byte, i%11*9)}
		if i%5 == 0 {
			r.Key, r.Value = make([]byte, i%200), nil
		}
		for h := range i % 4 {
			r.Headers = append(r.Headers,
				kmsg.Header{Key: strings.Repeat("k", h*40), Value: [][]byte{nil, {}, make([]byte, 70)}[i%3]})
		}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b = r.AppendTo(b)
	}
	return b
}

// alikeRecords returns plain records of equal size, in some of which headers replace part of the value. They exercise
// the fast path for records that match their predecessor.
func alikeRecords(n int) []byte {
	var b []byte
	for i := range n {
		r := kmsg.Record{TimestampDelta64: int64(i % 5), OffsetDelta: int32(i), Value: make([]byte, 70)}
		if i%6 == 4 {
			r.Value, r.Headers = r.Value[:66], []kmsg.Header{{Key: "k", Value: []byte{0}}}
		}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b = r.AppendTo(b)
	}
	return b
}

// TestWalks checks that the fast walk, the record-by-record walk and the stream walk agree, on intact records and with
// one byte changed.
func TestWalks(t *testing.T) {
	slow := func(b []byte, n int32) (w walk, err error) {
		for w = newWalk(); w.i < n && err == nil; {
			var time, offset int64
			if w.at, time, offset, err = parseRecord(b, w.at); err == nil {
				w.add(time, offset)
			}
		}
		if err == nil && w.at != len(b) {
			err = errTruncated
		}
		return w, err
	}
	rng := rand.New(rand.NewPCG(1, 2))
	whole := 0
	for i := range 20_000 {
		n := 1 + rng.IntN(12)
		if i%2000 == 0 {
			n = 20_000
		}
		b := oddRecords(n)
		if i%3 == 0 {
			b = alikeRecords(n)
		}
		if i%4 > 0 {
			at := rng.IntN(len(b))
			if i%8 > 4 { // near the end of a record or the start of the next one
				at = min(len(b)-1, at/79*79+rng.IntN(10))
			}
			b[at] = byte(rng.Uint32())
		}
		want, wrong := slow(b, int32(n))
		if wrong == nil {
			whole++
		}
		fast, err := walkRecords(b, int32(n))
		if (err == nil) != (wrong == nil) || err == nil && fast != want {
			t.Fatalf("%x\nfast %+v, %v\nslow %+v, %v", b, fast, err, want, wrong)
		}
		stream, err := walkStream(bufio.NewReaderSize(bytes.NewReader(b), 16+rng.IntN(300)), int32(n))
		stream.at = want.at
		if (err == nil) != (wrong == nil) || err == nil && stream != want {
			t.Fatalf("%x\nstream %+v, %v\nslow %+v, %v", b, stream, err, want, wrong)
		}
	}
	if whole < 5000 || whole > 19_000 {
		t.Errorf("%d of 20000 inputs were valid", whole)
	}
}

// wrap prepends the header of a batch of n records to compressed records.
func wrap(codec Codec, payload []byte, n int) []byte {
	b := append(plain(1).encode()[:headerBytes], payload...)
	binary.BigEndian.PutUint32(b[posLength:], uint32(len(b)-lengthOverhead))
	b[posAttrs+1] = byte(codec)
	binary.BigEndian.PutUint32(b[posLastDelta:], uint32(n-1))
	binary.BigEndian.PutUint32(b[posRecords:], uint32(n))
	reCRC(b)
	return b
}

// packed compresses records in every codec and format that clients send.
func packed(t *testing.T, records []byte) map[string][]byte {
	out := map[string][]byte{"bare snappy": append([]byte{byte(CodecSnappy)}, s2.EncodeSnappy(nil, records)...)}
	for c := CodecGzip; c <= CodecZstd; c++ {
		p, err := compress([]byte{byte(c)}, c, 0, records)
		if err != nil {
			t.Fatal(err)
		}
		out[codecs[c]] = p
	}
	return out
}

// TestCompressedRefused checks that compressed records are rejected if they do not match their header or cannot be
// decompressed.
func TestCompressedRefused(t *testing.T) {
	recs := plain(5).recs
	good := rawRecords(recs)
	large := rawRecords([]rec{{ms: 1, value: strings.Repeat("x", 100<<10)}, {ms: 2, value: "y"}, {ms: 3}, {ms: 4},
		{ms: 5}})
	swapped := append(rawRecords(recs[:1]), good...) // offset delta 0 occurs twice
	short := bytes.Clone(good)
	short[len(short)-1] = 2 // claims headers that do not exist
	for name, tc := range map[string]struct {
		records []byte
		n       int
		err     error
	}{
		"right":                    {good, 5, nil},
		"larger than the window":   {large, 5, nil},
		"one more than there is":   {good, 6, ErrInvalidBatch},
		"one less than there is":   {good, 4, ErrInvalidBatch},
		"bytes behind the last":    {append(bytes.Clone(good), 0), 5, ErrInvalidBatch},
		"last one cut":             {good[:len(good)-1], 5, ErrInvalidBatch},
		"offsets not in order":     {swapped, 6, ErrInvalidBatch},
		"fields beyond the record": {short, 5, ErrInvalidBatch},
		"nothing":                  {nil, 5, ErrInvalidBatch},
	} {
		for codec, p := range packed(t, tc.records) {
			b := wrap(Codec(p[0]), p[1:], tc.n)
			if _, err := ParseBatch(b); err != nil {
				t.Fatal(err)
			}
			if _, _, err := Recompress(b, Codec(p[0]), 0); !errors.Is(err, tc.err) || err != nil && tc.err == nil {
				t.Errorf("%s, %s: %v, want %v", name, codec, err, tc.err)
			}
			if _, _, err := Recompress(b, Codec(p[0])%4+1, 0); !errors.Is(err, tc.err) || err != nil && tc.err == nil {
				t.Errorf("%s, %s to another codec: %v, want %v", name, codec, err, tc.err)
			}
		}
	}
	for codec, p := range packed(t, good) {
		for name, bad := range map[string][]byte{
			"cut":     p[1 : len(p)-6],
			"another": []byte("these are no compressed records at all"),
			"flipped": func() []byte { b := bytes.Clone(p[1:]); b[2] ^= 0x55; return b }(),
		} {
			if _, _, err := Recompress(wrap(Codec(p[0]), bad, 5), Codec(p[0]), 0); !errors.Is(err, ErrInvalidBatch) {
				t.Errorf("%s %s: %v", name, codec, err)
			}
		}
	}
}

// TestLatestTimestamp checks that a batch's largest timestamp is taken from its records, regardless of its header and
// of the source and target codecs.
func TestLatestTimestamp(t *testing.T) {
	s := plain(3)
	s.recs[0].ms, s.recs[1].ms, s.recs[2].ms = 5000, 9000, 4000
	for from := range codecs {
		for to := range codecs {
			for _, claim := range []int64{-1, 0, 5000, 9000, 1 << 60} {
				b, _, err := Recompress(s.encode(), from, 0)
				if err != nil {
					t.Fatal(err)
				}
				binary.BigEndian.PutUint64(b[posMaxTime:], uint64(claim))
				reCRC(b)
				if _, err = ParseBatch(b); err != nil {
					t.Fatal(err)
				}
				b, in, err := Recompress(b, to, 0)
				if err != nil || in.MaxTimestampMS != 9000 || readInfo(b) != in || checkFrame(b) != nil {
					t.Fatalf("%s to %s with %d: %+v, %v, frame %v",
						codecs[from], codecs[to], claim, in, err, checkFrame(b))
				}
			}
		}
	}
	none := shape{producer: -1, epoch: -1, seq: -1, recs: []rec{{ms: -1, value: "a"}, {ms: -1, value: "b"}}}.encode()
	if in, err := ParseBatch(none); err != nil || in.MaxTimestampMS != -1 {
		t.Errorf("records without a time: %+v, %v", in, err)
	}
}

// allocated returns the number of bytes that f allocates.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// storedZstd returns a frame with the given header and one uncompressed block.
func storedZstd(header []byte, data []byte) []byte {
	b := append([]byte{0x28, 0xb5, 0x2f, 0xfd}, header...)
	size := len(data)<<3 | 1
	return append(append(b, byte(size), byte(size>>8), byte(size>>16)), data...)
}

// TestZstdWindow checks that windows of up to 128 MiB are accepted, even for a few bytes, and that memory use depends
// only on the data.
func TestZstdWindow(t *testing.T) {
	recs := plain(5)
	data := rawRecords(recs.recs)
	content := binary.LittleEndian.AppendUint64([]byte{3<<6 | 1<<5}, 100<<20) // a single segment of 100 MiB
	for name, tc := range map[string]struct {
		frame []byte
		err   error
	}{
		"2 MiB":                       {storedZstd([]byte{0, 11 << 3}, data), nil},
		"32 MiB":                      {storedZstd([]byte{0, 15 << 3}, data), nil},
		"64 MiB":                      {storedZstd([]byte{0, 16 << 3}, data), nil},
		"128 MiB":                     {storedZstd([]byte{0, 17 << 3}, data), nil},
		"144 MiB":                     {storedZstd([]byte{0, 17<<3 | 1}, data), ErrInvalidBatch},
		"2 GiB":                       {storedZstd([]byte{0, 21 << 3}, data), ErrInvalidBatch},
		"a content that is not there": {storedZstd(content, data), ErrInvalidBatch},
		"a second frame of 2 MiB": {append(storedZstd([]byte{0, 0}, data[:20]),
			storedZstd([]byte{0, 11 << 3}, data[20:])...), nil},
		"a second frame of 144 MiB": {append(storedZstd([]byte{0, 0}, data[:20]),
			storedZstd([]byte{0, 17<<3 | 1}, data[20:])...), ErrInvalidBatch},
	} {
		b := wrap(CodecZstd, tc.frame, 5)
		for _, to := range []Codec{CodecZstd, CodecGzip} {
			var err error
			if n := allocated(func() { _, _, err = Recompress(b, to, 0) }); n > 16<<20 {
				t.Errorf("%s to %s: %d MiB allocated for %d bytes", name, codecs[to], n>>20, len(data))
			}
			if !errors.Is(err, tc.err) || err != nil && tc.err == nil {
				t.Errorf("%s to %s: %v, want %v", name, codecs[to], err, tc.err)
			}
		}
	}
}

// TestZstdFarBack reads records that refer to others many MiB before them.
func TestZstdFarBack(t *testing.T) {
	noise := make([]byte, 6<<20)
	rng := rand.NewChaCha8([32]byte{1})
	_, _ = rng.Read(noise)
	records := rawRecords([]rec{{ms: 1, value: "small"}, {ms: 2, value: string(noise)}, {ms: 3, value: string(noise)}})
	enc, err := zstd.NewWriter(nil, zstd.WithWindowSize(16<<20), zstd.WithEncoderConcurrency(1),
		zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	enc.Reset(&out)
	if _, err := enc.Write(records); err != nil {
		t.Fatal(err)
	}
	if err := enc.Close(); err != nil {
		t.Fatal(err)
	}
	if out.Len() > len(noise)*3/2 {
		t.Fatalf("%d bytes: the last record does not refer to the one before", out.Len())
	}
	b, in, err := Recompress(wrap(CodecZstd, out.Bytes(), 3), CodecZstd, 0)
	if err != nil || in.MaxTimestampMS != 1002 {
		t.Fatalf("%+v, %v", in, err)
	}
	// Each record is reported once, although the stream is restarted.
	if late, err := TimestampsOutside(b, 0, 10, 9); err != nil || !slices.Equal(late, []int32{0, 1, 2}) {
		t.Errorf("records %v, %v", late, err)
	}
}

// TestSnappyClaim checks that memory is allocated for a block's real size, not its declared size.
func TestSnappyClaim(t *testing.T) {
	block := s2.EncodeSnappy(nil, rawRecords(plain(5).recs))
	_, w := binary.Uvarint(block)
	claim := append(binary.AppendUvarint(nil, 200<<20), block[w:]...)
	for _, b := range [][]byte{claim,
		slices.Concat(xerialMagic, make([]byte, 8), binary.BigEndian.AppendUint32(nil, uint32(len(claim))), claim)} {
		var err error
		if n := allocated(func() {
			_, _, err = Recompress(wrap(CodecSnappy, b, 5), CodecSnappy, 0)
		}); n > 1<<20 || !errors.Is(err, ErrInvalidBatch) {
			t.Errorf("%d bytes allocated, %v", n, err)
		}
	}
}

// TestSnappyBlockTooLarge checks that a block, which is held in memory in full, has the same size limit as a zstd
// window.
func TestSnappyBlockTooLarge(t *testing.T) {
	const copies = windowBytesMax / 64
	block := append(binary.AppendUvarint(nil, 1+copies*64), 0, 'x')
	// each element copies 64 bytes from distance 1
	block = append(block, bytes.Repeat([]byte{63<<2 | 2, 1, 0}, copies)...)
	var err error
	if n := allocated(func() {
		_, _, err = Recompress(wrap(CodecSnappy, block, 5), CodecSnappy, 0)
	}); n > 32<<20 || !errors.Is(err, ErrBatchTooLarge) {
		t.Errorf("%d MiB allocated, %v", n>>20, err)
	}
}

// BenchmarkCheck measures the validation of a batch (framing, records and largest timestamp) by codec and size.
func BenchmarkCheck(b *testing.B) {
	words := strings.Fields("ok error timeout GET POST /v1/orders /v1/users eu-west-1 us-east-1 null true false")
	rng := rand.New(rand.NewPCG(1, 2))
	for _, kib := range []int{16, 1024} {
		s := plain(0)
		for i := range kib {
			line := fmt.Appendf(nil, `{"id":%d,"took":%d`, rng.Uint64(), rng.IntN(1000))
			for len(line) < 1000 {
				line = fmt.Appendf(line, `,"%s":"%s %d"`, words[rng.IntN(len(words))], words[rng.IntN(len(words))],
					rng.IntN(10_000))
			}
			s.recs = append(s.recs, rec{ms: 1000 + int64(i), value: string(line)})
		}
		for c := CodecNone; c <= CodecZstd; c++ {
			data, _, err := Recompress(s.encode(), c, 0)
			if err != nil {
				b.Fatal(err)
			}
			b.Run(fmt.Sprintf("%s/%dKiB", codecs[c], kib), func(b *testing.B) {
				b.SetBytes(int64(kib) << 10)
				b.ReportAllocs()
				for b.Loop() {
					if _, err := ParseBatch(data); err != nil {
						b.Fatal(err)
					}
					if _, _, err := Recompress(data, c, 0); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
