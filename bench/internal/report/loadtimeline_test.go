package report

import (
	"slices"
	"testing"

	"dyno/bench/draw"
	"dyno/loadgen"
)

func TestExtremesKeepTheWorstSeconds(t *testing.T) {
	points := make([]draw.Point, 86_401)
	for i := range points {
		points[i] = draw.Point{X: float64(i), Y: 100}
	}
	points[777].Y, points[778].Y, points[86_400].Y = 0, 900, 1
	kept := extremes(points, true)
	for _, at := range []int{777, 778, 86_400} {
		if !slices.Contains(kept, points[at]) || len(kept) > 2*bucketsMax {
			t.Errorf("%d points were kept, want at most %d that include %v", len(kept), 2*bucketsMax, points[at])
		}
	}
}

func TestLanesKeepEveryEvent(t *testing.T) {
	var l loadDir
	for id := range int32(100) {
		l.Detail.Events = append(l.Detail.Events, loadgen.Event{Kind: "error", Broker: id - 1})
	}
	lanes := l.lanes()
	if last := lanes[len(lanes)-1]; len(lanes) != lanesMax+1 || lanes[0].name != "clients" ||
		lanes[1].name != "broker 0" || last.name != "others" || len(last.events) != 100-lanesMax {
		t.Errorf("lanes: %v", lanes)
	}
}
