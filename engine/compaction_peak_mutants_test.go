//go:build mutants

package engine

import (
	"testing"

	"dyno/internal/mutant"
)

func TestMutantsOfTheCompactionPeak(t *testing.T) {
	for name, load := range map[string]peakLoad{
		"unbounded-peak": {nodes: 1, partitions: 2}, "never-throttle": outrunningLoad,
	} {
		if err := mutant.Set(name); err != nil {
			t.Fatal(err)
		}
		if load.run(t) == nil {
			t.Errorf("the test does not detect %s", name)
		}
	}
	if err := mutant.Set(""); err != nil {
		t.Fatal(err)
	}
}
