package timeseries

import (
	"encoding/csv"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"
)

// recording is the timed window of a series.csv that dyno load wrote.
type recording struct {
	step        time.Duration
	rates, p99s []float64
}

func readRecording(t *testing.T, path string) (r recording) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	rows, err := csv.NewReader(f).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range rows[1:] {
		field := func(name string) (v float64, ok bool) {
			if i := slices.Index(rows[0], name); i >= 0 {
				v, err := strconv.ParseFloat(row[i], 64)
				return v, err == nil
			}
			return 0, false
		}
		start, _ := field("start_s")
		end, _ := field("end_s")
		acked, _ := field("acked")
		p99, measured := field("response_p99_ns")
		// The window begins with the first response time, and the short last row is the drain.
		early := len(r.rates) == 0 && !measured && slices.Contains(rows[0], "response_p99_ns")
		if early || row[slices.Index(rows[0], "warmup")] == "true" || end-start < 0.5 {
			continue
		}
		r.step, r.rates = time.Duration(max(1, math.Round(end-start)))*time.Second, append(r.rates, acked/(end-start))
		if measured {
			r.p99s = append(r.p99s, p99)
		}
	}
	return r
}

func glob(t *testing.T, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if err != nil || len(paths) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return paths
}

// TestRecordedSeries judges the throughput of every recording in testdata. To add one, copy the series.csv of
// dyno load --out into testdata/level or testdata/changing.
func TestRecordedSeries(t *testing.T) {
	for dir, want := range map[string]bool{"level": true, "changing": false} {
		for _, path := range glob(t, "testdata/"+dir+"/*.csv") {
			r := readRecording(t, path)
			if s := ThroughputSteadiness(r.rates, r.step); !s.Known() || s.Steady() != want {
				t.Errorf("%s has the phases %+v", path, s.Phases)
			}
		}
	}
}

// noiseBank holds, for each recorded benchmark, the windows of its repetitions.
type noiseBank [][][]float64

// recordedNoise reads the repetitions of the benchmark results that were measured below the WAL budget.
func recordedNoise(t *testing.T) (rates, p99s noiseBank) {
	for _, result := range append(glob(t, "../../results/202611*-produce"), "../../results/20261221.01-produce") {
		var saturated, half [][]float64
		paths, _ := filepath.Glob(result + "/reps/*/series.csv")
		for _, path := range paths {
			if r := readRecording(t, path); filepath.Base(filepath.Dir(path))[0] == 's' {
				saturated = append(saturated, r.rates)
			} else {
				half = append(half, r.p99s)
			}
		}
		if len(saturated) > 0 && len(half) > 0 {
			rates, p99s = append(rates, saturated), append(p99s, half)
		}
	}
	return rates, p99s
}

// draw returns a level series of n seconds: windows of one benchmark, drawn with replacement. The differences between
// the repetitions stay in the series as autocorrelated noise.
func (b noiseBank) draw(r *rand.Rand, n int) (xs []float64) {
	windows := b[r.IntN(len(b))]
	for len(xs) < n {
		xs = append(xs, windows[r.IntN(len(windows))]...)
	}
	return xs[:n]
}

// effect changes a series in place.
type effect func(r *rand.Rand, xs []float64)

func scale(xs []float64, factor float64) {
	for i := range xs {
		xs[i] *= factor
	}
}

// jitter multiplies each second by up to 15 % more or less.
func jitter(r *rand.Rand, xs []float64) {
	for i := range xs {
		xs[i] *= 0.85 + 0.3*r.Float64()
	}
}

// wander adds noise with a standard deviation of 4 % and a time constant of 30 s.
func wander(r *rand.Rand, xs []float64) {
	const deviation, keep = 0.04, 1 - 1.0/30
	w := deviation * r.NormFloat64()
	for i := range xs {
		xs[i] *= math.Exp(w)
		w = keep*w + deviation*math.Sqrt(1-keep*keep)*r.NormFloat64()
	}
}

// dips lowers the series to a third for 2 to 5 s in every 10 to 30 s.
func dips(r *rand.Rand, xs []float64) {
	length, period := 2+r.IntN(4), 10+r.IntN(21)
	for at := r.IntN(period); at < len(xs); at += period {
		scale(xs[at:min(len(xs), at+length)], 1.0/3)
	}
}

// dipsBegin stops the second half of the series for 2 s in every 5 s. Its median stays, and its mean falls by 40 %.
func dipsBegin(_ *rand.Rand, xs []float64) {
	for at := len(xs) / 2; at+2 <= len(xs); at += 5 {
		scale(xs[at:at+2], 0)
	}
}

// stall stops the series once, for 1 to 4 s.
func stall(r *rand.Rand, xs []float64) {
	length := 1 + r.IntN(4)
	at := r.IntN(len(xs) - length + 1)
	scale(xs[at:at+length], 0)
}

// step multiplies the series from a point in its middle half on.
func step(factor float64) effect {
	return func(r *rand.Rand, xs []float64) { scale(xs[len(xs)/4+r.IntN(len(xs)/2):], factor) }
}

// ramp multiplies the series by a factor that goes linearly from 1 to last.
func ramp(last float64) effect {
	return func(_ *rand.Rand, xs []float64) {
		for i := range xs {
			xs[i] *= 1 + (last-1)*float64(i)/float64(len(xs)-1)
		}
	}
}

// burst doubles the first 8 s.
func burst(_ *rand.Rand, xs []float64) { scale(xs[:8], 2) }

// TestLongErrorRates measures false alarms on level series and misses on planted changes. With -v it prints the rates
// that docs/methods.md quotes. The bounds are in percent, for series of 30 s, 120 s and 600 s.
func TestLongErrorRates(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("uses many seconds of CPU time; make test-slow runs it")
	}
	const trials = 200
	rates, p99s := recordedNoise(t)
	flat := noiseBank{{{1000}}}
	for _, c := range []struct {
		name    string
		noise   noiseBank
		latency bool
		effects []effect
		steady  bool
		bounds  [3]float64
	}{
		{"recorded noise", rates, false, nil, true, [3]float64{6, 1, 1}},
		{"recorded noise, wander", rates, false, []effect{wander}, true, [3]float64{5, 2, 1}},
		{"15 % jitter, wander", flat, false, []effect{jitter, wander}, true, [3]float64{2, 1, 2}},
		{"periodic dips", rates, false, []effect{dips}, true, [3]float64{7, 1, 1}},
		{"one stall", rates, false, []effect{stall}, true, [3]float64{2, 1, 1}},
		{"recorded p99", p99s, true, nil, true, [3]float64{2, 1, 1}},
		{"shift by -20 %", rates, false, []effect{step(0.8)}, false, [3]float64{50, 14, 6}},
		{"shift by -30 %", rates, false, []effect{step(0.7)}, false, [3]float64{8, 4, 1}},
		{"shift by -50 %", rates, false, []effect{step(0.5)}, false, [3]float64{1, 1, 1}},
		{"shift by -50 %, periodic dips", rates, false, []effect{step(0.5), dips}, false, [3]float64{40, 6, 1}},
		{"dips begin", rates, false, []effect{dipsBegin}, false, [3]float64{100, 24, 3}},
		{"drift by -30 %", rates, false, []effect{ramp(0.7)}, false, [3]float64{66, 18, 4}},
		{"drift by -50 %", rates, false, []effect{ramp(0.5)}, false, [3]float64{8, 2, 1}},
		{"first 8 s twice as fast", rates, false, []effect{burst}, false, [3]float64{3, 2, 4}},
		{"p99 shifts to 3 times", p99s, true, []effect{step(3)}, false, [3]float64{13, 3, 1}},
		{"p99 drifts to 10 times", p99s, true, []effect{ramp(10)}, false, [3]float64{12, 2, 1}},
	} {
		row := "| " + c.name + " |"
		for i, n := range []int{30, 120, 600} {
			r, wrong := rand.New(rand.NewPCG(1, uint64(n))), 0
			for range trials {
				xs := c.noise.draw(r, n)
				for _, apply := range c.effects {
					apply(r, xs)
				}
				if s := steadiness(xs, time.Second, c.latency); !s.Known() || s.Steady() != c.steady {
					wrong++
				}
			}
			percent := 100 * float64(wrong) / trials
			row += fmt.Sprintf(" %g %% |", percent)
			if percent > c.bounds[i] {
				t.Errorf("%s, %d s: %g %% wrong verdicts, want at most %g %%", c.name, n, percent, c.bounds[i])
			}
		}
		t.Log(row)
	}
}
