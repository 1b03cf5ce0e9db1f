package timeseries

import (
	"math"
	"testing"
)

func TestQuantilesOfKnownValues(t *testing.T) {
	xs := []float64{9, 1, 3, 7, 5}
	for name, c := range map[string]struct{ got, want float64 }{
		"median":      {Median(xs), 5},
		"even median": {Median([]float64{4, 1, 3, 2}), 2.5},
		"q=0":         {Quantile(xs, 0), 1},
		"q=1":         {Quantile(xs, 1), 9},
		"q=0.9":       {Quantile(xs, 0.9), 8.2}, // R: quantile(c(9,1,3,7,5), .9)
	} {
		if math.Abs(c.got-c.want) > 1e-9*c.want {
			t.Errorf("%s = %v, want %v", name, c.got, c.want)
		}
	}
	if xs[0] != 9 {
		t.Error("the argument was sorted in place")
	}
}
