package mutant

import (
	"sync/atomic"
	"time"
)

var (
	wasted atomic.Pointer[[2]int64] // keeps the compiler from removing the allocation
	spun   atomic.Int64
)

// Waste makes one unnecessary allocation.
func Waste() { wasted.Store(new([2]int64)) }

// Spin keeps a core busy for a fixed number of iterations, each of which depends on the previous one. The amount of
// work is thus the same under any load. A loop that ran until a deadline would do less work if its thread were
// preempted.
func Spin(iterations int64) {
	x := uint64(iterations)
	for range iterations {
		x = x*6364136223846793005 + 1442695040888963407
	}
	if x != 0 { // always true, but keeps the compiler from removing the loop
		spun.Add(iterations)
	}
}

// Spun returns the total number of iterations that Spin has executed.
func Spun() int64 { return spun.Load() }

// iterationNS measures the duration of one iteration of Spin. It uses the fastest of several measurements, because
// other load on the machine can only slow the loop down.
func iterationNS() float64 {
	const iterations = 200_000
	best := time.Hour
	for range 10 {
		begun := time.Now()
		Spin(iterations)
		best = min(best, time.Since(begun))
	}
	return float64(best) / iterations
}
