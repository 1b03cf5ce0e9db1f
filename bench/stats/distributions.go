package stats

import "math"

// ClopperPearson returns the exact two-sided confidence interval of a probability, given k successes in n trials. Each
// tail has a probability of at most (1-confidence)/2, so the interval reaches the requested confidence for every true
// probability. The function requires 0 <= k <= n, n > 0 and a confidence in (0, 1).
//
// Source: Clopper and Pearson, The Use of Confidence or Fiducial Limits, 1934, with the beta quantiles of Brown, Cai
// and DasGupta, 2001.
func ClopperPearson(k, n int, confidence float64) (low, high float64) {
	each := (1 + confidence) / 2
	return 1 - binomialUpper(n-k, n, each), binomialUpper(k, n, each)
}

// binomialUpper returns the one-sided upper bound of a success rate: the rate at which k or fewer successes in n trials
// have probability 1-confidence. For example, 200 trials without an alarm show with 95 % confidence that the alarm rate
// is at most 1.49 %. Likewise, 59 detections in 59 trials show a detection rate of at least 95 %.
func binomialUpper(k, n int, confidence float64) float64 {
	switch {
	case n <= 0 || k < 0 || k > n:
		panic("BUG: binomial bound needs n > 0 and 0 <= k <= n")
	case k == n:
		return 1
	}
	return betaQuantile(float64(k+1), float64(n-k), confidence)
}

// BinomialTail returns the probability of k or more successes in n trials that each succeed with probability p. It
// requires 0 <= k <= n.
func BinomialTail(k, n int, p float64) float64 {
	if k == 0 {
		return 1
	}
	return incompleteBeta(float64(k), float64(n-k+1), p)
}

// StudentQuantile returns the p-quantile of Student's t distribution with df > 0 degrees of freedom, for p in (0, 1).
// With x = df/(df+t^2), the probability of |T| > t is I_x(df/2, 1/2). Source: DLMF 8.17; Abramowitz and Stegun 26.7.
func StudentQuantile(p, df float64) float64 {
	if p < 0.5 {
		return -StudentQuantile(1-p, df)
	}
	beyond := 2 * (1 - p)
	if beyond > 0.5 { // Near the median x is close to 1, so solving for t^2/(df+t^2) is more precise.
		y := betaQuantile(0.5, df/2, 1-beyond)
		return math.Sqrt(df * y / (1 - y))
	}
	x := betaQuantile(df/2, 0.5, beyond)
	return math.Sqrt(df * (1 - x) / x)
}

// NormalQuantile returns the p-quantile of the standard normal distribution, p in (0, 1).
func NormalQuantile(p float64) float64 { return -math.Sqrt2 * math.Erfcinv(2*p) }

// normalCDF is the cumulative distribution function of the standard normal distribution.
func normalCDF(z float64) float64 { return math.Erfc(-z/math.Sqrt2) / 2 }

// incompleteBeta returns the regularised incomplete beta function I_x(a, b), which is the distribution function of
// Beta(a, b). It evaluates the continued fraction with Lentz's method. It requires a > 0, b > 0 and 0 <= x <= 1.
// Source: DLMF 8.17.22; Press et al., Numerical Recipes, section 6.4.
func incompleteBeta(a, b, x float64) float64 {
	switch {
	case x <= 0:
		return 0
	case x >= 1:
		return 1
	case x > (a+1)/(a+b+2): // the continued fraction converges slowly here, so use the symmetry
		return 1 - incompleteBeta(b, a, 1-x)
	}
	la, _ := math.Lgamma(a)
	lb, _ := math.Lgamma(b)
	lab, _ := math.Lgamma(a + b)
	front := math.Exp(lab - la - lb + a*math.Log(x) + b*math.Log1p(-x))
	return front * betaFraction(a, b, x) / a
}

func betaFraction(a, b, x float64) float64 {
	const tiny = 1e-300 // replaces a zero divisor
	nonzero := func(v float64) float64 {
		if math.Abs(v) < tiny {
			return tiny
		}
		return v
	}
	c, d := 1.0, 1/nonzero(1-(a+b)*x/(a+1))
	h := d
	for i := 1; i <= 10_000; i++ { // converges in about sqrt(max(a, b)) iterations
		m := float64(i)
		even := m * (b - m) * x / ((a + 2*m - 1) * (a + 2*m))
		d = 1 / nonzero(1+even*d)
		c = nonzero(1 + even/c)
		h *= c * d
		odd := -(a + m) * (a + b + m) * x / ((a + 2*m) * (a + 2*m + 1))
		d = 1 / nonzero(1+odd*d)
		c = nonzero(1 + odd/c)
		h *= c * d
		if math.Abs(c*d-1) < 1e-15 {
			break
		}
	}
	return h
}

// betaQuantile solves I_x(a, b) = p for x by bisection.
func betaQuantile(a, b, p float64) float64 {
	return bisect(0, 1, func(x float64) bool { return incompleteBeta(a, b, x) < p })
}

// bisect returns the point in [low, high] at which the predicate changes from true to false. The precision is 2^-80 of
// the initial width, or the precision of a float64 if that is coarser.
func bisect(low, high float64, below func(float64) bool) float64 {
	for range 80 {
		middle := low + (high-low)/2
		if below(middle) {
			low = middle
		} else {
			high = middle
		}
	}
	return low + (high-low)/2
}
