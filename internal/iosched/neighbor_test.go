package iosched

import (
	"testing"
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
