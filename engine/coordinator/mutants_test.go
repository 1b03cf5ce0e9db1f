//go:build mutants

package coordinator

import "testing"

func TestMutantsOfTransactions(t *testing.T) {
	defer func() { _ = SetMutant("") }()
	for _, name := range []string{"aborted-offsets", "unstable-offsets"} {
		if err := SetMutant(name); err != nil {
			t.Fatal(err)
		}
		if runStaged(t) == nil {
			t.Errorf("the test passes with the mutant %s", name)
		}
	}
}
