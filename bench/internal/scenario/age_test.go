package scenario

import (
	"math"
	"syscall"
	"testing"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// A series that fills up early and then oscillates has no growth. A leak has, and an incomplete run is not judged.
func TestGrowthOfASeries(t *testing.T) {
	const steps = 240
	growth := func(length int, at func(step float64) float64) (float64, bool) {
		h := &ageHistory{steps: steps, series: map[string][]float64{}}
		for step := range length {
			h.series[conclusion.SeriesMemory] = append(h.series[conclusion.SeriesMemory], at(float64(step)))
		}
		rep := record.Repetition{Values: map[string]float64{}}
		h.store(&rep)
		value, ok := rep.Values[conclusion.Growth(conclusion.SeriesMemory)]
		return value, ok
	}
	sawtooth := func(step float64) float64 { return min(step, 70) + math.Mod(step, 20) }
	if got, _ := growth(steps, sawtooth); got != 1 {
		t.Errorf("a level series has grown by %v", got)
	}
	if got, _ := growth(steps, func(step float64) float64 { return 200 + step }); got < 1.2 {
		t.Errorf("a series that doubles has grown by %v", got)
	}
	if _, judged := growth(steps-1, sawtooth); judged {
		t.Error("an incomplete series was judged")
	}
	if _, judged := growth(steps, func(step float64) float64 { return max(0, 160-step) }); judged {
		t.Error("a series without values in its last third was judged")
	}
}

// In each third of a run, the other two nodes are each stopped once and killed once, and the first node keeps running.
func TestRestartsOfAThird(t *testing.T) {
	type restart struct {
		node   int
		signal syscall.Signal
	}
	seen := map[restart]bool{}
	for n := 4; n < 8; n++ {
		if node, signal := restartOf(n); node != 0 {
			seen[restart{node, signal}] = true
		}
	}
	if len(seen) != 4 {
		t.Errorf("the restarts are %v", seen)
	}
}

// A run of any length fits a disk with 60 GB, and its live data stops growing within its first third.
func TestAgeFitsItsDuration(t *testing.T) {
	for _, d := range []time.Duration{10 * time.Minute, time.Hour, 2 * time.Hour, 100 * time.Hour} {
		a := Age{Duration: d, Divisor: 1}
		if a.DiskNeed() > 55e9 || a.QuietRetention()*5/4 > d/3 || a.WALBudget() > a.busyBytes(d/3) {
			t.Errorf("%v: %d bytes of disk, retention %v, WAL budget %d", d, a.DiskNeed(), a.QuietRetention(),
				a.WALBudget())
		}
	}
}
