package iosched

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	ms   = time.Millisecond
	rate = 20e6
)

// disk is a model of a disk with a limit. A sliced disk hands out its allowance every 100 ms, as the kernel's throttle
// does. Any other disk has one queue.
type disk struct {
	mu      sync.Mutex
	rate    float64
	sliced  bool
	latency time.Duration
	free    time.Time
	last    time.Time // when the last transfer ends
}

func (d *disk) setRate(rate float64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rate = rate
}

func (d *disk) transfer(bytes int64) {
	const slice = 100 * ms
	d.mu.Lock()
	now := time.Now()
	from := now
	if d.sliced {
		from = now.Truncate(slice)
	}
	if d.free.Before(from) {
		d.free = from
	}
	d.free = d.free.Add(time.Duration(float64(bytes) / d.rate * float64(time.Second)))
	done := d.free
	if d.sliced {
		done = done.Truncate(slice)
	}
	// No two transfers end at the same time, because the order of their goroutines would differ from run to run.
	if done = now.Add(max(0, done.Sub(now)) + d.latency + 7); !done.After(d.last) {
		done = d.last.Add(1)
	}
	d.last = done
	d.mu.Unlock()
	time.Sleep(done.Sub(now))
}

// bed runs commits and background work on a disk.
type bed struct {
	*Scheduler
	disk    *disk
	reads   *disk // serves the consumers, if it is not nil
	stop    atomic.Bool
	running sync.WaitGroup
	pauses  bool // the machine sometimes pauses during a commit

	mu     sync.Mutex
	delays []time.Duration // of the commits
}

func runBed(t *testing.T, stated Limits, d *disk, test func(*testing.T, *bed)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bed{Scheduler: New(stated), disk: d}
		b.Start()
		defer func() {
			b.stop.Store(true)
			b.Close()
			b.running.Wait()
		}()
		test(t, b)
	})
}

// produce commits, as a WAL does, the bytes that have arrived at the given rate.
func (b *bed) produce(bytesPerSecond float64) {
	b.running.Go(func() {
		rng := rand.New(rand.NewPCG(1, 2))
		for through := time.Now(); !b.stop.Load(); {
			time.Sleep(time.Until(through.Add(5 * ms)))
			due, began := through.Add(5*ms), time.Now()
			bytes := min(int64(began.Sub(through).Seconds()*bytesPerSecond), 4<<20)
			if bytes > b.FrameBytes(0) {
				bytes = b.FrameBytes(bytes)
			}
			through = through.Add(time.Duration(float64(bytes) / bytesPerSecond * float64(time.Second)))
			op := b.Begin(Commit, bytes+pageBytes, 1)
			if b.disk.transfer(bytes + pageBytes); b.pauses && rng.IntN(100) == 0 {
				time.Sleep(20 * ms)
			}
			op.End()
			b.BeginSync(Commit, 0, 0).End()
			b.mu.Lock()
			b.delays = append(b.delays, time.Since(due))
			b.mu.Unlock()
			wait, enough := b.Spacing(pageBytes, 1)
			if enough < math.MaxInt64 {
				wait = min(wait, time.Until(through.Add(time.Duration(float64(enough)/bytesPerSecond*1e9))))
			}
			time.Sleep(wait)
		}
	})
}

// work keeps several operations of a class waiting or in flight.
func (b *bed) work(c Class) {
	for i := range time.Duration(4) {
		b.running.Go(func() {
			for time.Sleep(time.Duration(c)*time.Microsecond + 100*i); !b.stop.Load(); {
				bytes := min(b.Piece(c), pieceBytesMax)
				if c == Consumer {
					bytes = min(b.ReadPiece(c), pieceBytesMax)
					b.WaitRead(c, bytes, 1)
					cmp.Or(b.reads, b.disk).transfer(bytes)
					continue
				}
				if !c.Idle() {
					b.Wait(c, bytes, 1)
					b.disk.transfer(bytes)
					continue
				}
				op := b.Begin(c, bytes, 1)
				b.disk.transfer(bytes)
				op.End()
			}
		})
	}
}

// workInOrder issues one operation of a class after another.
func (b *bed) workInOrder(c Class) {
	b.running.Go(func() {
		for !b.stop.Load() {
			bytes := min(b.Piece(c), pieceBytesMax)
			b.Wait(c, bytes, 1)
			b.disk.transfer(bytes)
		}
	})
}

// readSlowly reads one piece after another, and processes each piece for a while.
func (b *bed) readSlowly(pause time.Duration) {
	b.running.Go(func() {
		for ; !b.stop.Load(); time.Sleep(pause) {
			b.WaitRead(Consumer, 2*pieceBytesMin, 1)
			b.disk.transfer(2 * pieceBytesMin)
		}
	})
}

// measure returns the p99 of the commits and the bytes per second of each class during the next stretch of time.
func (b *bed) measure(d time.Duration) (p99 time.Duration, rates [Classes]float64) {
	b.mu.Lock()
	b.delays = nil
	b.mu.Unlock()
	before := b.Stats()
	time.Sleep(d + 3)
	for c, after := range b.Stats().Classes {
		rates[c] = float64(after.Bytes-before.Classes[c].Bytes) / d.Seconds()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.Sort(b.delays); len(b.delays) > 0 {
		p99 = b.delays[len(b.delays)*99/100]
	}
	return p99, rates
}

// On any disk, and with any statement about its limit, background work gets most of the spare time and delays commits
// little.
func TestBackgroundGetsTheSpareTime(t *testing.T) {
	for _, sliced := range []bool{false, true} {
		for _, c := range []struct {
			limit, stated, load float64
			class               Class
		}{
			{rate, 0, 0.25, Consumer}, {rate, 0, 0.5, Sort}, {rate, rate, 0.25, Sort}, {rate, 10 * rate, 0.5, CatchUp},
			{125e6, 0, 0.25, Sort}, {125e6, 0, 0.5, CatchUp},
		} {
			t.Run(fmt.Sprint(sliced, c), func(t *testing.T) {
				runBed(t, Limits{BytesPerSecond: int64(c.stated)}, &disk{rate: c.limit, sliced: sliced, latency: ms},
					func(t *testing.T, b *bed) { checkSpareTime(t, b, c.class, c.load) })
			})
		}
	}
}

func checkSpareTime(t *testing.T, b *bed, c Class, load float64) {
	limit := b.disk.rate
	b.produce(load * limit)
	b.work(c)
	time.Sleep(10 * time.Second)
	p99, rates := b.measure(40 * time.Second)
	share, s := rates[c]/(limit-rates[Commit]), b.Stats()
	// The estimate can exceed the limit, because work that waits for the end of each commit causes no stall.
	if p99 > 30*ms || share < 0.7 || s.BytesPerSecond < 0.7*limit || s.BytesPerSecond > 2*limit {
		t.Errorf("p99 %v, %.2f of the spare time, limit %.3g (known: %v)", p99, share, s.BytesPerSecond, s.Known)
	}
}

func TestFairSharesComeBeforeIdleWork(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(rate / 4)
		for _, c := range []Class{CatchUp, Compaction, Sort} {
			b.work(c)
		}
		time.Sleep(5 * time.Second)
		_, r := b.measure(10 * time.Second)
		if math.Abs(r[CatchUp]-r[Compaction]) > rate/50 || r[CatchUp] < rate/4 || r[Sort] > rate/50 || r[Sort] == 0 {
			t.Errorf("catch-up %.3g, compaction %.3g, sort %.3g", r[CatchUp], r[Compaction], r[Sort])
		}
	})
}

// Without commits, a consumer has the whole disk, and idle work yields to it.
func TestNoPacingWithoutCommits(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.work(Sort)
		time.Sleep(5 * time.Second)
		b.work(Consumer)
		if _, r := b.measure(20 * time.Second); r[Consumer] < 0.9*rate {
			t.Errorf("consumer %.3g, sort %.3g", r[Consumer], r[Sort])
		}
	})
}

func TestOverloadStarvesNoClass(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(2 * rate)
		for c := Checkpoint; c < Classes; c++ {
			b.work(c)
		}
		time.Sleep(10 * time.Second)
		_, r := b.measure(time.Minute)
		for c := Checkpoint; c < Classes; c++ {
			if r[c] < min(classes[c].share, 1.0/16)*rate/2 {
				t.Errorf("%v gets %.3g bytes/s", c, r[c])
			}
		}
		if s := b.Stats(); r[Commit] < rate/2 || b.FrameBytes(0) > rate/5 || s.Saturated < 50*time.Second {
			t.Errorf("commits get %.3g bytes/s in frames of %d; saturated for %v", r[Commit], b.FrameBytes(0),
				s.Saturated)
		}
	})
}

func TestLimitFallsAndReturns(t *testing.T) {
	for _, sliced := range []bool{false, true} {
		runBed(t, Limits{}, &disk{rate: 10 * rate, sliced: sliced}, func(t *testing.T, b *bed) {
			b.produce(rate / 4)
			b.work(CatchUp)
			time.Sleep(30 * time.Second)
			b.disk.setRate(rate)
			time.Sleep(3 * time.Second)
			if p99, r := b.measure(30 * time.Second); p99 > 50*ms || r[CatchUp] < rate/2 {
				t.Errorf("sliced %v, after the fall: p99 %v, catch-up %.3g", sliced, p99, r[CatchUp])
			}
			b.disk.setRate(10 * rate)
			time.Sleep(holdMax + 2*time.Second)
			if _, r := b.measure(5 * time.Second); r[CatchUp] < 7*rate {
				t.Errorf("sliced %v, after the return: catch-up %.3g", sliced, r[CatchUp])
			}
		})
	}
}

// Pauses of the machine look like stalls of the disk, but must not slow the work on a fast disk for long.
func TestPausesAreNoLimit(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: 1e9}, func(t *testing.T, b *bed) {
		b.pauses = true
		b.produce(5e6)
		b.work(Consumer)
		time.Sleep(2 * time.Second)
		if _, r := b.measure(30 * time.Second); r[Consumer] < 0.75e9 {
			t.Errorf("consumer %.3g", r[Consumer])
		}
	})
}

// Reads that have a limit of their own get all of it, and do not raise the limit for writes.
func TestReadsWithTheirOwnLimit(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: rate, sliced: true}, func(t *testing.T, b *bed) {
		b.reads = &disk{rate: 5 * rate, sliced: true}
		b.produce(rate / 4)
		time.Sleep(time.Second)
		b.work(Consumer)
		time.Sleep(2 * time.Second)
		if _, r := b.measure(10 * time.Second); r[Consumer] < 4.5*rate || b.Stats().BytesPerSecond > rateInitial {
			t.Errorf("consumer %.3g, limit %.3g", r[Consumer], b.Stats().BytesPerSecond)
		}
	})
}

func TestStatedLimitIsFarTooLow(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate / 10}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(rate / 2)
		b.work(CatchUp)
		time.Sleep(10 * time.Second)
		if p99, r := b.measure(20 * time.Second); p99 > 30*ms || r[CatchUp] < rate/4 {
			t.Errorf("p99 %v, catch-up %.3g", p99, r[CatchUp])
		}
	})
}

func TestSmallOperationsHaveAPrice(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: 100e6, OpsPerSecond: 1000}, nil, func(t *testing.T, b *bed) {
		began := time.Now()
		for range 950 {
			b.Wait(Scrub, 512, 1)
		}
		if took := time.Since(began); took < 950*ms || took > 1050*ms {
			t.Errorf("950 operations took %v, want a second", took)
		}
	})
}

func TestPrepaidBytesCountOnce(t *testing.T) {
	s := New(Limits{})
	s.Prepay(Compaction, 100<<10)
	s.Begin(Commit, 120<<10, 1).End()
	if c := s.Stats().Classes; c[Compaction].Bytes != 100<<10 || c[Commit].Bytes != 20<<10 {
		t.Errorf("compaction %d bytes, commits %d", c[Compaction].Bytes, c[Commit].Bytes)
	}
}

// One long stall of the disk slows other work for seconds, and does not cost the knowledge of the limit.
func TestHiccupLeavesTheLimit(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: rate, sliced: true}, func(t *testing.T, b *bed) {
		b.produce(rate / 4)
		b.work(CatchUp)
		time.Sleep(15 * time.Second)
		for range 2 {
			b.disk.transfer(rate / 8)
			time.Sleep(20 * ms)
		}
		time.Sleep(3 * time.Second)
		_, r := b.measure(3 * time.Second)
		if s := b.Stats(); !s.Known || r[CatchUp] < 0.7*(rate-r[Commit]) {
			t.Errorf("catch-up %.3g, limit %.3g (known: %v)", r[CatchUp], s.BytesPerSecond, s.Known)
		}
	})
}

// Reclaiming issues one operation after another. If it is behind, it gets its share although commits overload the disk.
func TestBehindBeatsAnOverload(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(2 * rate)
		b.workInOrder(Reclaim)
		time.Sleep(5 * time.Second)
		_, usual := b.measure(10 * time.Second)
		b.SetBehind(Reclaim, 1)
		_, r := b.measure(10 * time.Second)
		if usual[Reclaim] > rate/8 || r[Reclaim] < 0.4*rate || r[Commit] < 0.4*rate {
			t.Errorf("reclaiming gets %.3g, and %.3g when behind; commits then get %.3g", usual[Reclaim], r[Reclaim],
				r[Commit])
		}
	})
}

// A pause of the machine can leave a false limit at the rate of the commits. Reads that then find the real limit must
// correct the false limit instead of confirming it.
func TestReadsCorrectAFalseLimit(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(rate / 4)
		time.Sleep(time.Second)
		b.update(func() { b.limit.cut(0.3 * rate) })
		b.work(Consumer)
		time.Sleep(10 * time.Second)
		if s := b.Stats(); s.BytesPerSecond < 0.7*rate {
			t.Errorf("limit %.3g (known: %v)", s.BytesPerSecond, s.Known)
		}
	})
}

// An erasure makes checkpoints urgent too. The two classes share one half of the disk, and commits keep the other half.
func TestClassesThatAreBehindShareOneHalf(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(0.35 * rate)
		b.SetBehind(Reclaim, 1)
		b.work(Checkpoint)
		b.work(Reclaim)
		time.Sleep(5 * time.Second)
		if p99, r := b.measure(10 * time.Second); p99 > 15*ms || min(r[Checkpoint], r[Reclaim]) < 0.22*rate {
			t.Errorf("p99 %v, checkpoints %.3g, reclaiming %.3g", p99, r[Checkpoint], r[Reclaim])
		}
	})
}

func TestDeadSpaceMakesCheckpointsUrgent(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(0.35 * rate)
		b.SetDeadSpace(1)
		b.work(Checkpoint)
		if _, r := b.measure(10 * time.Second); r[Checkpoint] < 0.4*rate {
			t.Errorf("checkpoints get %.3g of %.3g", r[Checkpoint], float64(rate))
		}
	})
}

// Deleting many files costs the disk less than the scheduler charges, which must not raise a known limit.
func TestChangesProveNoLimit(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(rate / 4)
		time.Sleep(time.Second)
		b.update(func() { b.limit = learnt(rate) })
		for range 10_000 {
			b.WaitChange(Reclaim, pageBytes, 1)
		}
		if s := b.Stats(); !s.Known || s.BytesPerSecond > 1.1*rate {
			t.Errorf("limit %.3g (known: %v)", s.BytesPerSecond, s.Known)
		}
	})
}

// Idle work can find a lower limit than commits would. Commits that exceed it must not be spaced for its sake.
func TestCommitsDisproveALimit(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: 10 * rate}, func(t *testing.T, b *bed) {
		b.update(func() { b.limit = learnt(rate); b.limit.holdLeft = holdMax })
		b.produce(1.2 * rate)
		time.Sleep(exceededFor + time.Second)
		if s := b.Stats(); s.Known {
			t.Errorf("the limit of %.3g is still known", s.BytesPerSecond)
		}
	})
}

// A reader and a writer together must find the speed of a fast disk.
func TestReaderAndWriterRaiseTheLimit(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: 25 * rate}, func(t *testing.T, b *bed) {
		b.produce(rate / 4)
		b.work(Consumer)
		b.work(CatchUp)
		time.Sleep(10 * time.Second)
		if _, r := b.measure(10 * time.Second); min(r[Consumer], r[CatchUp]) < 5*rate {
			t.Errorf("consumer %.3g, catch-up %.3g", r[Consumer], r[CatchUp])
		}
	})
}

// Under an overload, the raised share goes to the class that is furthest behind.
func TestFurthestBehindComesFirst(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: 100 * rate}, func(t *testing.T, b *bed) {
		b.produce(rate)
		b.SetBehind(Checkpoint, 0.01)
		b.SetBehind(Repair, 1)
		b.work(Checkpoint)
		b.work(Repair)
		time.Sleep(5 * time.Second)
		if _, r := b.measure(10 * time.Second); r[Repair] < 2*r[Checkpoint] {
			t.Errorf("checkpoints %.3g, repairs %.3g", r[Checkpoint], r[Repair])
		}
	})
}

// Work that costs the disk more than its price must not leave a queue in front of every commit.
func TestUnderpricedWorkLeavesNoQueue(t *testing.T) {
	runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: rate}, func(t *testing.T, b *bed) {
		b.produce(rate / 4)
		for i := range time.Duration(16) {
			b.running.Go(func() {
				for time.Sleep(100 * i); !b.stop.Load(); {
					b.Wait(Compaction, pieceBytesMin, 1)
					b.disk.transfer(pieceBytesMin * 5 / 4)
				}
			})
		}
		time.Sleep(5 * time.Second)
		if p99, r := b.measure(10 * time.Second); p99 > 6*ms || r[Compaction] < 0.4*rate {
			t.Errorf("p99 %v, compaction %.3g", p99, r[Compaction])
		}
	})
}

// hog runs another program, which writes large blocks past the scheduler and rests for a random time after each block.
func (b *bed) hog(block, rest, length time.Duration) {
	b.running.Go(func() {
		rng := rand.New(rand.NewPCG(3, 4))
		for end := time.Now().Add(length); !b.stop.Load() && time.Now().Before(end); {
			b.disk.transfer(int64(b.disk.rate * block.Seconds()))
			time.Sleep(time.Duration(rng.Float64() * 2 * float64(rest)))
		}
	})
}

// Another program's stalls must not keep a replica or a consumer from catching up with the producers.
func TestNeighborStarvesNoWork(t *testing.T) {
	for _, class := range []Class{CatchUp, Consumer, Repair} {
		for _, c := range []struct {
			load, least float64
			block, rest time.Duration
		}{{1e5, 20e6, 40 * ms, 0}, {5e6, 20e6, 40 * ms, 0}, {5e6, 20e6, 20 * ms, 20 * ms},
			{5e6, 20e6, 50 * ms, 100 * ms}, {5e6, 6e6, 200 * ms, 0}, {5e6, 20e6, 100 * ms, 300 * ms}} {
			runBed(t, Limits{}, &disk{rate: 400e6}, func(t *testing.T, b *bed) {
				for range 128 { // A node begins by filling segments with zeros.
					op := b.Begin(Zeros, pieceBytesMax, 1)
					b.disk.transfer(pieceBytesMax)
					op.End()
				}
				b.produce(c.load)
				b.hog(c.block, c.rest, time.Hour)
				time.Sleep(10 * time.Second)
				b.work(class)
				if _, r := b.measure(time.Minute); r[class] < c.least || r[Commit] < 0.9*c.load {
					t.Errorf("%+v: commits %.3g, %v %.3g", c, r[Commit], class, r[class])
				}
			})
		}
	}
}

// If another program delays each commit, small frames would limit the producers.
func TestNeighborLimitsNoFrames(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: 400e6}, func(t *testing.T, b *bed) {
		b.produce(10e6)
		b.hog(200*ms, 0, time.Hour)
		time.Sleep(10 * time.Second)
		if _, r := b.measure(time.Minute); r[Commit] < 9e6 {
			t.Errorf("commits %.3g", r[Commit])
		}
	})
}

// A node that is almost idle learns no limit from another program's stalls.
func TestNeighborLeavesNoLimit(t *testing.T) {
	runBed(t, Limits{}, &disk{rate: 400e6}, func(t *testing.T, b *bed) {
		b.produce(1e5)
		b.hog(20*ms, 20*ms, 10*time.Second)
		time.Sleep(10 * time.Second)
		b.work(Zeros)
		time.Sleep(4 * time.Second)
		if _, r := b.measure(2 * time.Second); r[Zeros] < 100e6 {
			t.Errorf("zeros %.3g", r[Zeros])
		}
	})
}
