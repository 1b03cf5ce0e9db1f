package stats

import (
	"math"
	"math/rand/v2"
	"testing"
)

// The noise has heavy tails and changes its scale, and the test looks after every value.
func TestShiftBetKeepsItsErrorRate(t *testing.T) {
	const trials, alpha = 1000, 0.05
	random := rand.New(rand.NewPCG(1, 2))
	alarms := func(shift float64) (n int) {
		for range trials {
			var bet ShiftBet
			for i := 0; i < 200 && bet.P() > alpha; i++ {
				bet.Add(shift + float64(1+i/50%2)*random.NormFloat64()/random.NormFloat64())
			}
			if bet.P() <= alpha {
				n++
			}
		}
		return n
	}
	if n := alarms(0); n > alpha*trials {
		t.Errorf("%d of %d trials without a shift raised an alarm, want at most %v", n, trials, alpha*trials)
	}
	if n := alarms(1); n < 0.95*trials {
		t.Errorf("%d of %d trials found a shift as large as the noise, want at least 95 %%", n, trials)
	}
}

func TestSequentialBound(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	var bounds []float64
	missed := 0
	for range 200 {
		y := make([]float64, 64)
		for i := range y {
			y[i] = 5 + random.NormFloat64()
		}
		if bounds = append(bounds, SequentialBound(y, 0.05)); bounds[len(bounds)-1] < 5 {
			missed++
		}
	}
	if errors := (Median(bounds) - 5) * 8; missed > 10 || errors > 3.5 {
		t.Errorf("%d bounds of 200 are too low, and the median is %.1f standard errors high; want at most 10 and 3.5",
			missed, errors)
	}
	if got := SequentialBound([]float64{1, 2, 3}, 0.05); !math.IsInf(got, 1) {
		t.Errorf("three values give the bound %v, want none", got)
	}
	if got := TrimmedMean([]float64{1000, 1, 2, 6, -50}); got != 3 {
		t.Errorf("TrimmedMean = %v, want 3", got)
	}
}
