//go:build mutants

package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/mutant"
)

func TestMutantsOfTheEntryBudget(t *testing.T) {
	for _, name := range []string{"no-index-budget", "no-index-throttle"} {
		if err := mutant.Set(name); err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) { // a mutant applies to the whole process, so the test is not parallel
			t.Cleanup(func() { pass(time.Second) })
			if exceedEntryBudget(t) == nil {
				t.Errorf("the test does not detect %s", name)
			}
		})
	}
	if err := mutant.Set(""); err != nil {
		t.Fatal(err)
	}
}
