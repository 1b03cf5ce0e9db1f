package loadgen

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"

	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/shape"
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
	// Weights, if set, divides the records unevenly among the topics and partitions; see Config.SetShape.
	Weights *shape.Weights `json:",omitempty"`
	// HeaderBytes, if set, gives each record a record header whose name and value have this size.
	HeaderBytes int `json:",omitempty"`
	// TopicShapes, if set, gives single topics their own records, partitions and configs; see Config.SetShape.
	TopicShapes *shape.Topics `json:",omitempty"`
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
	} else if s.fixed() {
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
	fixed, logNormal := s.Fixed != 0, s.Mean != 0
	mixed := s.Mix != nil
	meanInRange := s.Mean > proof.HeaderBytes && s.Mean <= s.Max
	sigmaInRange := s.Sigma > 0 && s.Sigma <= 4
	hotInRange := k.Hot >= 1 && k.Hot <= k.Count
	shareInRange := k.Share >= 0 && k.Share <= 1
	switch {
	case fixed && logNormal, mixed && (fixed || logNormal):
		return usage("a record size must be only one of fixed, log-normal and mixed")
	case s.Fixed < 0 || s.max() > recordBytesMax:
		return usage("size %s: want 1 to %d bytes", s, recordBytesMax)
	case logNormal && !(meanInRange && sigmaInRange):
		return usage("size %s: want a mean between %d and the maximum, and a sigma in (0, 4]", s, proof.HeaderBytes+1)
	case !(w.Compressibility >= 0 && w.Compressibility <= 1):
		return usage("compressibility %v: want 0 to 1", w.Compressibility)
	case !slices.Contains([]string{"none", "uniform", "zipf", "hot"}, k.Kind):
		return usage("keys %q: want none, uniform, zipf or hot", k.Kind)
	case k.Count < 1 || k.Count > keyCountMax:
		return usage("keys: %d distinct keys, want 1 to %d", k.Count, keyCountMax)
	case k.Kind == "zipf" && !(k.Skew > 1 && k.Skew <= 10):
		return usage("keys: the zipf skew is %v, but must be above 1 and at most 10", k.Skew)
	case k.Kind == "hot" && !(hotInRange && shareInRange):
		return usage("keys: %d hot keys of %d with share %v: want 1 to COUNT hot keys and a share of 0 to 1", k.Hot,
			k.Count, k.Share)
	}
	return w.Samples.validate()
}

// The draws type draws one producer's record sizes and keys. The producer's sender owns it.
type draws struct {
	sizes  Size
	spaced float64 // the last number that selected a size from a mix
	mu     float64 // the mean of the logarithm of a log-normal size
	rng    *rand.Rand
	key    func() int // draws the id of a key; nil if keys are not drawn
}

func newDraws(w *Workload, seed, producer uint64) *draws {
	d := &draws{sizes: w.Size, rng: rand.New(rand.NewPCG(seed, 0xd1b54a32d192ed03^producer))}
	d.mu = math.Log(float64(w.Size.Mean)) - w.Size.Sigma*w.Size.Sigma/2 // a log-normal has mean exp(mu + sigma²/2)
	d.spaced = shape.Spaced(seed + producer)
	if w.Keys.Kind != "none" {
		d.key = keyDraw(&w.Keys, d.rng)
	}
	return d
}

// fillBody fills a buffer with payload. Each chunk of the given size, and the shorter last chunk, starts
// with random bytes and ends with a repeated byte. The compressibility sets the share of repeated bytes.
func fillBody(body []byte, chunk int, compressibility float64, rng *rand.ChaCha8) {
	for cell := range slices.Chunk(body, chunk) {
		cut := int(math.Round((1 - compressibility) * float64(len(cell))))
		_, _ = rng.Read(cell[:cut]) // ChaCha8's Read never fails
		for i := range cell[cut:] {
			cell[cut+i] = 'd'
		}
	}
}
