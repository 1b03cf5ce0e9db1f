package wal_test

import (
	"fmt"
	"testing"

	"dyno/wal"
	"dyno/wal/vfs"
)

// Open applies a segment in pieces, and scans a tail with many records twice. LoadHeads then supplies the prefixes of
// all entries, although only a tenth of them fit.
func TestOpenWithManySmallEntries(t *testing.T) {
	const streams, entries, headBytes = 4, 7000, 8
	o := wal.Options{FS: vfs.NewMem(1), Dir: "/wal", SegmentBytes: 1 << 20, SpareSegments: 1,
		HeadBytes: headBytes, HeadsBytesMax: streams * entries}
	data := func(id, index uint64) []byte { return fmt.Appendf(nil, "%d%07d and more", id, index) }
	l, err := wal.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	for index := uint64(1); index <= entries && err == nil; index++ {
		a := &wal.Append{}
		for id := uint64(1); id <= streams; id++ {
			a.Records = append(a.Records,
				wal.Record{Stream: id, Kind: wal.KindEntry, Index: index, Term: 1, Data: data(id, index)})
		}
		err = l.Submit(a)
	}
	if closeErr := l.Close(); err != nil || closeErr != nil {
		t.Fatal(err, closeErr)
	}
	if l, err = wal.Open(o); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if live, _ := l.Live(); live != streams*entries || l.IndexBytes() > live*10 {
		t.Errorf("the index has %d entries in %d bytes", live, l.IndexBytes())
	}
	order, loads := []uint64{3, 1, 4, 2}, 0
	for i, id := range order {
		for index := uint64(1); index <= entries; index++ {
			if len(l.Heads(id, index, index+1)) == 0 {
				l.LoadHeads(index, order[i:])
				loads++
			}
			if got := l.Heads(id, index, index+1); len(got) != 1 || string(got[0].Data) != string(data(id, index)[:8]) {
				t.Fatalf("stream %d has the head %+v at index %d", id, got, index)
			}
		}
	}
	if loads < 9 || loads > 11 {
		t.Errorf("the heads were loaded %d times, want about 10", loads)
	}
}
