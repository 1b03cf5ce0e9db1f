package lab

import (
	"io"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/loadgen"
)

func TestSeriesHasOneValueForEachSecond(t *testing.T) {
	var s series
	report := func(phase string, elapsed, of float64, acked int64) {
		const second = float64(time.Second)
		s.observe(loadgen.Progress{Phase: phase, Elapsed: time.Duration(elapsed * second),
			Of: time.Duration(of * second), Acked: acked})
	}
	report("measure", 1, 0, 500)
	report("drain", 2, 0, 600) // The fill ended within this second.
	s.restart()
	report("probe", 0, 1, 0)
	report("warmup", 0.5, 4, 50)
	report("measure", 1.5, 4, 250)
	report("measure", 3.5, 4, 270) // One report was late.
	report("drain", 5.5, 4, 670)
	report("drain", 6.5, 4, 670)
	report("verify", 9, 0, 670)
	if want := []float64{500, 150, 105, 10, 105}; !slices.Equal(s.rates, want) {
		t.Errorf("got %v, want %v", s.rates, want)
	}
}

func TestStorageValuesArePerPayloadByteAndReplica(t *testing.T) {
	start, end := time.Unix(0, 0), time.Unix(2, 0)
	w := &WindowSampler{trial: &Trial{Spec: LoadSpec{SizeBytes: 100, RF: 3}},
		First: &WindowPoint{Acked: 10, device: 1000, deviceRead: 500, hasDisk: true,
			Brokers: process.Total{At: start, Seen: process.Counters{MetricReclaimed: 1, MetricFreed: 100}}},
		Last: &WindowPoint{Acked: 20, device: 7000, deviceRead: 3500, hasDisk: true,
			Brokers: process.Total{At: end, Seen: process.Counters{MetricReclaimed: 9, MetricFreed: 1600}}},
	}
	got := map[string]float64{}
	w.addStorage(got)
	want := map[string]float64{conclusion.ValueDiskTraffic: 3, conclusion.ValueReclaimed: 4, conclusion.ValueFreed: 0.5}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTheGeneratorMayExitAfterItsLastReport(t *testing.T) {
	const gone = math.MaxInt32 // above every process id
	last := &WindowPoint{}
	w := &WindowSampler{trial: &Trial{Lab: &Lab{Progress: NewProgress(io.Discard, false, 1)}},
		First: &WindowPoint{}, Last: last}
	if err := w.sample(gone, []byte(`{"phase":"measure"}`)); err == nil {
		t.Error("a generator that exits within the window is not an error")
	}
	if err := w.sample(gone, []byte(`{"phase":"drain"}`)); err != nil || w.Last != last {
		t.Errorf("after the window: %v, last point %+v", err, w.Last)
	}
}

func TestTheFillIsVerifiedToo(t *testing.T) {
	none, three := int64(0), int64(3)
	m := TrialResult{
		fill:  &LoadResult{Report: loadgen.Report{Acked: 100, Unchecked: &three}},
		Load:  &LoadResult{Report: loadgen.Report{Lost: &none, Unchecked: &three}},
		Watch: &WindowSampler{trial: &Trial{}, First: &WindowPoint{}, Last: &WindowPoint{}},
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
