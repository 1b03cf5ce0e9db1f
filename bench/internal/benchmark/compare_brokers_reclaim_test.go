package benchmark_test

import (
	"slices"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/labtest"
	"dyno/bench/paired"
)

func TestLatencyPastTheBudgetDecidesInBothForms(t *testing.T) {
	for _, long := range []bool{false, true} {
		metrics := benchmark.NewMacro(nil, benchmark.MacroConfig{Long: long, PastBudget: true}).Metrics()
		at := slices.IndexFunc(metrics, func(m gate.Metric) bool { return m.Name == benchmark.ValueSustainedP99 })
		if at < 0 || metrics[at].Higher || metrics[at].Percentile != 99 {
			t.Errorf("long %t: got %+v, want a p99 that is better if it is lower", long, metrics)
		}
	}
}

// The latency says nothing about reclaim unless the brokers offload their WAL during the phase.
func TestLongReclaimPhaseOffloadsTheWAL(t *testing.T) {
	labtest.Long(t)
	m := macro(t, open(t, labtest.FakeGood), benchmark.MacroConfig{PastBudget: true})
	var settled []string
	for _, metric := range m.Metrics() {
		if metric.Name != benchmark.ValueSustainedP99 {
			settled = append(settled, metric.Name)
		}
	}
	block := newBlock(t, labtest.BuildDyno(t))
	var offloaded []float64 // after each block
	for number := range 2 {
		for i := range block {
			block[i].Turn.Number, block[i].Turn.Settled = number, settled
		}
		outs, err := m.Run(t.Context(), block, this)
		if err != nil {
			t.Fatal(err)
		}
		for i, out := range outs {
			if out.Status != paired.OK || out.Values[benchmark.ValueSustainedP99] <= 0 {
				t.Fatalf("run %d is %+v, want a valid run with a p99", i+1, out)
			}
		}
		offloaded = append(offloaded, m.OffloadedSegments(t, paired.Head))
	}
	const want = 3 * 4 // each broker offloads at least half of its eight segments
	if got := offloaded[1] - offloaded[0]; got < want {
		t.Errorf("the brokers offloaded %v segments in the second block, want at least %d", got, want)
	}
}
