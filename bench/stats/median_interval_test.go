package stats

import (
	"math"
	"math/rand/v2"
	"testing"
)

func near(t *testing.T, what string, got, want float64) {
	t.Helper()
	if math.Abs(got-want) > 1e-9*max(1, math.Abs(want)) {
		t.Errorf("%s = %v, want %v", what, got, want)
	}
}

func closeTo(t *testing.T, what string, got, want, relative float64) {
	t.Helper()
	if math.Abs(got-want) > relative*max(math.Abs(want), 1e-300) {
		t.Errorf("%s = %.12g, want %.12g", what, got, want)
	}
}

// about checks that an event with the given probability occurred as often as expected, within 4 standard deviations.
func about(t *testing.T, what string, got, trials int, chance float64) {
	t.Helper()
	if want := chance * float64(trials); math.Abs(float64(got)-want) > 4*math.Sqrt(want*(1-chance)) {
		t.Errorf("%s: %d in %d, want a rate of %v", what, got, trials, chance)
	}
}

// The published table of sign-test intervals (Hollander and Wolfe, table A.2).
func TestMedianIntervalKnownCoverage(t *testing.T) {
	for _, c := range []struct {
		n         int
		low, high float64
		coverage  float64
	}{
		{1, 1, 1, 0},
		{3, 1, 3, 0.75},
		{6, 1, 6, 0.96875},
		{10, 2, 9, 1 - 2*11.0/1024},
		{20, 6, 15, 0.9586105},
	} {
		xs := make([]float64, c.n)
		for i := range xs {
			xs[i] = float64(c.n - i)
		}
		got := MedianInterval(xs, 0.95)
		near(t, "low", got.Low, c.low)
		near(t, "high", got.High, c.high)
		if math.Abs(got.Coverage-c.coverage) > 1e-6 {
			t.Errorf("n=%d: coverage %v, want %v", c.n, got.Coverage, c.coverage)
		}
	}
}

// The interval must contain the true median with its stated coverage, for any distribution.
func TestMedianIntervalCoversHeavyTails(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	const trials = 4000
	covered, promised := 0, 0.0
	for range trials {
		xs := make([]float64, 10)
		for i := range xs {
			xs[i] = math.Exp(3 * r.NormFloat64()) // median 1
		}
		iv := MedianInterval(xs, 0.95)
		promised = iv.Coverage
		if iv.Low <= 1 && 1 <= iv.High {
			covered++
		}
	}
	about(t, "covered", covered, trials, promised)
}

func TestRatiosPairsAndSkipsZero(t *testing.T) {
	got := Ratios([]float64{2, 9, 8, 1}, []float64{1, 3, 0})
	if len(got) != 2 || got[0] != 2 || got[1] != 3 {
		t.Errorf("ratios %v, want [2 3]", got)
	}
}
