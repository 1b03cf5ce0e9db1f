package loadgen

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"dyno/loadgen/internal/proof"
)

// Workload describes the sizes, keys and contents of the records.
type Workload struct {
	Size Size
	Keys Keys
	// Compressibility is the share of a value's body that a codec can remove. The default of 0 is incompressible, and
	// 0.75 compresses to about a quarter.
	Compressibility float64
	// Samples, if set, supplies the user's own values, keys or headers.
	Samples *Samples
}

// Size is the distribution of value sizes in bytes, including the header.
type Size struct {
	Fixed int     // default 1024; must be 0 if Mean is set
	Mean  int     // if set, sizes are log-normal with this mean
	Sigma float64 // standard deviation of the underlying normal distribution; default 0.5
	// Max caps log-normal sizes. The default is 16 times Mean, capped at the largest value that fits into one batch,
	// and never below Mean.
	Max int
}

// Keys is the distribution of record keys.
type Keys struct {
	Kind  string  // none (default), uniform, zipf, hot
	Count int     // distinct keys; default 100,000
	Skew  float64 // zipf exponent, above 1; default 1.1
	Hot   int     // keys in the hot set; default 1 % of Count
	Share float64 // share of the records that use a hot key; default 0.9
}

const (
	keyBytes    = 16
	keyCountMax = 1 << 24
	bodyCell    = 256 // size of the chunks of a value, each partly random and partly constant; see fillBody
)

func (w *Workload) setDefaults() {
	s, k := &w.Size, &w.Keys
	if s.Mean > 0 {
		s.Sigma = cmp.Or(s.Sigma, 0.5)
		s.Max = cmp.Or(s.Max, max(s.Mean, min(16*s.Mean, batchBytes-batchRoom)))
	} else if s.Mean == 0 {
		s.Fixed = cmp.Or(s.Fixed, 1024)
	}
	k.Kind = cmp.Or(k.Kind, "none")
	if w.Samples != nil && len(w.Samples.Keys) > 0 {
		k.Count = len(w.Samples.Keys)
	}
	k.Count = cmp.Or(k.Count, 100_000)
	k.Skew = cmp.Or(k.Skew, 1.1)
	k.Hot = cmp.Or(k.Hot, max(k.Count/100, 1))
	k.Share = cmp.Or(k.Share, 0.9)
}

func (w *Workload) validate() error {
	s, k := &w.Size, &w.Keys
	switch {
	case s.Fixed != 0 && s.Mean != 0:
		return usage("a record size cannot be both fixed and log-normal")
	case s.fixed() && s.Fixed < proof.HeaderBytes || s.max() > recordBytesMax:
		return usage("size %s: want %d bytes (the size of the verification header) to %d bytes", s, proof.HeaderBytes,
			recordBytesMax)
	case !s.fixed() && (s.Mean <= proof.HeaderBytes || s.Mean > s.Max || !(s.Sigma > 0 && s.Sigma <= 4)):
		return usage("size %s: want a mean between %d and the maximum, and a sigma in (0, 4]", s, proof.HeaderBytes+1)
	case !(w.Compressibility >= 0 && w.Compressibility <= 1):
		return usage("compressibility %v: want 0 to 1", w.Compressibility)
	case !slices.Contains([]string{"none", "uniform", "zipf", "hot"}, k.Kind):
		return usage("keys %q: want none, uniform, zipf or hot", k.Kind)
	case k.Count < 1 || k.Count > keyCountMax:
		return usage("keys: %d distinct keys, want 1 to %d", k.Count, keyCountMax)
	case k.Kind == "zipf" && !(k.Skew > 1 && k.Skew <= 10):
		return usage("keys: the zipf skew is %v, but must be above 1 and at most 10", k.Skew)
	case k.Kind == "hot" && (k.Hot < 1 || k.Hot > k.Count || !(k.Share >= 0 && k.Share <= 1)):
		return usage("keys: %d hot keys of %d with share %v: want 1 to COUNT hot keys and a share of 0 to 1", k.Hot,
			k.Count, k.Share)
	}
	return w.Samples.validate()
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

// ParseKeys parses none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]].
func ParseKeys(text string) (Keys, error) {
	bad := usage("keys %q: want none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]]", text)
	f := strings.Split(text, ":")
	most := map[string]int{"none": 1, "uniform": 2, "zipf": 3, "hot": 4}[f[0]]
	if most == 0 || len(f) > most {
		return Keys{}, bad
	}
	k := Keys{Kind: f[0]}
	var num [4]float64
	for i, s := range f[1:] {
		v, err := strconv.ParseFloat(s, 64)
		if err != nil || v < 0 || math.IsNaN(v) || v > keyCountMax {
			return Keys{}, bad
		}
		num[i+1] = v
	}
	k.Count = int(num[1])
	switch k.Kind {
	case "zipf":
		k.Skew = num[2]
	case "hot":
		k.Hot, k.Share = int(num[2]), num[3]
	}
	return k, nil
}

// String returns the key distribution as it is written on the command line.
func (k *Keys) String() string {
	switch k.Kind {
	case "uniform":
		return fmt.Sprintf("uniform:%d", k.Count)
	case "zipf":
		return fmt.Sprintf("zipf:%d:%g", k.Count, k.Skew)
	case "hot":
		return fmt.Sprintf("hot:%d:%d:%g", k.Count, k.Hot, k.Share)
	}
	return "none"
}

// The draws type draws one producer's record sizes and keys. The producer's sender owns it.
type draws struct {
	sizes Size
	mu    float64 // the mean of the logarithm of a log-normal size
	rng   *rand.Rand
	key   func() int // draws the id of a key; nil if keys are not drawn
}

func newDraws(w *Workload, seed, producer uint64) *draws {
	d := &draws{sizes: w.Size, rng: rand.New(rand.NewPCG(seed, 0xd1b54a32d192ed03^producer))}
	d.mu = math.Log(float64(w.Size.Mean)) - w.Size.Sigma*w.Size.Sigma/2 // a log-normal has mean exp(mu + sigma²/2)
	if w.Keys.Kind != "none" {
		d.key = keyDraw(&w.Keys, d.rng)
	}
	return d
}

// size draws the size of a value.
func (d *draws) size() int {
	if d.sizes.fixed() {
		return d.sizes.Fixed
	}
	v := math.Exp(d.mu + d.sizes.Sigma*d.rng.NormFloat64())
	return int(min(max(v, proof.HeaderBytes), float64(d.sizes.Max)))
}

func keyDraw(k *Keys, rng *rand.Rand) func() int {
	switch k.Kind {
	case "zipf":
		z := rand.NewZipf(rng, k.Skew, 1, uint64(k.Count-1))
		return func() int { return int(z.Uint64()) }
	case "hot":
		return func() int {
			if rng.Float64() < k.Share || k.Hot == k.Count {
				return rng.IntN(k.Hot)
			}
			return k.Hot + rng.IntN(k.Count-k.Hot)
		}
	}
	return func() int { return rng.IntN(k.Count) }
}

// putKey writes the key with the given id as 16 printable characters, so that keys stay readable in other tools.
func putKey(dst []byte, id int32) {
	copy(dst, "key-000000000000")
	for i := keyBytes - 1; id > 0; i-- {
		dst[i] = byte('0' + id%10)
		id /= 10
	}
}

// keyPartition maps a key to a partition with a multiplicative hash that is the same for every producer and run.
func keyPartition(id int32, partitions int) int32 {
	h := (uint64(id) + 1) * 0x9e3779b97f4a7c15
	return int32((h >> 32) % uint64(partitions))
}

// fillBody fills the part of a value after its header. Each chunk of the given size, and the shorter last chunk, starts
// with random bytes and ends with a repeated byte. The compressibility sets the share of repeated bytes.
func fillBody(value []byte, chunk int, compressibility float64, rng *rand.ChaCha8) {
	for cell := range slices.Chunk(value[proof.HeaderBytes:], chunk) {
		cut := int(math.Round((1 - compressibility) * float64(len(cell))))
		_, _ = rng.Read(cell[:cut]) // ChaCha8's Read never fails
		for i := range cell[cut:] {
			cell[cut+i] = 'd'
		}
	}
}
