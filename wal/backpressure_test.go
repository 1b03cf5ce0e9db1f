package wal_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/iosched"
	"dyno/wal"
	"dyno/wal/vfs"
)

// TestLimit empties segments more slowly than the disk can write. With a limit, the log must stay within twice that
// limit without delaying the goroutine that empties it. Without a limit, it must grow.
func TestLimit(t *testing.T) {
	for name, limit := range map[string]int64{"limit": 16 << 20, "none": 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := newTimed(speeds{written: 400, allocated: 400, zeros: 400})
				log, err := wal.Open(wal.Options{FS: disk, Dir: "/log", SegmentBytes: 1 << 20, SpareSegments: 1})
				if err != nil {
					t.Fatal(err)
				}
				log.SetLimit(limit)
				emptied, waited, slowest, end := make(chan struct{}), time.Duration(0), time.Duration(0),
					make(chan struct{})
				go func() { // 40 segments a second
					defer close(emptied)
					tick := time.NewTicker(time.Second / 40)
					defer tick.Stop()
					for {
						select {
						case <-tick.C:
						case <-end:
							return
						}
						if seg, ok := log.Oldest(); ok && log.Size() > 16<<20 {
							start := time.Now()
							if err := do(log, wal.Record{Stream: 1, Kind: wal.KindTruncateBefore,
								Index: seg.Runs[0].Last + 1, Term: 1}); err != nil {
								t.Error(err)
							}
							cut := time.Now()
							if err := log.Release(seg.Seq); err != nil {
								t.Error(err)
							}
							waited += time.Since(cut)
							slowest = max(slowest, cut.Sub(start))
						}
					}
				}()
				largest, data := int64(0), make([]byte, 256<<10)
				for i := uint64(1); i <= 800; i++ {
					must(t, do(log, wal.Record{Stream: 1, Kind: wal.KindEntry, Index: i, Term: 1, Data: data}))
					largest = max(largest, log.Size())
				}
				close(end)
				<-emptied
				t.Logf("at most %d MiB; releasing took %v, cutting at most %v", largest>>20, waited, slowest)
				if limit > 0 && largest > 2*limit || limit == 0 && largest < 100<<20 {
					t.Errorf("the log takes up to %d MiB", largest>>20)
				}
				if err := log.Close(); err != nil {
					t.Fatal(err)
				}
			})
		})
	}
}

// While the dead space is at its bound, the log writes at a quarter of the disk's limit, although it is within its own
// limit. It returns to full speed when the pressure ends.
func TestDeadSpaceSlowsWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const diskBytes = 20e6
		disk := iosched.New(iosched.Limits{BytesPerSecond: diskBytes})
		defer disk.Close()
		log := mustOpen(t, wal.Options{FS: vfs.NewMem(1), Dir: "/log", SegmentBytes: 1 << 20, Scheduler: disk,
			Space: wal.SpaceAllocated})
		defer log.Close()
		log.SetLimit(1 << 30)
		index, data := uint64(0), make([]byte, 100_000)
		write := func(pressure float64) (share float64) {
			disk.SetDeadSpace(pressure)
			start := time.Now()
			for range 20 {
				index++
				must(t, do(log, wal.Record{Stream: 1, Kind: wal.KindEntry, Index: index, Term: 1, Data: data}))
			}
			return 20 * float64(len(data)) / time.Since(start).Seconds() / diskBytes
		}
		if pressed, free := write(1), write(0); pressed > 0.3 || pressed < 0.2 || free < 0.9 {
			t.Errorf("the log writes at %.2f of the disk's limit under pressure, and at %.2f afterwards", pressed, free)
		}
	})
}
