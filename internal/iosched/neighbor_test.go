package iosched

import (
	"testing"
	"time"
)

// If the node's own commits overload the disk, there are no trials. If the disk has become slower, they stay rare.
func TestOverloadCausesFewTrials(t *testing.T) {
	for peak, want := range map[float64]time.Duration{rate: 0, 10 * rate: 4 * trialTime} {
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
