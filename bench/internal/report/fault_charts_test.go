package report

import (
	"slices"
	"testing"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// A chart shows the valid repetition with the median p99, and its time 0 is the start of the fault.
func TestFaultCharts(t *testing.T) {
	arm := record.Arm{Name: "kill/dyno",
		Params: map[string]string{conclusion.ParamBlock: "kill", conclusion.ParamSystem: "dyno"}}
	for p99, status := range map[float64]string{1e6: record.Invalid, 7e6: record.OK, 8e6: record.OK, 9e6: record.OK} {
		arm.Repetitions = append(arm.Repetitions, record.Repetition{Status: status,
			Series: map[string][]float64{conclusion.SeriesP99: {2e6, p99}},
			Values: map[string]float64{conclusion.ValueFaultP99: p99, conclusion.ValueQuietTime: 1e9,
				conclusion.ValueFaultTime: 1e9}})
	}
	other := record.Arm{Name: "other", Repetitions: []record.Repetition{{Status: record.OK}}}
	charts := faultCharts(&record.Run{Arms: []record.Arm{arm, other}})
	if len(charts) != 1 || charts[0].name != "kill" {
		t.Fatalf("got %+v, want one chart for kill", charts)
	}
	line, shade := charts[0].plot.Series[0], charts[0].plot.Series[1].Band
	if want := []draw.Point{{X: -0.5, Y: 2}, {X: 0.5, Y: 8}}; !slices.Equal(line.Points, want) {
		t.Errorf("got %v, want %v", line.Points, want)
	}
	if shade[0].X != 0 || shade[1].X != 1 {
		t.Errorf("the shade is %v, want the time from 0 to 1", shade)
	}
}
