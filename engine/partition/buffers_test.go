package partition

import (
	"bytes"
	"testing"
)

func TestBuffersAreExclusiveAndTight(t *testing.T) {
	var b Buffers
	for range 2 { // the second round gets used buffers
		var lent [][]byte
		for size := pooledBytesMin; size <= 1<<pooledBitsMax; size *= 2 {
			for _, n := range []int{size, size - 1, size + 1} {
				lent = append(lent, b.lend(n))
				if got := len(b.lent.data); copy(lent[len(lent)-1], bytes.Repeat([]byte{byte(len(lent))}, n)) != n ||
					got > n+n/4 {
					t.Errorf("a buffer of %d bytes was lent for %d bytes", got, n)
				}
			}
		}
		for i, data := range lent {
			if bytes.Count(data, []byte{byte(i + 1)}) != len(data) {
				t.Errorf("the buffer of %d bytes was lent twice", len(data))
			}
		}
		b.Release()
	}
}
