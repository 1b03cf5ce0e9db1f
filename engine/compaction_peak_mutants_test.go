//go:build mutants

package engine

import (
	"testing"

	"dyno/internal/mutant"
)

func TestMutantsOfTheCompactionPeak(t *testing.T) {
	if err := mutant.Set("unbounded-peak"); err != nil {
		t.Fatal(err)
	}
	if (peakLoad{nodes: 1, partitions: 2}).run(t) == nil {
		t.Error("the test does not detect unbounded-peak")
	}
	if err := mutant.Set(""); err != nil {
		t.Fatal(err)
	}
}
