package iosched

import (
	"math"
	"sync"
	"testing"
	"time"
)

// Idle work must not take the tokens in the gaps between a consumer's reads, with or without commits.
func TestIdleWorkYieldsToAConsumerWithGaps(t *testing.T) {
	for _, load := range []float64{0, 0.25} {
		runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: rate}, func(t *testing.T, b *bed) {
			if load > 0 {
				b.produce(load * rate)
			}
			b.readSlowly(ms / 2)
			b.work(Sort)
			b.measure(time.Second)
			if _, r := b.measure(5 * time.Second); r[Sort] > rate/10 || r[Consumer] < rate/2 {
				t.Errorf("at the load %v: consumer %.3g, sort %.3g", load, r[Consumer], r[Sort])
			}
		})
	}
}

// A follower pays for the next piece of its backlog when the commit of the last piece has begun. It then waits only for
// the end of that commit, and never for tokens.
func TestIdleWorkYieldsToAClassThatWaitsForCommits(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: rate, latency: ms}, func(t *testing.T, b *bed) {
		b.work(Sort)
		b.running.Go(func() {
			const piece = 2 * pieceBytesMin
			for !b.stop.Load() {
				op := b.Begin(Commit, 2*piece, 1)
				var payment sync.WaitGroup
				payment.Go(func() { b.Prepay(CatchUp, piece) })
				b.disk.transfer(2 * piece)
				op.End()
				b.BeginSync(Commit, 0, 0).End()
				payment.Wait()
			}
		})
		b.measure(time.Second)
		if _, r := b.measure(5 * time.Second); r[Sort] > rate/100 || r[CatchUp] < rate/3 {
			t.Errorf("catch-up %.3g, sort %.3g", r[CatchUp], r[Sort])
		}
		if _, enough := b.Spacing(pageBytes, 1); enough == 0 {
			t.Error("the commits are not spaced")
		}
	})
}

// Only a wait for tokens shows that the rate holds work back, and so may raise the rate or blame a stall on it.
func TestWaitForACommitSaysNothingAboutTheRate(t *testing.T) {
	for _, inCommit := range []bool{false, true} {
		s := New(Limits{BytesPerSecond: rate})
		if inCommit {
			s.commits.whole = math.MaxInt64
		}
		s.noteWait(Consumer, s.now())
		if s.window.waited == inCommit || s.window.wantsProbe == inCommit {
			t.Errorf("during a commit: %v; the window is %+v", inCommit, s.window)
		}
	}
}

// Without commits, there is no latency to protect, so a limit that is too low does not slow a consumer.
func TestQuietDiskIgnoresItsLimit(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate / 2}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.work(Consumer)
		if _, r := b.measure(10 * time.Second); r[Consumer] < 0.9*rate {
			t.Errorf("consumer %.3g", r[Consumer])
		}
	})
}

func TestOverdueCommitStopsOtherWork(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: 100 * rate}, func(t *testing.T, b *bed) {
		op := b.Begin(Commit, pageBytes, 1)
		b.work(Compaction)
		b.measure(50 * ms)
		_, r := b.measure(300 * ms)
		op.End()
		if want := classes[Compaction].share * rateInitial; r[Compaction] > 1.2*want {
			t.Errorf("compaction gets %.3g, want only its guaranteed %.3g", r[Compaction], want)
		}
	})
}

// A long latency is no stall, and must not limit the frames or work that waits for each of its operations.
func TestDiskWithLongLatency(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: 100 * rate, latency: 30 * ms}, func(t *testing.T, b *bed) {
		b.produce(rate / 4)
		b.measure(2 * time.Second)
		b.workInOrder(Compaction)
		if _, r := b.measure(10 * time.Second); r[Compaction] < rate/4 || b.FrameBytes(0) < 0.12*rate {
			t.Errorf("compaction gets %.3g, and a frame %d bytes", r[Compaction], b.FrameBytes(0))
		}
	})
}

func TestLoadsRunAheadByFewPieces(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate}, nil, func(t *testing.T, b *bed) {
		b.Begin(Commit, pageBytes, 1).End()
		for round := range 2 {
			for i := 1; i <= loadPieces; i++ {
				if await := b.WaitLoad(Consumer, b.ReadPiece(Consumer), 1); await != (i == loadPieces) {
					t.Fatalf("round %d: must the reader wait for piece %d? %v", round, i, await)
				}
			}
			b.Loaded()
		}
	})
}

// Work, a backlog and crowded commits overload the disk, but nothing waits for the scheduler.
func TestUnpaced(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.Scheduler = NewUnpaced()
		b.Start()
		b.produce(0.9 * rate)
		b.work(Sort)
		b.work(CatchUp)
		b.measure(10 * time.Second)
		s := b.Stats()
		if s.Known || s.Classes[Sort].Waited+s.Classes[CatchUp].Waited > 0 || s.Classes[Sort].Bytes == 0 {
			t.Errorf("%+v", s)
		}
		if wait, _ := b.Spacing(pageBytes, 1); wait > 0 || b.FrameBytes(1<<30) < 1<<30 || b.QueueBytes() > 0 {
			t.Error("commits are spaced or limited")
		}
		if !math.IsInf(b.Pace(), 1) {
			t.Errorf("the pace is %.3g", b.Pace())
		}
	})
}

// On a busy disk, idle work and checkpoints that are not well behind get only their guaranteed shares.
func TestWorkYieldsToABusyDisk(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(0.75 * rate)
		b.SetBehind(Checkpoint, 0.01)
		b.work(Checkpoint)
		b.work(Sort)
		b.measure(2 * time.Second)
		if _, r := b.measure(10 * time.Second); r[Checkpoint] > rate/13 || r[Sort] > rate/256 {
			t.Errorf("checkpoints %.3g, sort %.3g", r[Checkpoint], r[Sort])
		}
	})
}

// The syncs of checkpoints delay commits, so checkpoints that are not well behind leave spare time unused.
func TestCheckpointsYield(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(rate / 4)
		b.work(Checkpoint)
		b.measure(time.Second)
		if _, r := b.measure(5 * time.Second); r[Checkpoint] > rate/13 {
			t.Errorf("checkpoints %.3g", r[Checkpoint])
		}
	})
}

// Each probe of a real limit stalls the commits, so sorting must stay within a limit that is known.
func TestSortingProbesNoLimit(t *testing.T) {
	for class, probes := range map[Class]bool{Sort: false, Zeros: false, Checkpoint: true} {
		runBed(t, Limits{}, &disk{rate: 10 * rate}, func(t *testing.T, b *bed) {
			b.update(func() { b.limit = learnt(rate) })
			b.SetBehind(Checkpoint, wellBehind)
			b.produce(rate / 4)
			b.work(class)
			if _, rates := b.measure(20 * time.Second); rates[class] > rate != probes || rates[class] < rate/2 {
				t.Errorf("%v gets %.3g bytes/s with a known limit of %.3g", class, rates[class], rate)
			}
		})
	}
}
