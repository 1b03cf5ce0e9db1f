package stats

import (
	"testing"
	"time"
)

func TestCliffAfterABurstIsNotSteady(t *testing.T) {
	xs := []float64{152, 151, 150, 147, 128, 119, 87, 90, 88, 82, 74, 74, 71, 65, 60, 60, 58, 61, 51, 49, 47, 49, 51, 57,
		54, 52, 57, 50, 53, 54, 54, 49, 58, 51}
	s := ThroughputSteadiness(xs, 5*time.Second)
	if last, ok := s.LastLevel(); s.Steady() || !ok || last.To != len(xs) || last.Mean < 50 || last.Mean > 56 {
		t.Errorf("phases %+v, want a last level near 53", s.Phases)
	}
}
