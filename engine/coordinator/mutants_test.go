//go:build mutants

package coordinator

import (
	"testing"

	"dyno/internal/mutant"
)

func TestMutantsOfTransactions(t *testing.T) {
	defer func() { _ = mutant.Set("") }()
	for _, name := range []string{"aborted-offsets", "unstable-offsets"} {
		if err := mutant.Set(name); err != nil {
			t.Fatal(err)
		}
		if runStaged(t) == nil {
			t.Errorf("the test passes with the mutant %s", name)
		}
	}
}
