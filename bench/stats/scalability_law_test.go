package stats

import (
	"errors"
	"math"
	"math/rand/v2"
	"testing"

	"gonum.org/v1/gonum/mat"
)

var loads = []float64{1, 2, 4, 8, 16, 32, 64}

func law(u USL, noise float64, runs int, r *rand.Rand) []USLPoint {
	var points []USLPoint
	for _, n := range loads {
		for range runs {
			points = append(points, USLPoint{n, u.At(n) * math.Exp(noise*r.NormFloat64())})
		}
	}
	return points
}

func TestFitUSLRecoversTheLaw(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for _, want := range []USL{
		{Lambda: 1000, Sigma: 0.05, Kappa: 0.001},
		{Lambda: 3, Sigma: 0, Kappa: 0.01},
		{Lambda: 50_000, Sigma: 0.2},
		{Lambda: 7}, // linear
	} {
		got, err := FitUSL(law(want, 0, 2, r), 0.95, 1)
		if err != nil {
			t.Fatal(err)
		}
		closeTo(t, "lambda", got.Lambda, want.Lambda, 1e-9)
		if math.Abs(got.Sigma-want.Sigma) > 1e-9 || math.Abs(got.Kappa-want.Kappa) > 1e-9 {
			t.Errorf("sigma %v kappa %v, want %v and %v", got.Sigma, got.Kappa, want.Sigma, want.Kappa)
		}
		for i, x := range got.Residuals {
			if math.Abs(x) > 1e-9 {
				t.Errorf("residual %d is %v", i, x)
			}
		}
	}
}

// The data is from Gunther's book (specsdm91 in R's package usl). The expected values solve the normal equations in
// exact fractions. R finds sigma 0.0277 because it uses absolute residuals. The last three loads fall off more slowly
// than the law predicts, which shows in the residuals.
func TestFitUSLOfSPEC(t *testing.T) {
	got, err := FitUSL([]USLPoint{
		{1, 64.9}, {18, 995.9}, {36, 1652.4}, {72, 1853.2}, {108, 1828.9}, {144, 1775}, {216, 1702.2},
	}, 0.95, 1)
	if err != nil {
		t.Fatal(err)
	}
	closeTo(t, "lambda", got.Lambda, 68.1607052154525, 1e-9)
	closeTo(t, "sigma", got.Sigma, 0.013361254590649843, 1e-9)
	closeTo(t, "kappa", got.Kappa, 0.00011520259846976535, 1e-9)
	if got.Peak != 0 || !math.IsInf(got.KappaRange[1], 1) {
		t.Error("single runs gave an interval and a peak")
	}
}

// Noise must not make a coefficient negative, and a peak is reported only if one exists.
func TestFitUSLClaimsAPeakOnlyWhereThereIsOne(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	const trials = 30
	peaks, invented := 0, 0
	for range trials {
		flat, err := FitUSL(law(USL{Lambda: 100, Sigma: 0.1}, 0.05, 3, r), 0.95, r.Uint64())
		if err != nil {
			t.Fatal(err)
		}
		if flat.Sigma < 0 || flat.Kappa < 0 || flat.KappaRange[0] < 0 {
			t.Errorf("negative cost: %+v", flat)
		}
		if flat.Peak != 0 {
			invented++
		}
		bent, err := FitUSL(law(USL{Lambda: 100, Sigma: 0.05, Kappa: 0.002}, 0.05, 3, r), 0.95, r.Uint64())
		if err != nil {
			t.Fatal(err)
		}
		if want := math.Sqrt(0.95 / 0.002); math.Abs(bent.Peak/want-1) < 0.25 {
			peaks++
		}
	}
	if peaks < trials*9/10 {
		t.Errorf("%d of %d peaks were found", peaks, trials)
	}
	// The false peak rate is at most 2.5 %, because kappa = 0 is a boundary. So 4 in 30 has a probability below 1 %.
	if invented > 3 {
		t.Errorf("%d of %d fits claim a peak that is not there", invented, trials)
	}
}

func TestFitUSLIntervalsCover(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 3))
	truth := USL{Lambda: 100, Sigma: 0.05, Kappa: 0.001}
	const trials = 75
	sigma, kappa := 0, 0
	for range trials {
		u, err := FitUSL(law(truth, 0.03, 3, r), 0.9, r.Uint64())
		if err != nil {
			t.Fatal(err)
		}
		if u.SigmaRange[0] <= truth.Sigma && truth.Sigma <= u.SigmaRange[1] {
			sigma++
		}
		if u.KappaRange[0] <= truth.Kappa && truth.Kappa <= u.KappaRange[1] {
			kappa++
		}
	}
	// A percentile bootstrap with 14 degrees of freedom has only approximately 90 % coverage.
	for what, got := range map[string]int{"sigma": sigma, "kappa": kappa} {
		if got < trials*82/100 || got > trials*98/100 {
			t.Errorf("%s is covered in %d of %d, want 90 %%", what, got, trials)
		}
	}
}

func TestFitUSLRefuses(t *testing.T) {
	for _, points := range [][]USLPoint{
		nil,
		{{1, 10}, {2, 20}},
		{{1, 10}, {2, 20}, {2, 21}},
		{{1, 10}, {2, 0}, {4, 30}},
		{{0, 10}, {2, 20}, {4, 30}},
		{{1, 10}, {2, math.NaN()}, {4, 30}},
	} {
		if _, err := FitUSL(points, 0.9, 1); !errors.Is(err, ErrUSL) {
			t.Errorf("%v: error %v", points, err)
		}
	}
}

func TestLeastSquaresAgainstGonum(t *testing.T) {
	r := rand.New(rand.NewPCG(4, 4))
	for range 50 {
		columns, target := make([][]float64, 3), make([]float64, 12)
		a := mat.NewDense(12, 3, nil)
		for c := range columns {
			columns[c] = make([]float64, 12)
			for i := range columns[c] {
				columns[c][i] = r.NormFloat64() * math.Pow(1000, float64(c))
				a.Set(i, c, columns[c][i])
			}
		}
		for i := range target {
			target[i] = r.NormFloat64()
		}
		x, left := leastSquares(columns, target)
		var want mat.VecDense
		if err := want.SolveVec(a, mat.NewVecDense(12, target)); err != nil {
			t.Fatal(err)
		}
		for c := range x {
			closeTo(t, "coefficient", x[c], want.AtVec(c), 1e-8)
		}
		var fit mat.VecDense
		fit.MulVec(a, &want)
		fit.SubVec(&fit, mat.NewVecDense(12, target))
		closeTo(t, "left", left, mat.Dot(&fit, &fit), 1e-9)
	}
}
