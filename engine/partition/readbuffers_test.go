package partition

import (
	"bytes"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// lavishLog borrows a large buffer for each read.
type lavishLog struct {
	*fakeLog
	borrow int
}

func (l lavishLog) ReadInto(lo, hi ids.LogIndex, maxBytes int64, alloc func(int) []byte) ([]replica.Entry, error) {
	entries, err := l.Read(lo, hi, maxBytes)
	buf := alloc(l.borrow)
	for i := range entries {
		n := copy(buf, entries[i].Data)
		entries[i].Data, buf = buf[:n], buf[n:]
	}
	return entries, err
}

// A small batch must not pin a large buffer, whether or not the buffer belongs to a pool.
func TestReadPinsNoLargeBuffer(t *testing.T) {
	for _, borrow := range []int{1 << 20, 2 << pooledBitsMax} {
		l := newFakeLog(t, Config{})
		l.p.Attach(lavishLog{l, borrow})
		l.lead()
		want := l.put(plain(1)).Proposal.Data
		var b Buffers
		res, err := l.p.Read(ReadArgs{MaxBytes: 1 << 20, One: true, Buffers: &b})
		if err != nil || len(res.Batches) != 1 || !bytes.Equal(res.Batches[0], want) {
			t.Fatalf("%d batches, %v", len(res.Batches), err)
		}
		if b.lent != nil || cap(res.Batches[0]) > 2*len(want) {
			t.Errorf("a batch of %d bytes pins a buffer of %d bytes", len(want), borrow)
		}
	}
}

// A read that returns little of what it has borrowed keeps no buffer, and leaves the buffers of earlier reads alone.
func TestReadsKeepNoUnusedBuffers(t *testing.T) {
	var b Buffers
	b.Lend(pooledBytesMin)
	mark := b.lent
	for _, returned := range []int{0, 100, 1 << 19} {
		borrowed, want := b.Lend(1<<20), bytes.Repeat([]byte{1}, returned)
		res := ReadResult{Batches: [][]byte{borrowed[:copy(borrowed, want)]}, Bytes: returned}
		b.tighten(mark, &res)
		kept := b.lent != mark
		if !kept {
			clear(borrowed) // another read uses the buffer
		}
		if kept != (returned == 1<<19) || !bytes.Equal(res.Batches[0], want) {
			t.Errorf("%d bytes returned: the buffer was kept (%v), or the batch has changed", returned, kept)
		}
	}
}

func TestBuffersAreExclusiveAndTight(t *testing.T) {
	var b Buffers
	for range 2 { // the second round gets used buffers
		var lent [][]byte
		for size := pooledBytesMin; size <= 1<<pooledBitsMax; size *= 2 {
			for _, n := range []int{size, size - 1, size + 1} {
				lent = append(lent, b.Lend(n))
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
