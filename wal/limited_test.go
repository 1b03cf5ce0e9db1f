package wal_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/iosched"
	"dyno/internal/simdisk"
	"dyno/wal"
	"dyno/wal/vfs"
)

// Readers of all streams share large reads, and a reader of one stream reads little of the other streams.
func TestInterleavedStreamsAreReadInChunks(t *testing.T) {
	const streams, each, size = 100, 50, 1500
	for _, c := range []struct{ readers, opsMax, bytesMax int64 }{
		{streams, 900, streams * each * size * 12 / 10}, // 874 reads for 5,000 entries, in every run
		{1, each, each * 8 << 10},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := simdisk.New(simdisk.Limits{CacheBytes: 64 << 20})
			l := mustOpen(t, wal.Options{FS: vfs.Limited(vfs.NewMem(1), disk), Dir: "/wal", SegmentBytes: 8 << 20,
				Space: wal.SpaceAllocated})
			for i := range uint64(each) {
				var records []wal.Record
				for s := range uint64(streams) {
					records = append(records, entry(1+s, 1+i, 1, size))
				}
				must(t, do(l, records...))
			}
			_, err := l.Seal()
			must(t, err)
			before := disk.Counters()
			for s := range uint64(c.readers) {
				got, err := l.ReadInto(1+s, 1, each+1, 1<<20, func(n int) []byte { return make([]byte, n) })
				if must(t, err); len(got) != each {
					t.Fatalf("stream %d has %d entries", 1+s, len(got))
				}
			}
			after := disk.Counters()
			if ops, bytes := after.Reads-before.Reads, after.ReadBytes-before.ReadBytes; ops > c.opsMax ||
				bytes > c.bytesMax {
				t.Errorf("%+v: %d reads of %d bytes", c, ops, bytes)
			}
			must(t, l.Close())
		})
	}
}

// At 50 commits a second, no frame is confirmed until the commits end.
func TestOneWriteForEachCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := mustOpen(t, wal.Options{FS: vfs.NewMem(1), Dir: "/wal", SegmentBytes: 1 << 20})
		for i := range uint64(50) {
			time.Sleep(20 * time.Millisecond)
			must(t, do(l, entry(1, 1+i, 1, 1000)))
		}
		busy := l.Stats()
		time.Sleep(51 * time.Millisecond)
		if idle := l.Stats(); busy.Writes != 50 || idle.Confirms != 1 {
			t.Errorf("%d writes for 50 commits, and then %d confirming frames", busy.Writes, idle.Confirms)
		}
		must(t, l.Close())
	})
}

// On a disk with a known limit, the first segment above the log's size limit costs no pause.
func TestFirstSegmentAboveTheLimitIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segment, limit = 1 << 20, 2 << 20
		l := mustOpen(t, wal.Options{FS: vfs.NewMem(1), Dir: "/wal", SegmentBytes: segment, Space: wal.SpaceAllocated,
			Scheduler: iosched.New(iosched.Limits{BytesPerSecond: 20e6})})
		l.SetLimit(limit)
		for i := uint64(1); l.Size() <= limit+2*segment; i++ {
			time.Sleep(10 * time.Millisecond)
			if rested := l.Stats().RestTime; rested > 0 && l.Size() <= limit+segment {
				t.Fatalf("a log of %d bytes has paused for %v", l.Size(), rested)
			}
			must(t, do(l, entry(1, i, 1, 100<<10)))
		}
		if l.Stats().RestTime == 0 {
			t.Error("the second segment above the limit has caused no pause")
		}
		must(t, l.Close())
	})
}

// The small reads from a segment before it was sorted say nothing about the chunks of the sorted file.
func TestSortingForgetsMissedChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const entries, apart, missesBefore = 600, 40, 15
		disk := simdisk.New(simdisk.Limits{CacheBytes: 64 << 20})
		l := mustOpen(t, wal.Options{FS: vfs.Limited(vfs.NewMem(1), disk), Dir: "/wal", SegmentBytes: 2 << 20,
			Space: wal.SpaceAllocated})
		for i := range uint64(entries) {
			must(t, do(l, entry(1, 1+i, 1, 1500)))
		}
		places, err := l.Places(1, 1, entries+1)
		must(t, err)
		all := wal.Owned{Owner: 1}
		for _, p := range places {
			all.Extents = append(all.Extents, p.Extent)
		}
		_, err = l.Seal()
		must(t, errors.Join(err, l.Share(1)))
		must(t, do(l, wal.Record{Stream: 1, Kind: wal.KindTruncateBefore, Index: entries + 1, Term: 1}))
		must(t, l.Release(1))
		read := func(i int) {
			must(t, l.ReadSharedInto(1, all.Extents[i:i+1], nil, func(n int) []byte { return make([]byte, n) },
				func([]byte) error { return nil }))
		}
		for i := range missesBefore {
			read(i * apart)
		}
		_, err = l.View(iosched.Sort, 0).Sort(t.Context(), 1, []wal.Owned{all}, 1<<20)
		must(t, err)
		before := disk.Counters().ReadBytes
		if read(entries / 2); disk.Counters().ReadBytes-before > 32<<10 {
			t.Errorf("one entry of the sorted file took reads of %d bytes", disk.Counters().ReadBytes-before)
		}
		must(t, l.Close())
	})
}
