package hosting

import (
	"log/slog"
	"testing"

	"dyno/engine/ids"
	"dyno/wal"
	"dyno/wal/vfs"
)

// TestRealign checks that a WAL stream restarts after a newer snapshot if the stream is shorter or has an entry of
// another term at the snapshot's index. A stream that matches the snapshot is unchanged.
func TestRealign(t *testing.T) {
	for name, c := range map[string]struct {
		last       uint64 // the stream contains entries [1, last] of term 3
		at         ids.LogIndex
		term       ids.Term
		first, end uint64 // the expected range after Realign
	}{
		"shorter":          {5, 9, 4, 10, 9},
		"fits":             {10, 5, 3, 1, 10},
		"another leader's": {10, 5, 4, 6, 5},
		"ends there":       {5, 5, 3, 1, 5},
		"no snapshot":      {5, 0, 0, 1, 5},
		"no log":           {0, 7, 2, 8, 7},
	} {
		t.Run(name, func(t *testing.T) {
			log, err := wal.Open(wal.Options{FS: vfs.NewMem(1), Dir: "w", SegmentBytes: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			s := &Storage{WAL: log, Logger: slog.New(slog.DiscardHandler)}
			var records []wal.Record
			for i := range c.last {
				entry := wal.Record{Stream: 7, Kind: wal.KindEntry, Index: i + 1, Term: 3, Data: []byte("x")}
				records = append(records, entry)
			}
			if c.last > 0 {
				if err := s.AppendDurably(records...); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 { // Realign is idempotent
				if err := s.Realign(7, c.at, c.term); err != nil {
					t.Fatal(err)
				}
				info, _ := log.Info(7)
				wrongTerm := c.first == uint64(c.at)+1 && info.PrevTerm != uint64(c.term)
				if info.First != c.first || info.Last != c.end || wrongTerm {
					t.Errorf("the log holds %+v, want [%d, %d]", info, c.first, c.end)
				}
			}
		})
	}
}
