package shape_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dyno/loadgen/internal/shape"
)

func TestParseRate(t *testing.T) {
	for text, want := range map[string]string{
		"5000": "5000 0", "10k": "10000 0", "1.5M/s": "1.5e+06 0", "10_000/s": "10000 0", "1e3": "1000 0",
		"5MB/s": "5e+06 1", "1 KiB/s": "1024 1", "2mb": "2e+06 1", "3x": "3 2", "0.5X": "0.5 2",
		"": "", "k": "", "-1": "", "NaN": "", "Inf": "", "1,000": "", "5Mb/s": "", "5Mbps": "", "1,5MB/s": "",
	} {
		v, unit, err := shape.ParseRate(text)
		if got := fmt.Sprint(v, " ", unit); err == nil && got != want || err != nil && want != "" {
			t.Errorf("%q: got %s, %v, want %q", text, got, err, want)
		}
	}
}

func TestRefusedShapes(t *testing.T) {
	refused := func(want string) func(_ fmt.Stringer, err error) {
		return func(_ fmt.Stringer, err error) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	}
	for text, want := range map[string]string{"0,0": "0 all the time", "0s=0,9s=0": "0 all the time",
		"5": "at least two", "1,000": "without commas", "1s=5,0s=6": "ascending", "0s=1,0s=2": "later point",
		"0s=1,7": "TIME=RATE", "1,,2": "empty", "1,-2": "records per second", "1,2MB/s": "records per second"} {
		_, err := shape.ParseCurve(text)
		refused(want)(nil, err)
	}
	for text, want := range map[string]string{"100=0": "weights are 0", "9-3=1": "ends before", "1=1,2": "no weight",
		"1.5=1": "want bytes", "7=x": "weight", "100=0,5": "no weight"} {
		refused(want)(shape.ParseSizes(text))
	}
}

// A schedule that follows a curve has as many records before any time as the area under the curve.
func TestWarpFollowsTheCurve(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rates := rapid.SliceOfN(rapid.SampledFrom([]float64{0, 0, 3, 50, 400}), 2, 8).Draw(t, "rates")
		c, window := &shape.Curve{Rates: append(rates, 1)}, time.Duration(len(rates)+1)*2*time.Second
		if timed := rapid.Bool().Draw(t, "timed"); timed {
			for i := range c.Rates {
				c.Times = append(c.Times, time.Duration(i)*2*time.Second)
			}
		}
		rateAt := func(s float64) float64 {
			n := len(c.Rates)
			if c.Times == nil {
				return c.Rates[int(s/window.Seconds()*float64(n))%n]
			} else if i := int(s / 2); i < n-1 {
				return c.Rates[i] + (c.Rates[i+1]-c.Rates[i])*(s/2-float64(i))
			}
			return c.Rates[n-1]
		}
		w, sent, area := c.Warp(window), 0.0, 0.0
		for ms := 0.0; ms < 30_000; ms += 10 {
			area += rateAt((ms+5)/1e3) / 100
			for w.Real(sent/c.Mean()*1e9) < (ms+10)*1e6 {
				sent++
			}
			if math.Abs(sent-area) > 2 {
				t.Fatalf("%v records after %v ms, want %v", sent, ms, area)
			}
		}
	})
}

// The partitions get their shares with or without keys, and a partition of weight 0 gets nothing.
func TestRouterKeepsTheShares(t *testing.T) {
	w := &shape.Weights{Topics: []float64{3, 1}, Partitions: [][]float64{{6, 0, 1, 1}, {1, 3}}}
	const keys, records = 5000, 1000
	keyShares := []float64{0.3, 0.1}
	for len(keyShares) < keys {
		keyShares = append(keyShares, 0.6/(keys-2))
	}
	r := w.Router([]int{4, 4}, keyShares[:shape.HeadKeys(keys)])
	var picked, keyed [8]float64
	for i := range uint64(records) {
		picked[r.Pick(shape.Spaced(i), 0, 8)] += 1.0 / records
	}
	for key, share := range keyShares {
		first, _ := r.OfKey(0, key)
		second, _ := r.OfKey(1, key)
		keyed[first], keyed[4+second] = keyed[first]+0.75*share, keyed[4+second]+0.25*share
	}
	for i, want := range []float64{18, 0, 3, 3, 1, 1, 3, 3} {
		if want /= 32; math.Abs(picked[i]-want) > 0.1*want || math.Abs(keyed[i]-want) > 0.02*want ||
			r.Unused(i) != (want == 0) {
			t.Errorf("partition %d has the share %v, and %v with keys, want %v", i, picked[i], keyed[i], want)
		}
	}
}
