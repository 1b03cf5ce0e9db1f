package lab

import (
	"runtime"
	"testing"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/machine"
)

// Of 1,000 ticks, 300 were idle and 100 were stolen. The brokers and the generator used 4 of the remaining 6 s.
func TestWhatOtherWorkTook(t *testing.T) {
	last := machine.Pressures{TotalTicks: 1000, IdleTicks: 300, StealTicks: 100}
	w := Window{{}, {Machine: last}}
	w[1].ClientCPU, w[1].Brokers.Use.Cpu = 1, 3
	w[1].Brokers.At = w[0].Brokers.At.Add(5 * time.Second)
	got := map[string]float64{}
	w.addCPUShares(got)
	if got[conclusion.ValueOther] != 0.2 || got[conclusion.ValueStolen] != 0.1 {
		t.Errorf("%v, want 0.2 by other work and 0.1 stolen", got)
	}
	if used := 4 / float64(5*runtime.GOMAXPROCS(0)); got[conclusion.ValueUsed] != used {
		t.Errorf("%v, want %v of the usable cores", got, used)
	}
	w[0], got = w[1], map[string]float64{}
	if w.addCPUShares(got); len(got) > 0 {
		t.Errorf("got %v from a machine that reports no CPU ticks", got)
	}
}

func TestTrafficCountsTheRecordsOfAllGenerators(t *testing.T) {
	w := Window{{AckedToOthers: 5, Written: 100}, {AckedToOthers: 35, Written: 900, Read: 200}}
	w[1].Acked = 10
	if written, read, ok := w.Traffic(10); !ok || written != 2 || read != 0.5 {
		t.Errorf("got %v written and %v read (%v), want 2 and 0.5", written, read, ok)
	}
	w[0].Written, w[1].Written = 0, 0
	if _, _, ok := w.Traffic(10); ok {
		t.Error("got traffic from a device without counters")
	}
}
