package loadgen

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"dyno/loadgen/internal/proof"
)

// Size is the distribution of value sizes in bytes, including the header.
type Size struct {
	Fixed int     // default 1024; must be 0 if Mean is set
	Mean  int     // if set, sizes are log-normal with this mean
	Sigma float64 // standard deviation of the underlying normal distribution; default 0.5
	// Max caps log-normal sizes. The default is 16 times Mean, capped at the largest value that fits into one batch,
	// and never below Mean.
	Max int
}

func (s *Size) fixed() bool { return s.Mean == 0 }

func (s *Size) mean() int { return cmp.Or(s.Mean, s.Fixed) }

func (s *Size) max() int {
	if s.fixed() {
		return s.Fixed
	}
	return s.Max
}

// String returns the size distribution as it is written on the command line.
func (s *Size) String() string {
	if s.fixed() {
		return strconv.Itoa(s.Fixed)
	}
	return fmt.Sprintf("lognormal:%d:%g:%d", s.Mean, s.Sigma, s.Max)
}

// ParseSize parses a size in bytes, such as 1024, or lognormal:MEAN[:SIGMA[:MAX]].
func ParseSize(text string) (Size, error) {
	var s Size
	var errs [3]error
	f := strings.Split(text, ":")
	if len(f) == 1 {
		s.Fixed, errs[0] = strconv.Atoi(text)
	} else {
		s.Mean, errs[0] = strconv.Atoi(f[1])
	}
	if len(f) > 2 {
		s.Sigma, errs[1] = strconv.ParseFloat(f[2], 64)
	}
	if len(f) > 3 {
		s.Max, errs[2] = strconv.Atoi(f[3])
	}
	if errors.Join(errs[:]...) != nil || s.mean() <= 0 || len(f) > 4 || len(f) > 1 && f[0] != "lognormal" {
		return Size{}, usage("size %q: want bytes or lognormal:MEAN[:SIGMA[:MAX]]", text)
	}
	return s, nil
}

// size draws the size of a value.
func (d *draws) size() int {
	if d.sizes.fixed() {
		return d.sizes.Fixed
	}
	v := math.Exp(d.mu + d.sizes.Sigma*d.rng.NormFloat64())
	return int(min(max(v, proof.HeaderBytes), float64(d.sizes.Max)))
}
