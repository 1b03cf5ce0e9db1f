package adminhttp

import (
	"slices"
	"strings"
	"testing"

	"dyno/engine/coordinator"
)

func TestLimitPositions(t *testing.T) {
	long := strings.Repeat("x", 30_000)
	var all []coordinator.Position
	for _, name := range []string{"\xff", "big", "\xfe", "big", `"\xff"`, long + "1", long + "2", ""} {
		all = append(all, slices.Repeat([]coordinator.Position{{Group: name}}, 1+3*oneIf(name == "big"))...)
	}
	kept, leftOut := limitPositions(all, 7)
	names := map[string]bool{}
	for _, p := range kept {
		names[strings.ToValidUTF8(p.Group, "")[:min(len(p.Group), 250)]] = true
	}
	if len(kept) != 6 || len(names) != 6 || names["big"] || leftOut != 1 {
		t.Errorf("%d left out, kept %v", leftOut, names)
	}
}
