package lab

import (
	"testing"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/machine"
)

// Of 1,000 ticks, 300 were idle and 100 were stolen. The brokers and the generator used 4 of the remaining 6 s.
func TestWhatOtherWorkTook(t *testing.T) {
	last := machine.Pressures{TotalTicks: 1000, IdleTicks: 300, StealTicks: 100}
	w := &WindowSampler{First: &WindowPoint{}, Last: &WindowPoint{machine: last}}
	w.Last.client.Cpu, w.Last.Brokers.Use.Cpu = 1, 3
	got := map[string]float64{}
	w.addCPUShares(got)
	if got[conclusion.ValueOther] != 0.2 || got[conclusion.ValueStolen] != 0.1 {
		t.Errorf("%v, want 0.2 by other work and 0.1 stolen", got)
	}
	w.First, got = w.Last, map[string]float64{}
	if w.addCPUShares(got); len(got) > 0 {
		t.Errorf("got %v from a machine that reports no CPU ticks", got)
	}
}
