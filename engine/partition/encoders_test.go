package partition

import (
	"bytes"
	"fmt"
	"testing"
)

// TestLevels checks that a higher level makes a batch smaller, and that no level changes its records.
func TestLevels(t *testing.T) {
	s := plain(300)
	for i := range s.recs {
		s.recs[i].value = fmt.Sprintf("%d squared is %d, and %x in hexadecimal", i, i*i, i*i*i)
	}
	want := s.encode()
	for codec, levels := range map[Codec][]int{CodecGzip: {1, 9}, CodecLZ4: {9, 17}, CodecZstd: {-5, 19}} {
		size := map[int]int{}
		for _, level := range append(levels, 0, -1, 5) {
			b, _, err := Recompress(bytes.Clone(want), codec, level)
			if err != nil {
				t.Fatal(err)
			}
			size[level] = len(b)
			if back, _, err := Recompress(b, CodecNone, 0); err != nil || !bytes.Equal(back, want) {
				t.Errorf("codec %d at level %d does not preserve the records: %v", codec, level, err)
			}
		}
		if size[levels[1]] >= size[levels[0]] {
			t.Errorf("codec %d: %d bytes at level %d, %d at %d",
				codec, size[levels[0]], levels[0], size[levels[1]], levels[1])
		}
	}
}
