//go:build seeded && mutants

package simulation

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"dyno/internal/aging"
)

// TestMutantsOfAge checks that each property of Age detects a mutant, in a run that keeps it without the mutant.
func TestMutantsOfAge(t *testing.T) {
	detectAgeMutants(t, map[AgeConfig]map[string][]property{
		{Kind: aging.Visiting, Nodes: 1, Epochs: 6}: {
			"keep-ended":     {heapLevel, idleLevel, workLevel},
			"keep-goroutine": {goroutinesLevel},
			"keep-open":      {openFilesLevel},
			"leak":           {heapOwned},
			"no-budget":      {diskLevel, restartMemory, restartReads},
		},
		{Kind: aging.Saturating, Nodes: 1, Epochs: 3, FastDisk: true}: {"no-budget": {diskBound}},
		{Kind: aging.Steady, Nodes: 1, Epochs: 4}:                     {"keep-files": {filesLevel, diskOwned}},
	})
}

// The bounds for growing data, a limited disk and compaction need longer runs.
func TestLongMutantsOfAge(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("set DYNO_LONG=1")
	}
	saturating := AgeConfigOf(4)
	saturating.Epochs = 4 // in a longer run, the mutant's WAL grows until a start times out before any bound is checked
	detectAgeMutants(t, map[AgeConfig]map[string][]property{
		AgeConfigOf(2): {"never-merge": {heapLevel, diskBound}},
		saturating:     {"no-budget": {diskBound}},
		AgeConfigOf(5): {"unbounded-peak": {diskBound}},
	})
}

func detectAgeMutants(t *testing.T, runs map[AgeConfig]map[string][]property) {
	for cfg, mutants := range runs {
		run := func(name, scenario string, properties []property) {
			t.Run(string(cfg.Kind)+"/"+name, func(t *testing.T) {
				t.Parallel()
				r := replay(t, job{Age: &cfg, Scenario: scenario, NoTrace: true})
				for _, p := range properties {
					violates := func(line string) bool { return strings.HasPrefix(line, string(p)+": ") }
					if got := slices.ContainsFunc(r.Violations, violates); r.Checks[p] == 0 || got != (scenario != "") {
						t.Fatalf("%s was checked %d times, and violated: %t\n%s", p, r.Checks[p], got,
							strings.Join(slices.Concat(r.Violations, r.Series), "\n"))
					}
				}
			})
		}
		for name, properties := range mutants {
			run(name, name, properties)
		}
		run("none", "", slices.Concat(slices.Collect(maps.Values(mutants))...))
	}
}
