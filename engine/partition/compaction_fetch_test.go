package partition

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// countingLog counts the bytes that a partition reads from its log.
type countingLog struct {
	*fakeLog
	bytes *int
}

func (l countingLog) Read(lo, hi ids.LogIndex, maxBytes int64) ([]replica.Entry, error) {
	entries, err := l.fakeLog.Read(lo, hi, maxBytes)
	for _, e := range entries {
		*l.bytes += len(e.Data)
	}
	return entries, err
}

// consumed is a partition whose records are all in carriers of 10 KB, and a consumer's position in that partition.
type consumed struct {
	*Partition
	next ids.Offset
}

const consumedRecords = 100

func newConsumed(t *testing.T, read *int) *consumed {
	h := newStepper(t, 1, unchanged)
	h.set(0, consumedRecords, longValue)
	err := h.p.Clean(Cleaning{
		PastMS: h.nowMS + 1e6, NowMS: h.nowMS + 1e6, KeyBytesMax: 1 << 20, PieceBytes: 10_000,
		Pace: func(int) error { return nil }, Plan: noPlan,
		Append: func(carrier []byte) error { _, err := h.submit(carrier, 0); return err },
	})
	if horizon := h.p.Generation().Horizon; err != nil || horizon < consumedRecords-1 {
		t.Fatalf("the horizon is %d: %v", horizon, err)
	}
	h.p.Attach(countingLog{h.fakeLog, read})
	return &consumed{Partition: h.p}
}

// fetchAll reads the partitions as one Fetch request does, and returns the size of the response.
func fetchAll(t *testing.T, parts []*consumed, b *Buffers, responseMax, partitionMax int) (sent int) {
	defer b.Release()
	for _, p := range parts {
		limit := max(0, min(responseMax-sent, partitionMax))
		res, err := p.Read(ReadArgs{Offset: p.next, MaxBytes: limit, One: sent == 0, Buffers: b})
		if err != nil || res.Bytes > limit && (sent > 0 || len(res.Batches) > 1) {
			t.Fatalf("read %d bytes with a limit of %d: %v", res.Bytes, limit, err)
		}
		for _, batch := range res.Batches {
			if baseOffset(batch) != p.next {
				t.Fatalf("got offset %d, want %d", baseOffset(batch), p.next)
			}
			p.next = endOffset(batch)
		}
		sent += res.Bytes
	}
	return sent
}

// A consumer of many compacted partitions makes the node read little more than it receives, whatever its limits are,
// and in whichever order it lists the partitions.
func TestFetchReadsWhatItReturns(t *testing.T) {
	var read int
	parts := make([]*consumed, 30)
	for i := range parts {
		parts[i] = newConsumed(t, &read)
	}
	for order, reorder := range map[string]func(){
		"fixed":    func() {},
		"rotating": func() { parts = append(slices.Clone(parts[1:]), parts[0]) },
		"random":   func() { rand.Shuffle(len(parts), func(i, k int) { parts[i], parts[k] = parts[k], parts[i] }) },
	} {
		for _, limits := range [][2]int{{1 << 20, 1 << 20}, {25_000, 1 << 20}, {1 << 20, 2500}, {2500, 2500}, {1, 1}} {
			t.Run(fmt.Sprint(order, limits), func(t *testing.T) {
				read = 0
				for _, p := range parts {
					p.next = 0
				}
				var b Buffers
				sent := 0
				for slices.ContainsFunc(parts, func(p *consumed) bool { return p.next < consumedRecords }) {
					before, n := read, fetchAll(t, parts, &b, limits[0], limits[1])
					if sent += n; n == 0 || read-before > n+n/20+10_500 {
						t.Fatalf("a response of %d bytes has read %d bytes", n, read-before)
					}
					reorder()
				}
				if read > sent+sent/20 {
					t.Errorf("read %d bytes to send %d bytes", read, sent)
				}
			})
		}
	}
}

// A partition gets its turn although its pieces exceed its limit, and it is never the first partition of a response.
func TestSplitPiecesStarveNoPartition(t *testing.T) {
	var b Buffers
	for p := newConsumed(t, new(int)); p.next < consumedRecords; b.Release() {
		res, err := p.Read(ReadArgs{Offset: p.next, MaxBytes: 2500, Buffers: &b})
		if err != nil || res.Bytes == 0 {
			t.Fatalf("offset %d: %d bytes, %v", p.next, res.Bytes, err)
		}
		p.next = endOffset(res.Batches[len(res.Batches)-1])
	}
}

func TestPieceCacheIsBounded(t *testing.T) {
	for size, want := range map[int]int{1: cachedPiecesMax, 1 << 20: 8, cachedPieceBytesMax: 0} {
		var c pieceCache
		g, body := &generation{}, make([]byte, size)
		for i := range ids.LogIndex(1000) {
			c.put(g, i, body)
		}
		if len(c.list) != want || c.bytes != want*size {
			t.Errorf("the cache holds %d pieces with %d bytes, want %d pieces of %d", len(c.list), c.bytes, want, size)
		}
		if c.take(&generation{}, 999) != nil || c.take(g, 0) != nil || (c.take(g, 999) != nil) != (want > 0) {
			t.Errorf("pieces of %d bytes: the cache must return only the newest pieces of the generation", size)
		}
	}
}

func TestPieceCacheDropsDeadGenerations(t *testing.T) {
	var c pieceCache
	live := &generation{}
	c.put(live, 1, make([]byte, 10))
	c.put(&generation{}, 2, make([]byte, 100))
	runtime.GC()
	c.put(live, 3, make([]byte, 1))
	if c.bytes != 11 || c.take(live, 1) == nil {
		t.Errorf("the cache holds %d bytes, want the 11 bytes of the live generation", c.bytes)
	}
}
