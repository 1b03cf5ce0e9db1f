package wal_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/simdisk"
	"dyno/wal"
	"dyno/wal/vfs"
)

// interleavedLog returns a log whose sealed segment holds the entries of several streams in turn.
func interleavedLog(t *testing.T, disk *simdisk.Disk, streams, each uint64, size int) *wal.Log {
	l := mustOpen(t, wal.Options{FS: vfs.Limited(vfs.NewMem(1), disk), Dir: "/wal", SegmentBytes: 32 << 20,
		Space: wal.SpaceAllocated})
	t.Cleanup(func() { must(t, l.Close()) })
	for i := range each {
		var records []wal.Record
		for s := range streams {
			records = append(records, entry(1+s, 1+i, 1, size))
		}
		must(t, do(l, records...))
	}
	_, err := l.Seal()
	must(t, err)
	return l
}

// diskBytesOfRead reads the entries [lo, hi) of a stream as a consumer does, and returns what the disk has read.
func diskBytesOfRead(t *testing.T, l *wal.Log, disk *simdisk.Disk, stream, lo, hi uint64) int64 {
	before := disk.Counters().ReadBytes
	got, err := l.ReadInto(stream, lo, hi, 8<<20, func(n int) []byte { return make([]byte, n) })
	if must(t, err); len(got) != int(hi-lo) {
		t.Fatalf("read %d entries, want %d", len(got), hi-lo)
	}
	return disk.Counters().ReadBytes - before
}

func TestReadLoadsTheNextEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := simdisk.New(simdisk.Limits{CacheBytes: 64 << 20})
		l := interleavedLog(t, disk, 2, 20, 50_000)
		diskBytesOfRead(t, l, disk, 1, 1, 11)
		if bytes := diskBytesOfRead(t, l, disk, 1, 11, 21); bytes > 0 {
			t.Errorf("the second read has needed %d bytes from the disk", bytes)
		}
	})
}

// The stream has 20 entries in each of 28 chunks, and no single fetch may wait for all these chunks.
func TestOneReadLoadsFewChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := simdisk.New(simdisk.Limits{CacheBytes: 64 << 20})
		l := interleavedLog(t, disk, 25, 560, 2000)
		if bytes := diskBytesOfRead(t, l, disk, 1, 1, 561); bytes < 16<<20 || bytes > 20<<20 {
			t.Errorf("the disk has read %d bytes, want 16 chunks and the other entries", bytes)
		}
	})
}

// The page cache is too small to keep a chunk until the next stream is read.
func TestEvictedChunksAreNotLoadedForEachStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams, each = 20, 200
		disk := simdisk.New(simdisk.Limits{CacheBytes: 512 << 10})
		l := interleavedLog(t, disk, streams, each, 2000)
		var bytes int64
		for s := range uint64(streams) {
			bytes += diskBytesOfRead(t, l, disk, 1+s, 1, each+1)
		}
		if bytes > 64<<20 {
			t.Errorf("the disk has read %d MiB for 8 MiB of entries", bytes>>20)
		}
	})
}

// A chunk that was evicted soon after its load shows that the page cache would not keep a read-ahead either.
func TestEvictedChunksAreNotReadAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const each = 100
		disk := simdisk.New(simdisk.Limits{CacheBytes: 512 << 10})
		l := interleavedLog(t, disk, 25, each, 2000)
		places, err := l.Places(1, 1, each+1)
		must(t, errors.Join(err, l.Share(1)))
		var extents []wal.Extent
		for _, p := range places {
			extents = append(extents, p.Extent)
		}
		read := func(now, ahead []wal.Extent) (diskBytes int64) {
			before := disk.Counters().ReadBytes
			must(t, l.ReadSharedInto(1, now, ahead, func(n int) []byte { return make([]byte, n) },
				func([]byte) error { return nil }))
			return disk.Counters().ReadBytes - before
		}
		read(extents, nil) // loads each chunk, which evicts the previous chunk
		if bytes := read(nil, extents[:5]); bytes > 0 {
			t.Errorf("the disk has read %d bytes ahead in an evicted chunk", bytes)
		}
		if read(nil, []wal.Extent{{Pos: extents[40].Pos, Bytes: 50 << 10}}) == 0 {
			t.Error("the log does not read a large extent ahead")
		}
		time.Sleep(5 * time.Second)
		if read(nil, extents[:5]) == 0 {
			t.Error("the log still does not read ahead 5 s after the eviction")
		}
	})
}
