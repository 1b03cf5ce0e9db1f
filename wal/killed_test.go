package wal_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"dyno/wal"
	"dyno/wal/vfs"
)

// segmentSyncs returns a plan that calls then before the n-th sync of a segment, and fails all modifications from that
// point on.
func segmentSyncs(n int64, then func()) vfs.Plan {
	var syncs atomic.Int64
	var over atomic.Bool
	return func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpDatasync && strings.HasSuffix(c.Name, ".wal") && syncs.Add(1) == n {
			over.Store(true)
			then()
		}
		if over.Load() {
			return vfs.Fault{Err: vfs.ErrPowerCut}
		}
		return vfs.Fault{}
	}
}

// often returns n, or a quarter of n in short test runs.
func often(n uint64) uint64 {
	if testing.Short() {
		return n / 4
	}
	return n
}

// TestKilledInClose kills a process during Close, before the clean-shutdown frame is synced. The next process reads
// that frame from the page cache and continues after it, and then the power is cut. No durable data may be corrupted.
func TestKilledInClose(t *testing.T) {
	for size := range 64 { // moves the clean-shutdown frame through its sector
		for run := range often(24) {
			m, nth := vfs.NewMem(run), 1+int64(run%2)
			l, err := wal.Open(small(vfs.NewFaulty(m, segmentSyncs(2, func() {})), "/wal"))
			must(t, err)
			must(t, do(l, entry(1, 1, 1, 1+8*size)))
			if err := l.Close(); err == nil {
				t.Fatal("the process was not killed")
			}
			var left *vfs.Mem
			next, err := wal.Open(small(vfs.NewFaulty(m, segmentSyncs(nth, func() { left = m.PowerCut(run) })), "/wal"))
			if err == nil {
				_ = next.Close() // the power may be cut during Close
			}
			if left == nil {
				left = m.PowerCut(run)
			}
			last, err := wal.Open(small(left, "/wal"))
			if err != nil {
				t.Fatalf("size %d, run %d: %v", size, run, err)
			}
			wantEntries(t, last, 1, 1, 2, 1, 1+8*size)
			must(t, last.Close())
		}
	}
}

// TestCutsOnFullDisk repeatedly cuts the power on a disk with no space for a new segment. The log must continue in its
// current segment, and no record lost in one cut may reappear later.
func TestCutsOnFullDisk(t *testing.T) {
	for seed := range often(150) {
		rng := rand.New(rand.NewPCG(seed, 0))
		m := vfs.NewMem(seed)
		l, err := wal.Open(small(m, "/wal"))
		must(t, err)
		must(t, do(l, wal.Record{Stream: 2, Kind: wal.KindState, Term: 1}))
		m.SetRoom(1)
		m = m.PowerCut(seed)
		_ = l.Close() // its disk is gone
		r := &onFullDisk{t: t, what: fmt.Sprintf("seed %d", seed)}
		for range 20 {
			var left *vfs.Mem
			cut := rng.Uint64()
			plan := segmentSyncs(1+rng.Int64N(6), func() { left = m.PowerCut(cut) })
			l, err := wal.Open(wal.ConfirmAfter(small(vfs.NewFaulty(m, plan), "/wal"), 1))
			if err == nil {
				r.check(l)
				err = r.write(l, rng)
				_ = l.Close() // as above
			}
			if errors.Is(err, wal.ErrDiskFull) {
				break // the segment is full
			}
			if !errors.Is(err, vfs.ErrPowerCut) && !errors.Is(err, wal.ErrFailed) {
				t.Fatalf("%s: %v", r.what, err)
			}
			m = left
		}
	}
}

// onFullDisk records what was written to stream 1.
type onFullDisk struct {
	t     *testing.T
	what  string
	want  [][]byte // the latest data written for each index, starting at 1
	acked int
}

// check compares the log with what was written, and then adopts the log's end as the expected end.
func (r *onFullDisk) check(l *wal.Log) {
	r.t.Helper()
	info, _ := l.Info(1)
	if got := int(info.Last); got < r.acked || got > len(r.want) {
		r.t.Fatalf("%s: %d entries, %d were there or written, %d of them acknowledged",
			r.what, got, len(r.want), r.acked)
	}
	r.want = r.want[:info.Last]
	for i, data := range r.want {
		if got, err := l.Read(1, uint64(i)+1, uint64(i)+2, 1<<20); err != nil || string(got[0].Data) != string(data) {
			r.t.Fatalf("%s: entry %d is stale data from an earlier run: %v", r.what, i+1, err)
		}
	}
}

// write appends entries until the power is cut, waiting for the log to confirm each one.
func (r *onFullDisk) write(l *wal.Log, rng *rand.Rand) error {
	for {
		size := 40 + 8*rng.IntN(16)
		if rng.IntN(2) == 0 {
			size = wal.ToPageEnd(l) // the next frame then starts in a page of its own
		}
		data := payload(1, uint64(len(r.want))+1, rng.Uint64N(1000), size)
		r.want = append(r.want, data)
		confirmed, done := l.Stats().Confirms, make(chan error, 1)
		err := l.Submit(&wal.Append{Sync: true, Reserve: true, Done: func(err error) { done <- err },
			Records: []wal.Record{{Stream: 1, Kind: wal.KindEntry, Index: uint64(len(r.want)), Term: 1, Data: data}}})
		if err == nil {
			err = <-done
		}
		if err != nil {
			return err
		}
		r.acked = len(r.want)
		for l.Stats().Confirms == confirmed {
			runtime.Gosched()
		}
	}
}
