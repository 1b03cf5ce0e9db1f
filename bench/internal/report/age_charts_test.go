package report

import (
	"slices"
	"testing"
	"time"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// A run that a dead node has ended still shows how its memory rose.
func TestAgeCharts(t *testing.T) {
	const mib = conclusion.Mib
	rep := record.Repetition{Status: record.Failed,
		Values: map[string]float64{conclusion.ValueStep: float64(time.Minute)},
		Series: map[string][]float64{
			conclusion.SeriesMemory: {100 * mib, 0, 500 * mib}, conclusion.SeriesRestarts: {1, 0, 0},
		}}
	params := map[string]string{conclusion.ParamSystem: "dyno", conclusion.ParamMemory: "536870912"}
	charts := ageCharts(&record.Run{Arms: []record.Arm{{Params: params, Repetitions: []record.Repetition{rep}}, {}}})
	if len(charts) != 1 || len(charts[0].plot.Series) != 2 {
		t.Fatalf("want one chart with a line and its dots: %+v", charts)
	}
	plot, want := charts[0].plot, []draw.Point{{X: 1, Y: 100}, {X: 3, Y: 500}}
	if !slices.Equal(plot.Series[0].Points, want) || !slices.Equal(plot.Series[1].Points, want[:1]) ||
		plot.Rules[0].At != 512 {
		t.Errorf("the chart has %+v and %+v", plot.Series, plot.Rules)
	}
}
