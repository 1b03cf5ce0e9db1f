package stats

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"gonum.org/v1/gonum/stat"
)

// darwin is the difference in height, in eighths of an inch, of crossed and
// self-fertilised plants in fifteen pots.
var darwin = []float64{49, -67, 8, 16, 6, 23, 28, 41, 14, 29, 56, 24, 75, 60, -48}

// Fisher counted by hand that 863 of the 32,768 sign vectors give a sum of at
// least 314: The Design of Experiments, section 21.
func TestSignFlipCountsWhatFisherCounted(t *testing.T) {
	near(t, "one-sided", SignFlip(darwin, 1), 863.0/32768)
	if p := SignFlip(shifted(darwin, 0, -1), 1); p < 0.97 {
		t.Errorf("the other direction has p = %v", p)
	}
}

func TestSignFlipReachesItsLeastValue(t *testing.T) {
	for n := 1; n <= 24; n++ {
		y := make([]float64, n)
		for i := range y {
			y[i] = 1 + float64(i)/10
		}
		if n <= 16 {
			near(t, "least", LeastP(n), math.Pow(2, -float64(n)))
			near(t, "one-sided", SignFlip(y, 3), LeastP(n))
			continue
		}
		// A sampled vector may equal the observed signs; with 17 values, 0.8 such samples are expected.
		near(t, "least", LeastP(n), 1e-5)
		if p := SignFlip(y, 3); p < 1e-5 || p > 6e-5 {
			t.Errorf("%d values: p = %v", n, p)
		}
	}
	near(t, "all zero", SignFlip([]float64{0, 0, 0, 0}, 1), 1)
}

// The sampled p-value matches the enumerated p-value within its standard error. It is the same for the same seed and
// differs for another seed.
func TestDrawnFlipsApproachTheExactValue(t *testing.T) {
	y := append(slices.Clone(darwin), -20, 31, -9) // 18 values
	s, exact := newSubsets(y), 0
	for v := range 1 << 18 {
		if s.sum(uint64(v)) <= 1e-9 {
			exact++
		}
	}
	got := SignFlip(y, 7)
	about(t, "drawn", int(math.Round(got*flipsDrawn)), flipsDrawn, float64(exact)/(1<<18))
	if again := SignFlip(y, 7); again != got {
		t.Errorf("the same seed gave %v and %v", got, again)
	}
	if other := SignFlip(y, 8); other == got {
		t.Error("another seed gave the very same draws")
	}
}

// Under the null hypothesis, p <= alpha in at most a share alpha of the trials, for any values with random signs. With
// 10 values and alpha 0.05, the test is exact up to steps of 1/1024.
func TestSignFlipKeepsItsLevel(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 5))
	const trials, alpha = 4000, 0.05
	alarms := 0
	for range trials {
		y := make([]float64, 10)
		for i := range y {
			y[i] = math.Exp(2 * r.NormFloat64()) // heavily skewed before the sign is applied
			if r.IntN(2) == 0 {
				y[i] = -y[i]
			}
		}
		if SignFlip(y, 1) <= alpha {
			alarms++
		}
	}
	about(t, "alarms", alarms, trials, alpha)
}

// bookMaxT implements the step-down procedure literally, computing the studentised mean of every flipped metric.
func bookMaxT(metrics [][]float64) []float64 {
	studentised := func(y []float64, flips int) float64 {
		y = slices.Clone(y)
		for i := range y {
			if flips>>i&1 != 0 {
				y[i] = -y[i]
			}
		}
		mean, sd := stat.MeanStdDev(y, nil)
		return mean / (sd / math.Sqrt(float64(len(y))))
	}
	k, n := len(metrics), len(metrics[0])
	p, floor := make([]float64, k), 0.0
	for range k {
		// Compare the largest remaining statistic with the maximum over the remaining metrics.
		at, done := -1, func(i int) bool { return p[i] > 0 }
		for i, y := range metrics {
			if !done(i) && (at < 0 || studentised(y, 0) > studentised(metrics[at], 0)) {
				at = i
			}
		}
		hits := 0
		for v := range 1 << n {
			most := math.Inf(-1)
			for i, y := range metrics {
				if !done(i) {
					most = max(most, studentised(y, v))
				}
			}
			if most >= studentised(metrics[at], 0)-1e-9 {
				hits++
			}
		}
		floor = max(floor, float64(hits)/float64(int(1)<<n))
		p[at] = floor
	}
	return p
}

func TestMaxTAgreesWithTheBook(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 3))
	for trial := range 20 {
		metrics := make([][]float64, 1+trial%4)
		for i := range metrics {
			metrics[i] = make([]float64, 8)
			for b := range metrics[i] {
				metrics[i][b] = (r.NormFloat64() + float64(i)/3) * math.Pow(10, float64(i))
			}
		}
		got, want := MaxT(metrics, 1), bookMaxT(metrics)
		for i := range want {
			near(t, "adjusted p", got[i], want[i])
		}
	}
	near(t, "copies cost nothing", slices.Max(MaxT([][]float64{darwin, darwin, darwin}, 1)), SignFlip(darwin, 1))
	near(t, "nothing happened", MaxT([][]float64{darwin, make([]float64, len(darwin))}, 1)[1], 1)
}

// For four metrics under the null hypothesis, unadjusted tests at 1.4 % each would alarm in one of 18 trials. MaxT
// keeps the family-wise rate at 5 %, and does not become conservative for correlated metrics.
func TestMaxTKeepsTheFamilyLevel(t *testing.T) {
	r := rand.New(rand.NewPCG(4, 4))
	const trials, alpha = 3000, 0.05
	for _, common := range []float64{0, 0.9} {
		alarms, raw := 0, 0
		for range trials {
			metrics := make([][]float64, 4)
			for range 8 {
				shared := r.NormFloat64()
				for i := range metrics {
					metrics[i] = append(metrics[i], math.Sqrt(common)*shared+math.Sqrt(1-common)*r.NormFloat64())
				}
			}
			if slices.Min(MaxT(metrics, 1)) <= alpha {
				alarms++
			}
			if slices.ContainsFunc(metrics, func(y []float64) bool { return SignFlip(y, 1) <= alpha }) {
				raw++
			}
		}
		about(t, "family alarms", alarms, trials, alpha)
		if common == 0 && raw < 2*alarms {
			t.Errorf("unadjusted alarms %d against %d: the trial shows nothing", raw, alarms)
		}
	}
}

// In the paper's example of fifteen comparisons, the procedure finds four at 5 %, while Bonferroni finds three.
func TestBenjaminiHochbergOfThePaper(t *testing.T) {
	p := []float64{0.0459, 0.0001, 0.0344, 0.0298, 0.0278, 0.0201, 0.0095, 0.0019, 0.0004, 0.3240, 0.4262, 0.5719,
		0.6528, 0.7590, 1}
	q, found := BenjaminiHochberg(p), 0
	for i := range q {
		if q[i] <= 0.05 {
			found++
			if p[i] > 0.0095 {
				t.Errorf("p = %v was found", p[i])
			}
		}
		for j := range q {
			if p[j] > p[i] && q[j] < q[i] {
				t.Errorf("q falls from %v to %v while p rises", q[i], q[j])
			}
		}
	}
	if found != 4 {
		t.Errorf("%d found, the paper has 4", found)
	}
	near(t, "largest", q[len(q)-1], 1)
	near(t, "smallest", q[1], 15*0.0001)
	near(t, "fourth", q[6], 15*0.0095/4)
}

func BenchmarkMaxT(b *testing.B) {
	for _, n := range []int{12, 16, 24} {
		b.Run(strconv.Itoa(n), func(b *testing.B) {
			y := append(slices.Clone(darwin), darwin...)[:n]
			for b.Loop() {
				MaxT([][]float64{y, y, y, y}, 1)
			}
		})
	}
}
