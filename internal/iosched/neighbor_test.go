package iosched

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// If the node's own commits overload the disk, there are no trials. If the disk has become slower, they stay rare.
func TestOverloadCausesFewTrials(t *testing.T) {
	for peak, want := range map[float64]time.Duration{rate: 0, 10 * rate: 4 * averageTime} {
		n, tried := neighbor{peak: peak}, time.Duration(0)
		for range 10 * time.Minute / windowLength {
			w := commitWindow(rate, 1)
			w.stall = 50 * ms
			if n.judge(w, rate, true); n.trial {
				tried += windowLength
			}
		}
		if tried != want {
			t.Errorf("with a peak of %.3g, trials took %v, want %v", peak, tried, want)
		}
	}
}

// A trial without a gain is followed by a pause only if some work wanted more, or if the disk was full. In any case,
// the average of squeezed work is reset.
func TestTrialThatRunsOutOfWorkHasNotFailed(t *testing.T) {
	idle := commitWindow(rate, 1)
	idle.stall = 20 * ms
	working, full := idle, idle
	working.writes += rate / 40
	full.stall = 90 * ms
	var n neighbor // is shared, because no trial may inherit anything from the trial before it
	for _, c := range []struct {
		name    string
		held    bool
		windows [averageTime / windowLength]window
		want    time.Duration
	}{
		{"no work", false, [...]window{idle, idle, idle, idle}, 0},
		{"work waits for its share", true, [...]window{idle, idle, idle, idle}, holdMax},
		{"work has a gap", false, [...]window{working, idle, working, working}, 0},
		{"work waits for the disk", false, [...]window{working, working, working, working}, holdMax},
		{"commits wait behind the work", false, [...]window{working, full, working, working}, holdMax},
		{"the disk was full before a gap", false, [...]window{full, full, full, idle}, holdMax},
	} {
		n.trial = true
		n.paced, n.commits = rate, rate
		n.squeezed = 1
		n.elapsed, n.pause, n.backoff = 0, 0, 0
		for _, w := range c.windows {
			n.judge(w, rate, c.held)
		}
		if n.trial || n.pause != c.want || n.squeezed != 0 {
			t.Errorf("%s: %+v; want an ended trial, no squeezed work and a pause of %v", c.name, n, c.want)
		}
	}
}

// stallAtRandom blocks the disk again and again. The stalls and the gaps between them have exponential distributions
// with the given means.
func (b *bed) stallAtRandom(seed uint64, stall, gap time.Duration) {
	b.running.Go(func() {
		rng := rand.New(rand.NewPCG(seed, 3))
		for !b.stop.Load() {
			time.Sleep(time.Duration(rng.ExpFloat64() * float64(gap)))
			b.disk.transfer(int64(rng.ExpFloat64() * stall.Seconds() * b.disk.rate))
		}
	})
}

// However often a disk stalls, a replica or a consumer must gain on the producers if the disk has the bandwidth. The
// scheduler has never seen the disk's best rate, as after a restart.
func TestNoiseStarvesNoWork(t *testing.T) {
	for seed := range uint64(24) {
		rng := rand.New(rand.NewPCG(seed, 1))
		load := 1e6 + 14e6*rng.Float64()
		stall := time.Duration(10+rng.IntN(20)) * ms
		gap := time.Duration(30+rng.IntN(170)) * ms
		class := []Class{CatchUp, Consumer}[seed%2]
		runBed(t, Limits{}, &disk{rate: 125e6, latency: 2 * ms}, func(t *testing.T, b *bed) {
			b.produce(load)
			b.stallAtRandom(seed, stall, gap)
			time.Sleep(10 * time.Second)
			b.work(class)
			if _, r := b.measure(time.Minute); r[class] < load || r[Commit] < 0.9*load {
				t.Errorf("a load of %.3g, stalls of %v after %v: commits %.3g, %v %.3g", load, stall, gap, r[Commit],
					class, r[class])
			}
		})
	}
}

// A trial delays the commits on a disk whose limit is real. Work that is squeezed must not cause one while the disk
// rarely stalls, or while the commits have a backlog. Nor may work that gets more than the commits.
func TestRealLimitCausesNoTrial(t *testing.T) {
	for _, c := range []struct {
		load          float64
		sliced, noisy bool
	}{{0.75, false, false}, {0.75, true, false}, {1.2, false, false}, {1.2, true, false}, {0.2, false, true}} {
		runBed(t, Limits{}, &disk{rate: rate, sliced: c.sliced}, func(t *testing.T, b *bed) {
			b.produce(c.load * rate)
			b.work(CatchUp)
			if c.noisy {
				b.stallAtRandom(1, 10*ms, 150*ms)
			}
			for range time.Minute / windowLength {
				time.Sleep(windowLength)
				synctest.Wait()
				trial := false
				b.update(func() { trial = b.neighbor.trial })
				if trial {
					t.Fatalf("%+v: a trial has begun", c)
				}
			}
		})
	}
}

// Compaction that is fully behind outruns the producers if the limit is too low, and leaves them their rate if the
// limit is right.
func TestCompactionThatIsBehindKeepsUp(t *testing.T) {
	for _, c := range []struct{ disk, commits, least float64 }{{100 * rate, 0.9 * rate, 1.5 * rate},
		{rate, rate / 4, 0.6 * rate}} {
		runBed(t, Limits{BytesPerSecond: rate}, &disk{rate: c.disk}, func(t *testing.T, b *bed) {
			b.produce(c.commits)
			b.SetBehind(Compaction, 1)
			b.workInOrder(Compaction)
			b.measure(5 * time.Second)
			p99, r := b.measure(10 * time.Second)
			if r[Compaction] < c.least || r[Commit] < c.commits || p99 > 50*ms {
				t.Errorf("%+v: compaction gets %.3g, commits %.3g; p99 %v", c, r[Compaction], r[Commit], p99)
			}
		})
	}
}
