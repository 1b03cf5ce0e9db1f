package reclaim

import (
	"math/rand/v2"
	"testing"
)

// The demands together stay within the total, none gets less than an equal share, and nothing is left unused.
func TestFairShare(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		total, demands := rng.Int64N(10_000), make([]int64, 1+rng.IntN(20))
		for i := range demands {
			demands[i] = rng.Int64N(1 << rng.IntN(14))
		}
		share, n := fairShare(total, demands), int64(len(demands))
		var granted, wanted int64
		for _, d := range demands {
			granted, wanted = granted+min(d, share), wanted+d
		}
		if granted > total || share < total/n || granted < wanted && granted <= total-n {
			t.Fatalf("a share of %d grants %d of %d to %v", share, granted, total, demands)
		}
	}
}
