package loadgen

import (
	"bytes"
	"compress/gzip"
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"pgregory.net/rapid"

	"dyno/loadgen/internal/proof"
)

// written returns the schedule of one sender up to end.
func written(a *arrivals, end time.Duration) []int64 {
	var out []int64
	var block [100]int64
	for {
		a.fill(block[:])
		for _, at := range block {
			if at >= int64(end) {
				return out
			}
			out = append(out, at)
		}
	}
}

// merged returns the schedules of n senders up to end, in order.
func merged(p Profile, rate float64, n int, end time.Duration) []int64 {
	p.setDefaults()
	var all []int64
	for i := range n {
		cfg := Config{Profile: p, Rate: rate, Producers: n, Seed: 42, Duration: end}
		all = append(all, written(newArrivals(&cfg, i), end)...)
	}
	slices.Sort(all)
	return all
}

// TestScheduleUniform: senders interleave, and rounding does not accumulate.
func TestScheduleUniform(t *testing.T) {
	all := merged(Profile{}, 10_000, 3, time.Second)
	if len(all) != 10_000 {
		t.Fatalf("%d arrivals in a second at 10,000/s", len(all))
	}
	for k, at := range all {
		if want := int64(k) * 100_000; at < want-1 || at > want+1 {
			t.Fatalf("arrival %d at %d ns, want %d", k, at, want)
		}
	}
	a := newArrivals(&Config{Rate: 300_007, Producers: 1}, 0)
	a.count = 600 * 300_007 // ten minutes in
	var at [1]int64
	a.fill(at[:])
	if d := at[0] - 600e9; d < -1000 || d > 1000 {
		t.Fatalf("off by %d ns after ten minutes", d)
	}
}

// TestSchedulePoisson: the gaps in the merged schedule are exponential, so their mean equals their standard deviation,
// and the variance of the count per 10 ms equals its mean. The bounds are about six standard errors at 40,000 arrivals.
func TestSchedulePoisson(t *testing.T) {
	all := merged(Profile{Arrivals: Poisson}, 20_000, 4, 2*time.Second)
	if n := float64(len(all)); math.Abs(n-40_000) > 6*math.Sqrt(40_000) {
		t.Fatalf("%v arrivals, want about 40,000", n)
	}
	var sum, squares float64
	for i := 1; i < len(all); i++ {
		g := float64(all[i] - all[i-1])
		sum, squares = sum+g, squares+g*g
	}
	n := float64(len(all) - 1)
	mean := sum / n
	dev := math.Sqrt(squares/n - mean*mean)
	if r := dev / mean; math.Abs(r-1) > 0.04 {
		t.Fatalf("gap deviation is %.3f of its mean, want 1", r)
	}
	bins := make([]float64, 200)
	for _, at := range all {
		bins[at/10_000_000]++
	}
	var m, v float64
	for _, b := range bins {
		m += b / 200
	}
	for _, b := range bins {
		v += (b - m) * (b - m) / 199
	}
	if r := v / m; r < 0.5 || r > 1.7 {
		t.Fatalf("count variance is %.2f of its mean, want about 1", r)
	}
}

func TestScheduleBurst(t *testing.T) {
	p := Profile{Arrivals: Burst, BurstPeriod: 100 * time.Millisecond, BurstDuty: 0.25}
	all := merged(p, 10_000, 2, time.Second)
	if n := len(all); n < 9_990 || n > 10_001 { // one on a boundary may round to either side
		t.Fatalf("%d arrivals, want the average rate 10,000", n)
	}
	for _, at := range all {
		if in := at % int64(100*time.Millisecond); in > int64(25*time.Millisecond) {
			t.Fatalf("arrival at %v lies in the off phase", time.Duration(at))
		}
	}
}

func TestScheduleStep(t *testing.T) {
	all := merged(Profile{Arrivals: Step, Steps: 5}, 10_000, 2, 5*time.Second)
	per := make([]int, 5)
	for _, at := range all {
		per[at/int64(time.Second)]++
	}
	for k, n := range per {
		if want := 2_000 * (k + 1); n < want-2 || n > want+2 {
			t.Errorf("second %d holds %d arrivals, want %d", k, n, want)
		}
	}
}

func TestScheduleProperties(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		cfg := Config{
			Profile: Profile{
				Arrivals:    rapid.SampledFrom([]Arrivals{Uniform, Poisson, Burst, Step}).Draw(rt, "arrivals"),
				BurstPeriod: time.Duration(rapid.IntRange(1e6, 2e9).Draw(rt, "period")),
				BurstDuty:   rapid.Float64Range(0.01, 1).Draw(rt, "duty"),
				Steps:       rapid.IntRange(1, 20).Draw(rt, "steps"),
			},
			Rate: rapid.Float64Range(1, 1e6).Draw(rt, "rate"), Producers: rapid.IntRange(1, 8).Draw(rt, "senders"),
			Seed: rapid.Uint64().Draw(rt, "seed"),
		}
		i := rapid.IntRange(0, cfg.Producers-1).Draw(rt, "sender")
		a, b := newArrivals(&cfg, i), newArrivals(&cfg, i)
		var x, y [500]int64
		a.fill(x[:])
		b.fill(y[:250])
		b.fill(y[250:])
		if x != y {
			rt.Fatal("the schedule depends on how it is read")
		}
		if !slices.IsSorted(x[:]) || x[0] < 0 {
			rt.Fatal("the schedule goes back in time")
		}
	})
}

func filled(w Workload) Workload {
	w.setDefaults()
	return w
}

const drawCount = 1 << 16

func TestSizes(t *testing.T) {
	w := filled(Workload{Size: Size{Mean: 1000, Sigma: 0.5}})
	d := newDraws(&w, 1, 0)
	sum, large := 0.0, 0
	for range drawCount {
		size := d.size()
		if size < proof.HeaderBytes || size > w.Size.Max {
			t.Fatalf("size %d outside %d..%d", size, proof.HeaderBytes, w.Size.Max)
		}
		sum += float64(size)
		if size > 1000 {
			large++
		}
	}
	if mean := sum / drawCount; math.Abs(mean-1000) > 20 {
		t.Errorf("mean %v, want 1000", mean)
	}
	// A log-normal's share above its mean is Phi(-sigma/2) = 0.401.
	if s := float64(large) / drawCount; math.Abs(s-0.401) > 0.02 {
		t.Errorf("share above the mean %v, want 0.401", s)
	}
}

func TestKeys(t *testing.T) {
	share := func(k Keys, below int) float64 {
		w := filled(Workload{Keys: k})
		d, n := newDraws(&w, 3, 0), 0
		for range drawCount {
			if key := d.key(); key < below {
				if key < 0 || key >= w.Keys.Count {
					t.Fatalf("key %d outside the set", key)
				}
				n++
			}
		}
		return float64(n) / drawCount
	}
	for _, c := range []struct {
		keys  Keys
		below int
		want  float64
	}{
		{Keys{Kind: "uniform", Count: 1000}, 100, 0.1},
		{Keys{Kind: "hot", Count: 1000, Hot: 10, Share: 0.8}, 10, 0.8},
		{Keys{Kind: "zipf", Count: 1000, Skew: 2}, 1, 1 / 1.6439}, // 1 over the sum of k^-2 to 1,000
	} {
		if got := share(c.keys, c.below); math.Abs(got-c.want) > 0.02 {
			t.Errorf("%s: share %v, want %v", &c.keys, got, c.want)
		}
	}
	w := filled(Workload{})
	if newDraws(&w, 1, 0).key != nil {
		t.Error("a workload without keys draws keys")
	}
	var b [keyBytes]byte
	putKey(b[:], 12345)
	if string(b[:]) != "key-000000012345" {
		t.Errorf("key %q", b)
	}
}

func TestSlotsFollowSizesAndSeeds(t *testing.T) {
	w := filled(Workload{Size: Size{Mean: 200, Sigma: 1}})
	a, b, c := newSlots(500, &w, 1, 0), newSlots(500, &w, 1, 0), newSlots(500, &w, 2, 0)
	sizes := map[int]bool{}
	for i := range a {
		if !bytes.Equal(a[i].value, b[i].value) {
			t.Fatal("the same seed produced a different payload")
		}
		if a[i].body != proof.BodyCRC(a[i].value) {
			t.Fatal("a body's checksum is wrong")
		}
		sizes[a[i].size] = true
	}
	if len(sizes) < 50 {
		t.Errorf("%d different sizes in 500 slots", len(sizes))
	}
	if bytes.Equal(a[0].value[proof.HeaderBytes:], c[0].value[proof.HeaderBytes:]) &&
		bytes.Equal(a[1].value, c[1].value) {
		t.Error("a different seed produced the same payload")
	}
}

// TestCompressibility: gzip and zstd remove about the requested share, and an incompressible payload grows.
func TestCompressibility(t *testing.T) {
	enc, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer enc.Close()
	for _, want := range []float64{0, 0.25, 0.5, 0.9} {
		w := filled(Workload{Size: Size{Fixed: 4096}, Compressibility: want})
		var raw []byte
		slots := newSlots(64, &w, 1, 0)
		for i := range slots {
			s := &slots[i]
			raw = append(raw, s.value...)
		}
		var gz bytes.Buffer
		zw := gzip.NewWriter(&gz)
		if _, err := zw.Write(raw); err != nil {
			t.Fatal(err)
		}
		if err := zw.Close(); err != nil {
			t.Fatal(err)
		}
		for name, size := range map[string]int{"gzip": gz.Len(), "zstd": len(enc.EncodeAll(raw, nil))} {
			if saved := 1 - float64(size)/float64(len(raw)); math.Abs(saved-want) > 0.05 {
				t.Errorf("%s saves %.3f, want %.2f", name, saved, want)
			}
		}
	}
}

func TestParse(t *testing.T) {
	for _, text := range []string{"1024", "lognormal:1000:0.5:16000"} {
		s, err := ParseSize(text)
		if err != nil || s.String() != text {
			t.Errorf("size %q reads back as %q, %v", text, &s, err)
		}
	}
	for _, text := range []string{"none", "uniform:10", "zipf:10:1.5", "hot:100:5:0.5"} {
		k, err := ParseKeys(text)
		if err != nil || k.String() != text {
			t.Errorf("keys %q read back as %q, %v", text, &k, err)
		}
	}
	for _, text := range []string{"", "-1", "x", "lognormal", "lognormal:x", "lognormal:1:2:3:4", "normal:5"} {
		if _, err := ParseSize(text); !errors.Is(err, ErrUsage) {
			t.Errorf("size %q: %v", text, err)
		}
	}
	for _, text := range []string{"", "none:1", "uniform:x", "zipf:1:2:3", "hot:-1", "warm:2", "uniform:NaN"} {
		if _, err := ParseKeys(text); !errors.Is(err, ErrUsage) {
			t.Errorf("keys %q: %v", text, err)
		}
	}
	for _, text := range []string{"", "plain", "plain::f", "md5:u:f", "plain:u:"} {
		if _, err := ParseSASL(text); !errors.Is(err, ErrUsage) {
			t.Errorf("sasl %q: %v", text, err)
		}
	}
	if s, err := ParseSASL("scram-512:u:a:b"); err != nil ||
		s != (SASLConfig{Mechanism: "SCRAM-SHA-512", User: "u", PassFile: "a:b"}) {
		t.Errorf("sasl: %+v, %v", s, err)
	}
}
