package loadgen

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/shape"
)

// Size is the distribution of value sizes in bytes. A value begins with the verification header. A value that is too
// small for that header carries it in a record header.
type Size struct {
	Fixed int     // default 1024; must be 0 if Mean or Mix is set
	Mean  int     // if set, sizes are log-normal with this mean
	Sigma float64 // standard deviation of the underlying normal distribution; default 0.5
	// Max caps log-normal sizes. The default is 16 times Mean, capped at the largest value that fits into one batch,
	// and never below Mean.
	Max int
	// Mix, if set, holds ranges of sizes with their shares. ParseSize sets it.
	Mix *shape.Sizes `json:",omitempty"`
}

func (s *Size) fixed() bool { return s.Mean == 0 && s.Mix == nil }

func (s *Size) mean() int {
	if s.Mix != nil {
		return int(math.Round(s.Mix.Mean()))
	}
	return cmp.Or(s.Mean, s.Fixed)
}

func (s *Size) least() int {
	if s.Mix != nil {
		least, _ := s.Mix.Bounds()
		return least
	}
	return cmp.Or(s.Fixed, proof.HeaderBytes)
}

func (s *Size) max() int {
	switch {
	case s.Mix != nil:
		_, most := s.Mix.Bounds()
		return most
	case s.fixed():
		return s.Fixed
	}
	return s.Max
}

// String returns the size distribution as it is written on the command line.
func (s *Size) String() string {
	switch {
	case s.Mix != nil:
		return s.Mix.String()
	case s.fixed():
		return strconv.Itoa(s.Fixed)
	}
	return fmt.Sprintf("lognormal:%d:%g:%d", s.Mean, s.Sigma, s.Max)
}

// ParseSize parses a size such as 1024 or 1KB, sizes and ranges with weights such as 100=9,1KB-64KB=1, or
// lognormal:MEAN[:SIGMA[:MAX]].
func ParseSize(text string) (Size, error) {
	var s Size
	var errs [3]error
	if strings.Contains(text, "=") || strings.Index(text, "-") > 0 && !strings.Contains(text, ":") {
		if s.Mix, errs[0] = shape.ParseSizes(text); errs[0] != nil {
			return Size{}, usage("size: %w", errs[0])
		}
		return s, nil
	}
	f := strings.Split(text, ":")
	if len(f) == 1 {
		s.Fixed, errs[0] = shape.ParseBytes(text)
	} else {
		s.Mean, errs[0] = shape.ParseBytes(f[1])
	}
	if len(f) > 2 {
		s.Sigma, errs[1] = strconv.ParseFloat(f[2], 64)
	}
	if len(f) > 3 {
		s.Max, errs[2] = shape.ParseBytes(f[3])
	}
	if errors.Join(errs[:]...) != nil || s.mean() <= 0 || len(f) > 4 || len(f) > 1 && f[0] != "lognormal" {
		return Size{}, usage("size %q: want bytes such as 1024 or 1KB, a mix such as 100=9,1KB-64KB=1, or "+
			"lognormal:MEAN[:SIGMA[:MAX]]", text)
	}
	return s, nil
}

// size draws the size of a value.
func (d *draws) size() int {
	switch {
	case d.sizes.Mix != nil:
		// The multiples of an irrational number cover the distribution evenly. shape.Spaced would tie the sizes to
		// the partitions, which it picks.
		d.spaced = math.Mod(d.spaced+math.Sqrt2, 1)
		return d.sizes.Mix.At(d.spaced)
	case d.sizes.fixed():
		return d.sizes.Fixed
	}
	v := math.Exp(d.mu + d.sizes.Sigma*d.rng.NormFloat64())
	return int(min(max(v, proof.HeaderBytes), float64(d.sizes.Max)))
}
