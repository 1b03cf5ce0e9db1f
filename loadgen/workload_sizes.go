package loadgen

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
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

// cappedMean returns the mean of the sizes that are sent, in which Max has replaced each larger log-normal size.
func (s *Size) cappedMean() float64 {
	if s.Mean == 0 || s.Max <= 0 || s.Sigma <= 0 {
		return float64(s.mean())
	}
	mean, most := float64(s.Mean), float64(s.Max)
	normalBelow := func(z float64) float64 { return math.Erfc(-z/math.Sqrt2) / 2 }
	z := math.Log(most/mean) / s.Sigma
	return mean*normalBelow(z-s.Sigma/2) + most*normalBelow(-z-s.Sigma/2)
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
	unknownForm := len(f) > 4 || len(f) > 1 && f[0] != "lognormal"
	if errors.Join(errs[:]...) != nil || s.mean() <= 0 || unknownForm {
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

// rareSizes sends the sizes of a mix that are too rare for a producer's record buffers, each of which has one size.
// Such a value is a part of a buffer that all producers share, and carries its header in a record header.
type rareSizes struct {
	draws
	share, due float64
	payload    []byte
	next       int // the offset of the next value in the payload
}

// slotsEach is the number of record buffers that a range of sizes needs to keep its share.
const slotsEach = 8

// splitSizes returns the workload for a producer's record buffers, and the producer's rare sizes or nil.
func (l *load) splitSizes(producer int) (Workload, *rareSizes) {
	w, slots := l.cfg.Workload, l.cfg.slots()
	if w.TopicShapes != nil {
		return Workload{Size: Size{Fixed: copiedBytesMax}, Keys: Keys{Kind: "none"}, Compressibility: 1}, nil
	}
	if w.Size.Mix == nil || slots == 1 || len(w.Samples.values()) > 0 {
		return w, nil
	}
	r := &rareSizes{due: shape.Spaced(uint64(producer))}
	if w.Size.Mix, r.sizes.Mix, r.share = w.Size.Mix.Split(slotsEach / float64(slots)); r.sizes.Mix == nil {
		return w, nil
	}
	if l.rarePayload == nil { // larger than a batch, so that a codec finds no repeated value
		l.rarePayload = make([]byte, r.sizes.max()+2*batchBytes)
		fillBody(l.rarePayload, bodyCell, w.Compressibility, rand.NewChaCha8([32]byte{2}))
	}
	r.payload, r.spaced = l.rarePayload, r.due
	return w, r
}

// take returns the next record's value if that record has a rare size, and nil otherwise. r may be nil.
func (r *rareSizes) take() []byte {
	if r == nil {
		return nil
	}
	r.due += r.share
	if r.due < 1 {
		return nil
	}
	size := r.size()
	r.due--
	if r.next+size > len(r.payload) {
		r.next = 0
	}
	r.next += size
	return r.payload[r.next-size : r.next]
}
