package wire

import (
	"slices"
	"testing"
)

func TestMixesCoverEveryPair(t *testing.T) {
	for d, values := range Dimensions {
		for _, a := range values {
			for _, b := range slices.Concat(Dimensions[:d]...) {
				if !slices.ContainsFunc(Mixes(), func(m Mix) bool { return m.Has(a) && m.Has(b) }) {
					t.Errorf("no workload has both %s and %s", a, b)
				}
			}
		}
	}
	if names := slices.Sorted(slices.Values(Workloads())); len(slices.Compact(slices.Clone(names))) != len(names) {
		t.Errorf("two workloads have the same name: %q", names)
	}
}
