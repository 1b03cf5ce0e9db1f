package stages

import (
	"math"
	"slices"
	"testing"
	"time"
)

func TestRecorder(t *testing.T) {
	var r Recorder
	at := func(seconds int64) time.Time { return time.Unix(100+seconds, 0) }
	slow := r.Begin(at(0))
	slow.Records = 10
	for _, batch := range [][]int64{{1, 2, 3, 14}, {2, 5, 9, 10}} { // the later batch ends each stage
		for s, end := range batch {
			slow.End(Stage(s), at(end))
		}
	}
	r.Finish(slow, at(20))
	duplicate := r.Begin(at(30)) // reuses the first trace, and never reaches the WAL
	duplicate.Records = 1
	duplicate.End(Replication, at(31))
	r.Finish(duplicate, at(32))
	want := []Band{{2, 1, 1, [Count]float64{0, 0, 0, 1, 1}}, {math.Inf(1), 1, 10, [Count]float64{20, 30, 40, 50, 60}}}
	if got := r.Bands(); !slices.Equal(got, want) {
		t.Errorf("bands %v, want %v", got, want)
	}
	samples := func() {
		for range 2 * chunk {
			r.Finish(r.Begin(at(0)), at(1))
		}
	}
	if n := testing.AllocsPerRun(10, samples); n != 0 {
		t.Errorf("the samples cost %v allocations", n)
	}
}

// Each position in a cycle of requests gets its share of the samples, on one connection or on a new one for each cycle.
func TestSamplerIsFair(t *testing.T) {
	for _, reconnect := range []bool{false, true} {
		for cycle := 1; cycle <= 64; cycle++ {
			s, hits := NewSampler(0), make([]int, cycle)
			for n := range int64(800 * OneIn) {
				if reconnect {
					s = NewSampler(n)
				}
				for i := range hits {
					if s.Next() {
						hits[i]++
					}
				}
			}
			if slices.Min(hits) < 720 || slices.Max(hits) > 880 {
				t.Errorf("cycle of %d, reconnect %v: %v samples, want about 800 each", cycle, reconnect, hits)
			}
		}
	}
}

// BenchmarkRequest measures the average cost of sampling for a request with one batch, including the two clock reads
// that the broker adds for a sampled request.
func BenchmarkRequest(b *testing.B) {
	var r Recorder
	s, start := NewSampler(1), time.Now()
	b.ReportAllocs()
	for b.Loop() {
		if s.Next() {
			t := r.Begin(start.Add(1))
			now := time.Now()
			t.End(Queue, now)
			t.End(WAL, now)
			t.End(Sync, now.Add(1))
			t.End(Replication, time.Now())
			r.Finish(t, now.Add(time.Millisecond))
		}
	}
}
