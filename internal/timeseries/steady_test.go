package timeseries

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// levels builds a series from pairs of a length and a value.
func levels(pairs ...float64) (xs []float64) {
	for i := 0; i < len(pairs); i += 2 {
		xs = append(xs, slices.Repeat([]float64{pairs[i+1]}, int(pairs[i]))...)
	}
	return xs
}

func TestPhaseBoundaries(t *testing.T) {
	bursts := func(size float64) []float64 { return slices.Repeat([]float64{0, 0, size}, 20) }
	for name, c := range map[string]struct {
		xs   []float64
		ends []int
	}{
		"empty":                    {nil, nil},
		"too short":                {levels(14, 100), nil},
		"constant":                 {levels(15, 100), []int{15}},
		"zero":                     {levels(60, 0), []int{60}},
		"a shift too small":        {levels(60, 100, 60, 93), []int{120}},
		"a shift that matters":     {levels(60, 100, 60, 85), []int{60, 120}},
		"a slow start":             {levels(6, 40, 54, 100), []int{6, 60}},
		"a stall and its catch-up": {levels(30, 100, 4, 0, 1, 500, 25, 100), []int{60}},
		"a stall at the start":     {levels(4, 0, 56, 100), []int{60}},
		"a stall at the end":       {levels(56, 100, 4, 0), []int{60}},
		"a dip":                    {levels(50, 100, 10, 50, 60, 100), []int{120}},
		"an end within a dip":      {levels(50, 100, 8, 50, 54, 100, 8, 50), []int{120}},
		"an end after a cliff":     {levels(112, 100, 8, 50), []int{112, 120}},
		"an outage":                {levels(40, 100, 30, 0, 50, 100), []int{40, 70, 120}},
		"a cluster that dies":      {levels(10, 100, 110, 0), []int{10, 120}},
		"bursts that shrink":       {slices.Concat(bursts(300), bursts(100)), []int{60, 120}},
		"a day":                    {levels(43_200, 100, 43_207, 50), []int{43_210, 86_407}},
	} {
		var ends []int
		s := ThroughputSteadiness(c.xs, time.Second)
		for _, p := range s.Phases {
			ends = append(ends, p.To)
		}
		if !slices.Equal(ends, c.ends) || s.Known() != (len(ends) > 0) || s.Steady() != (len(ends) == 1) {
			t.Errorf("%s: phases %+v, want ends at %v", name, s.Phases, c.ends)
		}
	}
}

func TestDriftIsOnePhase(t *testing.T) {
	xs := levels(120, 1000)
	ramp(0.6)(nil, xs)
	s := ThroughputSteadiness(xs, time.Second)
	_, level := s.LastLevel()
	if p := s.Phases[0]; len(s.Phases) != 1 || level || math.Abs(p.Start-1000) > 30 || math.Abs(p.End-600) > 30 {
		t.Errorf("phases %+v, want one drift from 1000 to 600", s.Phases)
	}
}

func TestLatencyNeedsALargerShift(t *testing.T) {
	for after, want := range map[float64]bool{140: true, 160: false} {
		if s := LatencySteadiness(levels(60, 100, 60, after), time.Second); s.Steady() != want {
			t.Errorf("from 100 to %v: phases %+v", after, s.Phases)
		}
	}
}

// TestLastLevelAfterACliff uses the recording of three nodes that pass their WAL budget and settle at 52,000 records/s.
func TestLastLevelAfterACliff(t *testing.T) {
	r := readRecording(t, "testdata/changing/wal-budget-cliff.csv")
	if s := ThroughputSteadiness(r.rates[:24], r.step); !s.Known() || s.Steady() {
		t.Errorf("the first 120 s have the phases %+v", s.Phases)
	}
	s := ThroughputSteadiness(r.rates, r.step)
	if last, ok := s.LastLevel(); !ok || last.To != len(r.rates) || math.Abs(last.Mean-52_000) > 3_000 {
		t.Errorf("phases %+v, want a last level near 52,000", s.Phases)
	}
}

// TestFewRecordsPerSecond counts Poisson arrivals at rates at which many seconds have none.
func TestFewRecordsPerSecond(t *testing.T) {
	for _, rate := range []float64{0.2, 0.7, 2, 10} {
		r, alarms := rand.New(rand.NewPCG(1, 1)), 0
		for range 100 {
			xs := make([]float64, 60)
			for at := r.ExpFloat64() / rate; at < 60; at += r.ExpFloat64() / rate {
				xs[int(at)]++
			}
			if s := ThroughputSteadiness(xs, time.Second); s.Known() && !s.Steady() {
				alarms++
			}
		}
		if alarms > 5 {
			t.Errorf("%v records/s: %d false alarms in 100 series", rate, alarms)
		}
	}
}

func TestPhasesCoverAnySeries(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var xs []float64
		for len(xs) < 15 || rapid.IntRange(0, 9).Draw(rt, "more") > 0 {
			value := rapid.SampledFrom([]float64{0, 1e-9, 1, 1.2, 3, 1e12}).Draw(rt, "value")
			xs = append(xs, levels(float64(rapid.IntRange(1, 90).Draw(rt, "length")), value)...)
		}
		step, at := time.Duration(rapid.IntRange(1, 60).Draw(rt, "step"))*time.Second, 0
		for _, p := range steadiness(xs, step, rapid.Bool().Draw(rt, "latency")).Phases {
			if all := p.Mean + p.Median + p.Start + p.End; p.From != at || p.To <= at || !(all < math.Inf(1)) {
				rt.Fatalf("phase %+v follows point %d", p, at)
			}
			at = p.To
		}
		if at != len(xs) && at != 0 { // 0: too rough for a verdict
			rt.Fatalf("the phases cover %d of %d points", at, len(xs))
		}
	})
}
