package reclaim

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/partition"
)

// The pacer keeps its rate, and a corrected limit ends a long wait.
func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		p := pacer{limits: func() (int64, float64) {
			if time.Since(start) < 20*time.Second {
				return 0, 1000
			}
			return 0, 1e9
		}}
		for range 100 {
			_ = p.spend(t.Context(), 100)
		}
		paced := time.Since(start)
		_ = p.spend(t.Context(), 1e6)
		if paced < 9900*time.Millisecond || paced > 10*time.Second || time.Since(start) > 22*time.Second {
			t.Errorf("10,000 bytes took %v, and the large read ended after %v", paced, time.Since(start))
		}
	})
}

// A round follows the producers' rate, unless something is more urgent than their latency.
func TestSteadyRate(t *testing.T) {
	const inflow = 10 << 20
	for name, tt := range map[string]struct {
		inflow, ratio, shareMax float64
		took                    time.Duration
		lagMS                   int64
		want                    float64
	}{
		"steady":       {inflow, 0.5, 1, 0, math.MaxInt64, inflowFactor * inflow},
		"low ratio":    {inflow, 0.25, 1, 0, math.MaxInt64, 2 * inflowFactor * inflow},
		"idle":         {1000, 0.5, 1, 0, math.MaxInt64, 0},
		"crowded disk": {inflow, 0.5, 0.2, 0, math.MaxInt64, 0},
		"long round":   {inflow, 0.5, 1, 2 * steadyRoundMax, math.MaxInt64, 0},
		"deadline":     {inflow, 0.5, 1, 10 * time.Second, 20_000, 0},
	} {
		c := &Cleaner{}
		c.inflow.bytesPerSecond = tt.inflow
		j := &cleanJob{began: time.Now().Add(-tt.took),
			settings: &partition.Settings{MinDirtyRatio: tt.ratio, MaxCompactionLagMS: tt.lagMS}}
		if got := c.steadyRate(j, &partition.Situation{GarbageShareMax: tt.shareMax}); got != tt.want {
			t.Errorf("%s: %v bytes per second, want %v", name, got, tt.want)
		}
	}
}
