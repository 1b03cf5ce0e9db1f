package wal_test

import (
	"errors"
	"testing"

	"dyno/wal"
	"dyno/wal/vfs"
)

// Records that exceed a segment survive a power cut, and a log with small segments can rewrite them.
func TestOversizeRecords(t *testing.T) {
	const large = 200 << 10
	for seed := range uint64(6) {
		mem := vfs.NewMem(seed)
		o := small(mem, "w")
		o.OversizeBytesMax, o.Space, o.WriteBytesMax = large, wal.Space(seed%3), 64<<10<<(seed%4)
		l := mustOpen(t, o)
		must(t, do(l, entry(1, 1, 1, 100), entry(2, 1, 1, large), entry(2, 2, 1, large), entry(1, 2, 1, 100)))
		mem.SetRoom(1)
		if err := do(l, entry(2, 3, 1, large)); !errors.Is(err, wal.ErrDiskFull) || l.Err() != nil {
			t.Fatalf("on a full disk: %v, %v", err, l.Err())
		}
		mem.SetRoom(1 << 30)
		o.FS, o.OversizeBytesMax = mem.PowerCut(seed), 0
		_ = l.Close() // its disk is gone
		for range 2 {
			l = mustOpen(t, o)
			wantEntries(t, l, 1, 1, 3, 1, 100)
			wantEntries(t, l, 2, 1, 3, 1, large)
			must(t, l.Rewrite(2, 1, 2))
			must(t, l.Close())
		}
	}
}
