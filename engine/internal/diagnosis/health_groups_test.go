package diagnosis

import (
	"fmt"
	"slices"
	"testing"

	"dyno/engine/admin"
	"dyno/engine/coordinator"
)

// The stuck group and the lagging group are kept, wherever they stand among the other groups.
func TestLagsAreRankedBeforeTheCut(t *testing.T) {
	ends := admin.Ends{"a": {0: {End: 9, OldEnd: 9}, 1: {End: 9, OldEnd: 9}}, "b": {0: {End: 9}}}
	for at := range 19 {
		var all []coordinator.Position
		for i := range 20 {
			p := coordinator.Position{Group: fmt.Sprint(i), Topic: "a", Partition: 1, Offset: 9}
			switch i {
			case at:
				p.Group, p.Offset = "lagging", 2
			case at + 1:
				p.Group, p.Offset, p.IdleMS = "stuck", 8, 70_000
			}
			all = append(all, p, coordinator.Position{Group: p.Group, Topic: "b", Offset: 9})
			p.Partition = 0
			all = append(all, p)
		}
		const want = "{[{stuck a  0 0 2 [0 1] 70} {lagging a  0 0 14 [] 0}] 38}"
		if got := fmt.Sprint(rankLags(slices.Values(all), ends, 2)); got != want {
			t.Errorf("at %d: %s, want %s", at, got, want)
		}
	}
}
