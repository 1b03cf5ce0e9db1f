package wal_test

import (
	"fmt"
	"os"

	"dyno/wal"
)

// This example makes the entries of two streams durable with one sync, and reads them after a restart.
func Example() {
	dir, err := os.MkdirTemp("", "wal")
	panicOn(err)
	defer os.RemoveAll(dir)
	options := wal.Options{Dir: dir, SegmentBytes: 1 << 20}

	log, err := wal.Open(options)
	panicOn(err)
	durable := make(chan error, 1) // Done must not block.
	panicOn(log.Submit(&wal.Append{
		Records: []wal.Record{
			{Stream: 1, Kind: wal.KindEntry, Index: 1, Term: 1, Data: []byte("ordered")},
			{Stream: 2, Kind: wal.KindEntry, Index: 1, Term: 1, Data: []byte("paid")},
			{Stream: 1, Kind: wal.KindEntry, Index: 2, Term: 1, Data: []byte("shipped")},
		},
		Sync: true,
		Done: func(err error) { durable <- err },
	}))
	panicOn(<-durable)
	panicOn(log.Close())

	log, err = wal.Open(options)
	panicOn(err)
	for _, stream := range []uint64{1, 2} {
		info, _ := log.Info(stream)
		entries, err := log.Read(stream, info.First, info.Last+1, 1<<20)
		panicOn(err)
		for _, e := range entries {
			fmt.Printf("stream %d, entry %d: %s\n", e.Stream, e.Index, e.Data)
		}
	}
	panicOn(log.Close())
	// Output:
	// stream 1, entry 1: ordered
	// stream 1, entry 2: shipped
	// stream 2, entry 1: paid
}

func panicOn(err error) {
	if err != nil {
		panic(err)
	}
}
