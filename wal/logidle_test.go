package wal_test

import (
	"testing"

	"dyno/wal"
	"dyno/wal/vfs"
)

// The first Done queues two further submissions, which the flusher then writes in one frame.
func TestLogIdle(t *testing.T) {
	l, err := wal.Open(wal.Options{FS: vfs.NewMem(1), Dir: "/wal", SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var appends [3]wal.Append
	idle := make(chan bool, len(appends))
	submit := func(a *wal.Append) {
		if err := l.Submit(a); err != nil {
			t.Error(err)
			idle <- false
		}
	}
	for i := range appends {
		a := &appends[i]
		a.Records = []wal.Record{{Stream: 1, Kind: wal.KindEntry, Index: uint64(i + 1), Term: 1}}
		a.Done = func(error) {
			idle <- a.LogIdle
			if i == 0 {
				submit(&appends[1])
				submit(&appends[2])
			}
		}
	}
	submit(&appends[0])
	if got := [3]bool{<-idle, <-idle, <-idle}; got != [3]bool{true, false, false} {
		t.Errorf("LogIdle was %v, want true only for the lone submission", got)
	}
}
