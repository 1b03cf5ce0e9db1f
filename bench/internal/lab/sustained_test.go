package lab

import (
	"maps"
	"slices"
	"testing"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/loadgen"
)

func TestSeriesHasOneValueForEachSecond(t *testing.T) {
	g := newObserver(sampleNothing)
	report := func(phase string, elapsed, of float64, acked int64) {
		const second = float64(time.Second)
		deliver(t, g, gone, loadgen.Progress{Phase: phase, Elapsed: time.Duration(elapsed * second),
			Of: time.Duration(of * second), Acked: acked})
	}
	report("measure", 1, 0, 500)
	report("drain", 2, 0, 600) // The fill ended within this second.
	fill := g.reports.series()
	g = newObserver(sampleNothing)
	report("probe", 0, 1, 0)
	report("warmup", 0.5, 4, 50)
	report("measure", 1.5, 4, 250)
	report("measure", 3.5, 4, 270) // One report was late.
	report("drain", 5.5, 4, 670)
	report("drain", 6.5, 4, 670)
	report("verify", 9, 0, 670)
	got := append(fill, g.reports.series()...)
	if want := []float64{500, 150, 105, 10, 105}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestStorageValuesArePerPayloadByteAndReplica(t *testing.T) {
	start, end := time.Unix(0, 0), time.Unix(2, 0)
	w := Window{
		{Written: 1000, Read: 500,
			Brokers: process.Total{At: start, Seen: process.Counters{MetricReclaimed: 1, MetricFreed: 100}}},
		{Written: 7000, Read: 3500,
			Brokers: process.Total{At: end, Seen: process.Counters{MetricReclaimed: 9, MetricFreed: 1600}}},
	}
	got := map[string]float64{}
	w[0].Acked, w[1].Acked = 10, 20
	m := TrialResult{Load: &LoadResult{}, Watch: w}
	(&Trial{Spec: LoadSpec{SizeBytes: 100, RF: 3}}).addSustained(&record.Repetition{Values: got}, m)
	want := map[string]float64{conclusion.ValueDiskTraffic: 3, conclusion.ValueReclaimed: 4, conclusion.ValueFreed: 0.5}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTheFillIsVerifiedToo(t *testing.T) {
	none, three := int64(0), int64(3)
	m := TrialResult{
		fill:  &LoadResult{Report: loadgen.Report{Acked: 100, Unchecked: &three}},
		Load:  &LoadResult{Report: loadgen.Report{Lost: &none, Unchecked: &three}},
		Watch: Window{{}, {}},
	}
	rep := record.Repetition{Status: record.OK, Values: map[string]float64{"acked": 10}}
	if (&Trial{}).addSustained(&rep, m); rep.Values["acked"] != 110 || rep.Values[conclusion.ValueUnchecked] != 6 {
		t.Errorf("values %v", rep.Values)
	}
	m.fill.Violation = "1 lost"
	if (&Trial{}).MarkInvalid(&rep, m); rep.Status != record.Failed || m.Kept() == nil {
		t.Errorf("a record of the fill was lost: %+v, %v", rep, m.Kept())
	}
}
