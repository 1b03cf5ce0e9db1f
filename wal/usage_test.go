package wal_test

import (
	"context"
	"runtime"
	"testing"

	"dyno/internal/iosched"
	"dyno/wal"
	"dyno/wal/vfs"
)

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// The lists of a sort of tiny entries are larger than its buffer, and the log must report them too.
func TestUsageHasRunningSort(t *testing.T) {
	const streams, segmentBytes = 10, 8 << 20
	m := newSorter(t, segmentBytes, func(i int) (uint64, int) { return uint64(i%streams + 1), 40 })
	defer m.l.Close()
	before := liveHeap()
	live := make([]wal.Owned, streams)
	for _, e := range m.live {
		own := &live[e.owner-1]
		own.Owner, own.Extents = e.owner, append(own.Extents, e.Extent)
	}
	resume := m.pauseAt(vfs.OpRead, firstShared, func() error {
		_, err := m.l.View(iosched.Reclaim, 0).Sort(context.Background(), 1, live, segmentBytes)
		return err
	})
	reported, taken := m.l.Usage().PackingBytes, liveHeap()-before
	must(t, resume())
	if reported < taken*85/100 || reported > taken*115/100 {
		t.Errorf("the log reports %d bytes for a sort that takes %d bytes", reported, taken)
	}
	if left := m.l.Usage().PackingBytes; left != 0 {
		t.Errorf("the log reports %d bytes after the sort", left)
	}
	runtime.KeepAlive(live)
}
