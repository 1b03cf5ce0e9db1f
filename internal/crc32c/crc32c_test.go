package crc32c

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"
)

func randomBytes(n int) []byte {
	p := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(p)
	return p
}

func TestEveryShortLength(t *testing.T) {
	p := randomBytes(8 << 10)
	for n := range len(p) {
		if got, want := Checksum(p[:n]), crc32.Checksum(p[:n], table); got != want {
			t.Fatalf("the checksum of %d bytes is %08x, want %08x", n, got, want)
		}
	}
}

func TestUpdateEqualsTheStandardLibrary(t *testing.T) {
	p := randomBytes(4 << 20)
	rapid.Check(t, func(t *rapid.T) {
		crc := rapid.Uint32().Draw(t, "crc")
		from := rapid.IntRange(0, len(p)).Draw(t, "from")
		to := rapid.IntRange(from, len(p)).Draw(t, "to")
		if got, want := Update(crc, p[from:to]), crc32.Update(crc, table, p[from:to]); got != want {
			t.Fatalf("Update returns %08x, want %08x", got, want)
		}
	})
}

func BenchmarkChecksum(b *testing.B) {
	standard := func(p []byte) uint32 { return crc32.Checksum(p, table) }
	for _, size := range []int{1 << 10, 2 << 10, 16 << 10, 256 << 10, 16 << 20} {
		p := randomBytes(size)
		measure := func(name string, checksum func([]byte) uint32) {
			b.Run(fmt.Sprintf("bytes=%d/package=%s", size, name), func(b *testing.B) {
				b.SetBytes(int64(size))
				for b.Loop() {
					checksum(p)
				}
			})
		}
		measure("standard", standard)
		measure("crc32c", Checksum)
	}
}
