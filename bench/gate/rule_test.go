package gate

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestReachable(t *testing.T) {
	if err := sequential().Reachable(); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		change func(r *Rule)
		ok     bool
	}{
		"3 blocks":               {func(r *Rule) { r.Looks = []int{3} }, false},
		"10 blocks, three looks": {func(r *Rule) { r.Looks = []int{10, 18, 24} }, false},
		"11 blocks, three looks": {func(r *Rule) { r.Looks = []int{11, 18, 24} }, true},
		"10 blocks, one look":    {func(r *Rule) { r.Looks = []int{10} }, true},
		// too few for an interval
		"9 blocks for one metric":  {func(r *Rule) { r.Looks[0], r.Metrics = 9, r.Metrics[:1] }, false},
		"10 blocks for one metric": {func(r *Rule) { r.Looks[0], r.Metrics = 10, r.Metrics[:1] }, true},
		"sure passes":              {func(r *Rule) { r.PassConfidence = 0.9999 }, false},
		"a confirmation of 6":      {func(r *Rule) { r.Confirm = 6 }, false},
		"a look at 64":             {func(r *Rule) { r.Looks = []int{12, 64} }, true},
		"a look at 65":             {func(r *Rule) { r.Looks = []int{12, 65} }, false},
		"a confirmation of 65":     {func(r *Rule) { r.Confirm = 65 }, false},
		"a confirmation of 7":      {func(r *Rule) { r.Confirm = 7 }, true},
		"no metric":                {func(r *Rule) { r.Metrics = nil }, false},
		"no look":                  {func(r *Rule) { r.Looks = nil }, false},
		"looks that go back":       {func(r *Rule) { r.Looks = []int{18, 12} }, false},
		"a metric twice":           {func(r *Rule) { r.Metrics[1] = r.Metrics[0] }, false},
		"a metric without a name":  {func(r *Rule) { r.Metrics[1].Name = "" }, false},
		"no effect":                {func(r *Rule) { r.Metrics[1].Effect = 0 }, false},
		"no bound":                 {func(r *Rule) { r.Metrics[1].Bound = math.NaN() }, false},
		"alpha 0":                  {func(r *Rule) { r.Alpha = 0 }, false},
		"everything may be redone": {func(r *Rule) { r.RedoShare = 1 }, false},
		"no null blocks":           {func(r *Rule) { r.Nulls = 0 }, true},
		"negative null blocks":     {func(r *Rule) { r.Nulls = -1 }, false},
	} {
		r := sequential()
		c.change(&r)
		if err := r.Reachable(); (err == nil) != c.ok || err != nil && !errors.Is(err, ErrRule) {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := Judge(r, &Evidence{Base: "a", Head: "b"}); (err == nil) != c.ok {
			t.Errorf("%s: Judge says %v", name, err)
		}
	}
}

func TestRatesOfTheDefault(t *testing.T) {
	r := sequential()
	if a := r.LookAlpha(); math.Abs(a-0.01/3) > 1e-15 {
		t.Errorf("alpha of a look is %v", a)
	}
	if p := r.FalsePass(); math.Abs(p-0.03) > 1e-12 {
		t.Errorf("false pass is %v", p)
	}
	// At 95 % power, using the t distribution, 24 blocks with 4 % noise detect a change of 5 %.
	if d := r.Detectable(r.Metrics[0], 0.04, 24); d < 0.04 || d > 0.05 {
		t.Errorf("detectable at 24 blocks: %v", d)
	}
	// With very little noise, the detectable change of the tail latency is limited by its Effect.
	if d := r.Detectable(r.Metrics[3], 0.001, 24); d < 0.1 || d > 0.101 {
		t.Errorf("detectable below the effect: %v", d)
	}
}

// The number of blocks depends on the noise. Low noise needs few blocks, even if the difference is large, and high
// noise needs the maximum.
func TestNoiseFixesTheBlocks(t *testing.T) {
	for name, c := range map[string]struct {
		sigma  float64
		worse  []float64
		blocks []int // acceptable values for the last analysis
	}{
		"quiet":                      {0.01, nil, []int{12}},
		"quiet, and half as fast":    {0.01, []float64{1, 0, 1, 0}, []int{12}},
		"with 4.5 % a block":         {0.045, nil, []int{16, 20}},
		"with 20 %":                  {0.2, nil, []int{20}},
		"with 20 %, and half as far": {0.2, []float64{0, 0, 0, 1}, []int{20}},
	} {
		r := Default()
		for i := range r.Metrics {
			r.Metrics[i].Effect, r.Metrics[i].Bound = 0.02, 0.05
		}
		e := simulation{rule: r, noise: normal(c.sigma), worse: c.worse}.start(9).evidence()
		s, err := newSample(r, e)
		if err != nil {
			t.Fatal(err)
		}
		got := r.sizedForNoise(s.compared)
		if got.Looks[0] != 12 || !slices.Contains(c.blocks, got.Looks[len(got.Looks)-1]) || len(got.Looks) > 2 ||
			got.ByNoise {
			t.Errorf("%s: looks at %v, want 12 and one of %v", name, got.Looks, c.blocks)
		}
		for i := range s.compared {
			s.compared[i] = s.compared[i][:11]
		}
		if got := r.sizedForNoise(s.compared); !slices.Equal(got.Looks, []int{12}) {
			t.Errorf("%s: looks at %v before the first is due", name, got.Looks)
		}
	}
}

// With two equal programs, the order of a block determines its sign. Flipping signs must not change the number of
// blocks, or the test would not be exact.
func TestSignsDoNotFixTheBlocks(t *testing.T) {
	r := Default()
	random := rand.New(rand.NewPCG(3, 0))
	for range 200 {
		y := make([][]float64, len(r.Metrics))
		sigma := 0.01 + 0.06*random.Float64()
		for i := range y {
			for range r.Looks[len(r.Looks)-1] {
				y[i] = append(y[i], sigma*random.NormFloat64())
			}
		}
		want := r.sizedForNoise(y).Looks
		for n := range y[0] {
			if random.IntN(2) == 0 {
				for i := range y {
					y[i][n] = -y[i][n]
				}
			}
		}
		if got := r.sizedForNoise(y).Looks; !slices.Equal(got, want) {
			t.Fatalf("looks at %v, with other signs at %v", got, want)
		}
	}
}

// A metric that is worse by its bound could pass at any analysis that the noise might select. The reported probability
// therefore covers all analyses, even if fewer were made.
func TestFalsePassOfAllAnalyses(t *testing.T) {
	r := Default()
	d := judged(t, r, simulation{rule: r, noise: normal(0.005)}.start(9).evidence())
	if d.Verdict != Pass || len(d.Rule.Looks) != 1 || d.FalsePass != r.FalsePass() {
		t.Errorf("%s after looks at %v, false in at most %v, want %v", d.Verdict, d.Rule.Looks, d.FalsePass,
			r.FalsePass())
	}
	if want := fmt.Sprintf("at most %.2g %%", 100*r.FalsePass()); !strings.Contains(d.Reason, want) {
		t.Errorf("the reason is %q, want a probability of %s", d.Reason, want)
	}
}
