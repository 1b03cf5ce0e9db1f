package stats

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestHodgesLehmannOfKnownValues(t *testing.T) {
	near(t, "one", HodgesLehmann([]float64{3}), 3)
	near(t, "two", HodgesLehmann([]float64{1, 4}), 2.5)
	// Walsh averages of 1, 2, 10: 1 1.5 2 5.5 6 10, whose median is 3.75.
	near(t, "three", HodgesLehmann([]float64{10, 1, 2}), 3.75)
	// There are 120 Walsh averages. In R, wilcox.test(darwin, conf.int = TRUE) returns 24.5.
	if hl := HodgesLehmann(darwin); hl < 24 || hl > 25.5 {
		t.Errorf("Darwin's plants: %v", hl)
	}
}

// shifted returns sign * (y - by).
func shifted(y []float64, by, sign float64) []float64 {
	out := make([]float64, len(y))
	for i, v := range y {
		out[i] = sign * (v - by)
	}
	return out
}

// The test accepts a shift just inside the bound and rejects a shift just outside it. The reference implementation
// inverts the test by bisection.
func TestBoundsInvertTheTest(t *testing.T) {
	r := rand.New(rand.NewPCG(6, 6))
	for _, n := range []int{5, 8, 12} {
		y := make([]float64, n)
		for i := range y {
			y[i] = 0.05 + 0.03*r.NormFloat64()
		}
		for _, confidence := range []float64{0.9, 0.99} {
			high := UpperBound(y, confidence, 1)
			low, _ := ShiftInterval(y, 2*confidence-1, 1)
			if math.Pow(0.5, float64(n)) > 1-confidence {
				if !math.IsInf(high, 1) || !math.IsInf(low, -1) {
					t.Errorf("%d values cannot reach %v, got %v to %v", n, confidence, low, high)
				}
				continue
			}
			alpha := 1 - confidence + 1e-9
			above := bisect(-1, 1, func(d float64) bool { return SignFlip(shifted(y, d, -1), 1) > alpha })
			below := bisect(-1, 1, func(d float64) bool { return SignFlip(shifted(y, d, 1), 1) <= alpha })
			if math.Abs(high-above) > 1e-9 || math.Abs(low-below) > 1e-9 {
				t.Errorf("n=%d at %v: %v to %v, by bisection %v to %v", n, confidence, low, high, below, above)
			}
		}
	}
}

// If 1-confidence is an exact multiple of 1/16, rounding must not make the bound infinite.
func TestBoundReachesWithTheLeastBlocks(t *testing.T) {
	y := []float64{1, 2, 3, 4}
	near(t, "1/16", UpperBound(y, 1-1.0/16, 1), 4)
	near(t, "2/16", UpperBound(y, 1-2.0/16, 1), 3.5)
	if !math.IsInf(UpperBound(y, 0.94, 1), 1) {
		t.Error("94 % was reached with sixteen sign vectors")
	}
}

// The interval has its nominal coverage if the values are symmetric around the true shift, even with heavy tails, and
// for both enumerated and sampled sign vectors.
func TestShiftIntervalCovers(t *testing.T) {
	r := rand.New(rand.NewPCG(8, 8))
	for _, c := range []struct{ n, trials int }{{10, 1000}, {20, 20}} {
		covered, above := 0, 0
		for range c.trials {
			y := make([]float64, c.n)
			for i := range y {
				y[i] = 0.05 + math.Tan(math.Pi*(r.Float64()-0.5)) // Cauchy
			}
			low, high := ShiftInterval(y, 0.9, r.Uint64())
			if low <= 0.05 && 0.05 <= high {
				covered++
			}
			if UpperBound(y, 0.9, r.Uint64()) >= 0.05 {
				above++
			}
		}
		about(t, "inside the interval", covered, c.trials, 0.9)
		about(t, "below the upper bound", above, c.trials, 0.9)
	}
}

// This is the most expensive computation of a gate: the bound of one metric at the last analysis.
func BenchmarkUpperBound24(b *testing.B) {
	y := append(append([]float64(nil), darwin...), darwin[:9]...)
	for b.Loop() {
		UpperBound(y, 0.99, 1)
	}
}
