package stats

import (
	"math"
	"testing"

	"gonum.org/v1/gonum/stat/distuv"
)

// The published error rates of the gate depend on these values.
func TestBinomialBoundsOfTheGate(t *testing.T) {
	for k, upper := range []float64{1.49, 2.35, 3.11} { // per cent of 200, one-sided 95 %
		if got := 100 * binomialUpper(k, 200, 0.95); math.Abs(got-upper) > 0.005 {
			t.Errorf("%d of 200: at most %.4f %%, want %v %%", k, got, upper)
		}
	}
	// These are the minimum numbers of trials that show an alarm rate below 1 % and a detection rate above 95 %.
	for _, c := range []struct {
		k, n   int
		chance float64
	}{{0, 299, 0.01}, {1, 473, 0.01}, {2, 628, 0.01}, {0, 59, 0.05}, {1, 93, 0.05}, {2, 124, 0.05}} {
		if binomialUpper(c.k, c.n, 0.95) > c.chance || binomialUpper(c.k, c.n-1, 0.95) <= c.chance {
			t.Errorf("%d of %d is not the minimum that shows %v", c.k, c.n, c.chance)
		}
	}
}

func TestClopperPearsonAgainstGonum(t *testing.T) {
	for _, n := range []int{1, 2, 10, 59, 200, 5000} {
		for _, k := range []int{0, 1, n / 3, n / 2, n - 1, n} {
			low, high := ClopperPearson(k, n, 0.99)
			wantLow, wantHigh := 0.0, 1.0
			if k > 0 {
				wantLow = distuv.Beta{Alpha: float64(k), Beta: float64(n - k + 1)}.Quantile(0.005)
				closeTo(t, "tail", BinomialTail(k, n, low), 0.005, 1e-9)
			}
			if k < n {
				wantHigh = distuv.Beta{Alpha: float64(k + 1), Beta: float64(n - k)}.Quantile(0.995)
			}
			closeTo(t, "low", low, wantLow, 1e-8)
			closeTo(t, "high", high, wantHigh, 1e-8)
		}
	}
}

func TestStudentAndNormalQuantilesAgainstGonum(t *testing.T) {
	for _, df := range []float64{1, 2, 3, 11, 23, 400, 100_000} {
		for _, p := range []float64{1e-6, 0.0005, 0.05, 0.3, 0.5, 0.6, 0.74, 0.76, 0.95, 0.9995, 1 - 1e-6} {
			// Compare through gonum's distribution function, which is more precise than its quantile function.
			got := distuv.StudentsT{Mu: 0, Sigma: 1, Nu: df}.CDF(StudentQuantile(p, df))
			closeTo(t, "share", got, p, 1e-8)
			closeTo(t, "normal", NormalQuantile(p), distuv.UnitNormal.Quantile(p), 1e-8)
		}
	}
}
