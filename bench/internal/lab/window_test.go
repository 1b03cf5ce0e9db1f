package lab

import (
	"testing"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/machine"
)

// Of 1,000 ticks 300 were idle and 100 stolen. Brokers and load used 4 of the 6 s that are left.
func TestWhatOtherWorkTook(t *testing.T) {
	last := machine.Pressures{TotalTicks: 1000, IdleTicks: 300, StealTicks: 100}
	w := &WindowSampler{First: &WindowPoint{}, Last: &WindowPoint{machine: last}}
	w.Last.client.Cpu, w.Last.Brokers.Use.Cpu = 1, 3
	got := map[string]float64{}
	w.taken(got)
	if got[conclusion.ValueOther] != 0.2 || got[conclusion.ValueStolen] != 0.1 {
		t.Errorf("%v, want 0.2 by other work and 0.1 stolen", got)
	}
	w.First, got = w.Last, map[string]float64{}
	if w.taken(got); len(got) > 0 {
		t.Errorf("%v of a machine that does not tell", got)
	}
}
