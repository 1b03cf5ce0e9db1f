package partition

import (
	"encoding/binary"
	"strings"
	"testing"

	"dyno/engine/ids"
)

// A sketch never understates its garbage, and is not used if it may overstate its garbage by much.
func TestSketchGarbage(t *testing.T) {
	// Both batches store 100 records in the same number of bytes. The second batch has the given compression ratio,
	// and its first record has the given extra bytes.
	for name, c := range map[string]struct {
		ratio, extra int
		wantRead     bool
	}{"even": {1, 0, false}, "compressed neighbour": {100, 0, false}, "one large record": {1, 20_000, true}} {
		var s sketches
		var stored int
		for batch := range 2 {
			records := make([]keyed, 100)
			for i := range records {
				records[i] = keyed{key: "k", value: strings.Repeat("v", 200)}
			}
			b := keyedBatch(ids.NoProducer, -1, -1, records...)
			binary.BigEndian.PutUint64(b, uint64(100*batch))
			s.begin(b, false, 1<<20, 1<<10)
			stored = len(b)
			for i := range records {
				size, previous := 200, ids.Offset(-1)
				if batch == 1 {
					size *= c.ratio
				}
				if batch == 1 && i == 0 {
					size += c.extra
				}
				if batch == 1 && i < 40 {
					previous = ids.Offset(i)
				}
				s.note(&Record{Key: []byte("k"), Value: []byte("v"), rest: make([]byte, size)}, previous)
			}
		}
		u, want := s.unit(s.at(0), &Settings{}), int64(stored*40/100)
		if (u == nil) != c.wantRead || u != nil && (u.garbage < want || u.garbage > want+2) {
			t.Errorf("%s: got the unit %+v; want %d bytes of garbage, or a read: %v", name, u, want, c.wantRead)
		}
	}
}
