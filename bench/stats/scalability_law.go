package stats

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
)

// ErrUSL means that the scalability law cannot be fitted: there are fewer than three distinct loads, or a value is
// invalid.
var ErrUSL = errors.New("cannot fit the scalability law")

// USLPoint is the throughput X that one run reached under load N. X is in any unit per second. N is the number of
// clients, partitions or requests in flight, and is at least 1.
type USLPoint struct{ N, X float64 }

// USL is a fit of the Universal Scalability Law,
//
//	X(N) = lambda N / (1 + sigma (N-1) + kappa N (N-1)).
type USL struct {
	Lambda float64 // throughput at N = 1
	Sigma  float64 // contention: the share of the work that is serialised
	Kappa  float64 // coherence: the cost of pairwise communication
	// SigmaRange and KappaRange are percentile bootstrap intervals over runs, as {low, high}. They are {0, +Inf} unless
	// the number of runs exceeds the number of distinct loads by at least four.
	SigmaRange, KappaRange [2]float64
	// Peak is the load with the highest throughput, sqrt((1-sigma)/kappa). It is 0 if KappaRange includes 0, because
	// the runs then do not show that a peak exists.
	Peak float64
	// Residuals holds the relative error (X - fit)/fit of each point, in input order. A pattern in the residuals means
	// that the model does not describe the system, even if the confidence intervals are narrow.
	Residuals []float64
}

// At returns the fitted throughput under load n >= 1.
func (u USL) At(n float64) float64 {
	return u.Lambda * n / (1 + u.Sigma*(n-1) + u.Kappa*n*(n-1))
}

const (
	uslDraws = 999
	// A confidence interval requires that the number of runs exceeds the number of distinct loads by at least uslSpare.
	uslSpare = 4
)

// FitUSL fits the Universal Scalability Law to runs at three or more distinct loads. The confidence level must be in
// (0, 1). FitUSL returns ErrUSL if the points cannot be fitted.
//
// N/X = a + b(N-1) + c N(N-1) is linear in a, b and c. FitUSL finds a, b, c >= 0 by least squares, enumerating the
// active sets, so lambda = 1/a, sigma = b/a and kappa = c/a are never negative. Residuals are relative because noise
// grows with throughput. For the same reason the bootstrap works on logarithms. It replaces each run by the mean of the
// runs at the same load, plus the deviation of a random run at any load. The deviations of all loads are pooled,
// because the few runs at one load estimate the noise poorly, and because kappa depends almost entirely on the largest
// load.
//
// Source: Gunther, Guerrilla Capacity Planning, 2007. The bootstrap follows Davison and Hinkley, Bootstrap Methods and
// their Application, section 6.2.3, and scales the deviations of n runs from their mean by sqrt(n/(n-1)).
func FitUSL(points []USLPoint, confidence float64, seed uint64) (USL, error) {
	levels := make(map[float64][]int)
	for i, p := range points {
		inRange := p.N >= 1 && p.X > 0
		infinite := math.IsInf(p.N, 0) || math.IsInf(p.X, 0)
		if !inRange || infinite {
			return USL{}, fmt.Errorf("%w: invalid data point: throughput %v at concurrency %v", ErrUSL, p.X, p.N)
		}
		levels[p.N] = append(levels[p.N], i)
	}
	if len(levels) < 3 {
		return USL{}, fmt.Errorf("%w: got %d distinct concurrency levels, need at least 3", ErrUSL, len(levels))
	}
	u := solveUSL(points)
	for _, p := range points {
		u.Residuals = append(u.Residuals, p.X/u.At(p.N)-1)
	}
	u.SigmaRange, u.KappaRange = rangesUSL(points, levels, confidence, seed)
	if u.KappaRange[0] > 0 {
		u.Peak = max(1, math.Sqrt(max(0, 1-u.Sigma)/u.Kappa))
	}
	return u, nil
}

// rangesUSL returns bootstrap intervals for sigma and kappa. The map levels lists the indexes of the points at each
// load.
func rangesUSL(points []USLPoint, levels map[float64][]int, confidence float64, seed uint64) (sigma, kappa [2]float64) {
	if len(points) < len(levels)+uslSpare {
		return [2]float64{0, math.Inf(1)}, [2]float64{0, math.Inf(1)}
	}
	centre, deviations := deviationsUSL(points, levels)
	r := rand.New(rand.NewPCG(seed, uint64(len(points))))
	drawn := slices.Clone(points)
	sigmas, kappas := make([]float64, uslDraws), make([]float64, uslDraws)
	for d := range uslDraws {
		for i := range drawn {
			drawn[i].X = math.Exp(centre[i] + deviations[r.IntN(len(deviations))])
		}
		u := solveUSL(drawn)
		sigmas[d], kappas[d] = u.Sigma, u.Kappa
	}
	low, high := (1-confidence)/2, (1+confidence)/2
	return [2]float64{Quantile(sigmas, low), Quantile(sigmas, high)},
		[2]float64{Quantile(kappas, low), Quantile(kappas, high)}
}

// deviationsUSL returns, for each point, the mean log throughput of all runs at that point's load. It also returns the
// deviations of the log throughputs from those means, for all loads with more than one run.
func deviationsUSL(points []USLPoint, levels map[float64][]int) (centre, deviations []float64) {
	centre = make([]float64, len(points))
	for _, p := range points {
		at, mean := levels[p.N], 0.0
		for _, i := range at {
			mean += math.Log(points[i].X) / float64(len(at))
		}
		for _, i := range at {
			centre[i] = mean
		}
	}
	for i, p := range points { // iterate over the points, because map order is random
		if n := float64(len(levels[p.N])); n > 1 {
			deviations = append(deviations, math.Sqrt(n/(n-1))*(math.Log(p.X)-centre[i]))
		}
	}
	return centre, deviations
}

// solveUSL returns the least-squares solution with a > 0 and b, c >= 0. The coefficient a is the cost of an uncontended
// record, so every candidate solution includes a. The problem is convex, so it suffices to solve it without constraints
// for each subset of the coefficients and to pick the best non-negative solution.
func solveUSL(points []USLPoint) USL {
	one, all := make([]float64, len(points)), [3][]float64{}
	for i, p := range points {
		one[i] = 1
		for c, v := range [3]float64{1, p.N - 1, p.N * (p.N - 1)} {
			all[c] = append(all[c], v*p.X/p.N)
		}
	}
	least, best := math.Inf(1), [3]float64{}
	for _, set := range [][]int{{0}, {0, 1}, {0, 2}, {0, 1, 2}} {
		columns := make([][]float64, len(set))
		for k, c := range set {
			columns[k] = all[c]
		}
		x, left := leastSquares(columns, one)
		if left >= least || slices.Min(x) < 0 {
			continue
		}
		least, best = left, [3]float64{}
		for k, c := range set {
			best[c] = x[k]
		}
	}
	return USL{Lambda: 1 / best[0], Sigma: best[1] / best[0], Kappa: best[2] / best[0]}
}

// leastSquares returns the x that brings the sum of x[c] columns[c] closest to target, and the residual sum of squares.
// The columns must be linearly independent and as long as target. They are orthogonalised one at a time, which loses
// less precision than the normal equations when columns differ by orders of magnitude. Source: modified Gram-Schmidt,
// in Björck, Numerical Methods for Least Squares Problems, section 2.4.
func leastSquares(columns [][]float64, target []float64) (x []float64, left float64) {
	n := len(columns)
	q, r := make([][]float64, n), make([][]float64, n)
	rest, x := append([]float64(nil), target...), make([]float64, n)
	for c := range n {
		q[c], r[c] = append([]float64(nil), columns[c]...), make([]float64, n)
	}
	for c := range n {
		r[c][c] = math.Sqrt(dot(q[c], q[c]))
		for i := range q[c] {
			q[c][i] /= r[c][c]
		}
		for k := c + 1; k < n; k++ {
			r[c][k] = projectOut(q[k], q[c])
		}
		x[c] = projectOut(rest, q[c])
	}
	for c := n - 1; c >= 0; c-- {
		for k := c + 1; k < n; k++ {
			x[c] -= r[c][k] * x[k]
		}
		x[c] /= r[c][c]
	}
	return x, dot(rest, rest)
}

// projectOut subtracts from v its component along the unit vector u, and returns the length of that component.
func projectOut(v, u []float64) float64 {
	along := dot(v, u)
	for i := range v {
		v[i] -= along * u[i]
	}
	return along
}

func dot(a, b []float64) float64 {
	total := 0.0
	for i := range a {
		total += a[i] * b[i]
	}
	return total
}
