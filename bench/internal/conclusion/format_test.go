package conclusion

import (
	"testing"

	"dyno/bench/record"
)

func TestRoundingHidesNoMiss(t *testing.T) {
	run := &record.Run{Units: []record.Unit{{Name: "written", Unit: "B/B"}}}
	for want, target := range map[string]record.Target{
		"just above 1.15 B/B": {Measure: "written", AtMost: 1.15, Value: 1.151},
		"1.15 B/B":            {Measure: "written", AtMost: 1.15, Value: 1.149},
		"just below 0.90x":    {Against: "b", AtLeast: 0.9, Ratio: 0.897},
		"0.90x":               {Against: "b", AtLeast: 0.9, Ratio: 0.903},
		"just above 0.55x":    {Against: "b", AtMost: 0.55, Ratio: 0.552},
		"0.59x":               {Against: "b", AtMost: 0.55, Ratio: 0.59},
	} {
		if got := TextOf(run, &target).Found; got != want {
			t.Errorf("%+v is shown as %q, want %q", target, got, want)
		}
	}
}
