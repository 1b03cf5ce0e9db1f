package iosched

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Spacing costs latency, so it is long only if the records leave no room for the fixed cost of frequent commits.
func TestSpacingFollowsTheLoad(t *testing.T) {
	const fixed = 16 << 10
	for _, c := range []struct {
		load        float64
		catchUp     bool
		least, most time.Duration
	}{{0.25, false, 0, 2 * ms}, {0.25, true, 3 * ms, 5 * ms}, {0.65, false, 3 * ms, 5 * ms},
		{0.73, false, 5 * ms, 9 * ms}, {0.66, true, 10 * ms, spacingMax}, {0.85, false, 15 * ms, spacingMax}} {
		runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: rate}, func(t *testing.T, b *bed) {
			if c.catchUp {
				b.work(CatchUp)
			}
			gap := 2 * ms
			for range 500 {
				b.Begin(Commit, int64(c.load*rate*gap.Seconds())+fixed, 1).End()
				b.BeginSync(Commit, 0, 0).End()
				wait, enough := b.Spacing(fixed, 1)
				if wait > 0 && enough != largeCommit*fixed {
					t.Fatalf("a spaced commit waits for %d bytes", enough)
				}
				gap = max(wait, 2*ms)
				time.Sleep(gap)
			}
			if gap < c.least || gap > c.most {
				t.Errorf("at %v of the disk, commits are %v apart, want %v to %v", c.load, gap, c.least, c.most)
			}
			b.Spacing(0, 0) // between the frames of a backlog
			if want := gap >= sparseInterval; b.Sparse() != want {
				t.Errorf("commits are %v apart, but Sparse is not %v", gap, want)
			}
		})
	}
}

// A learned limit can be too high, and commits alone cause no stall that would correct it.
func TestSpacingOnAFullDiskBelowItsLimit(t *testing.T) {
	const fixed = 16 << 10
	for _, stated := range []float64{rate, 1.2 * rate} {
		runBed(t, Limits{BytesPerSecond: int64(stated)}, &disk{rate: rate}, func(t *testing.T, b *bed) {
			gap := 2 * ms
			for range 500 {
				began, bytes := time.Now(), int64(0.85*rate*gap.Seconds())+fixed
				op := b.Begin(Commit, bytes, 1)
				b.disk.transfer(bytes)
				op.End()
				b.BeginSync(Commit, 0, 0).End()
				wait, _ := b.Spacing(fixed, 1)
				time.Sleep(wait)
				gap = time.Since(began)
			}
			if gap < spacingMax-ms {
				t.Errorf("with a limit of %.3g, commits are %v apart", stated, gap)
			}
		})
	}
}

// If the rate is too high, a catch-up fills each frame while the previous frame is written. The frames then grow,
// although each takes little more than its transfer time.
func TestGatheredBytesShowAnUnknownLimit(t *testing.T) {
	const transfer = 20 * ms
	bytes := int64(rateInitial * transfer.Seconds())
	for _, c := range []struct {
		stated, payments     int64
		duringCommit, stalls bool
	}{{0, 10, true, true}, {0, 10, false, false}, {0, 1, true, false}, {rateInitial, 10, true, false}} {
		synctest.Test(t, func(t *testing.T) {
			s := New(Limits{BytesPerSecond: c.stated})
			s.Start()
			defer s.Close()
			commit := func(bytes int64, meanwhile func()) {
				op := s.Begin(Commit, bytes, 1)
				meanwhile()
				op.End()
				s.BeginSync(Commit, 0, 0).End()
			}
			pay := func() {
				for range c.payments {
					s.Prepay(CatchUp, bytes/c.payments)
				}
			}
			s.Prepay(CatchUp, bytes)
			if c.duringCommit {
				commit(bytes, pay)
			} else {
				commit(bytes, func() {})
				pay()
			}
			s.window.stall = 0
			commit(bytes, func() { time.Sleep(transfer) })
			if s.window.showsStall() != c.stalls {
				t.Errorf("%+v: the frame has stalled for %v", c, s.window.stall)
			}
		})
	}
}

func TestOnlyAnOverloadHasABacklog(t *testing.T) {
	for load, want := range map[float64]bool{0.8: false, 2: true} {
		runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: rate}, func(t *testing.T, b *bed) {
			b.produce(load * rate)
			if time.Sleep(3 * time.Second); b.HadBacklog(time.Second) != want {
				t.Errorf("at %v of the disk, HadBacklog is not %v", load, want)
			}
			b.stop.Store(true)
			if time.Sleep(2 * time.Second); b.HadBacklog(time.Second) {
				t.Errorf("a load of %v has a backlog after its end", load)
			}
		})
	}
}

// With slow syncs, the frames of a catch-up are long although the disk has room.
func TestSlowSyncsShowNoLimit(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: 2 * rateInitial}, func(t *testing.T, b *bed) {
		var paid atomic.Int64
		commit := func(times int) {
			for range times {
				bytes := paid.Swap(0) + pageBytes
				op := b.Begin(Commit, bytes, 1)
				b.disk.transfer(bytes)
				op.End()
				op = b.BeginSync(Commit, 0, 0)
				time.Sleep(20 * ms)
				op.End()
			}
		}
		commit(100) // the scheduler learns the usual time of a sync
		b.running.Go(func() {
			for ; !b.stop.Load(); time.Sleep(2*ms + 1) {
				b.Prepay(CatchUp, 56<<10)
				paid.Add(56 << 10)
			}
		})
		commit(300)
		if s := b.Stats(); s.Known || s.BytesPerSecond < rateInitial {
			t.Errorf("a disk of %.3g bytes/s has the limit %.3g", b.disk.rate, s.BytesPerSecond)
		}
	})
}
