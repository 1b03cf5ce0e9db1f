package simulation

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestAge runs each seed of Age in its own process. The variables are those of TestSim. DYNO_AGE_KINDS, if set,
// lists the kinds of workloads whose seeds run.
func TestAge(t *testing.T) {
	if !seeded {
		t.Skip("needs the patched runtime: run make age")
	}
	from, failed := number("DYNO_SIM_FROM", 0), make([]bool, number("DYNO_SIM_SEEDS", 10))
	if os.Getenv("DYNO_SIM_SEED") != "" {
		from, failed = number("DYNO_SIM_SEED", 0), make([]bool, 1)
	}
	inParallel(len(failed), func(i int) {
		cfg := AgeConfigOf(uint64(from + i))
		if kinds := os.Getenv("DYNO_AGE_KINDS"); kinds != "" && !strings.Contains(kinds, string(cfg.Kind)) {
			return
		}
		r := replay(t, job{Config: Config{Seed: cfg.Seed}, Age: &cfg, NoTrace: len(failed) > 1})
		t.Logf("%+v: %08x", cfg, r.Hash)
		if failed[i] = len(r.Violations) > 0; failed[i] {
			t.Errorf("seed %d:\n%s", cfg.Seed, strings.Join(r.Violations, "\n"))
		}
		if len(failed) == 1 {
			t.Log(strings.Join(r.Series, "\n"))
		}
		if failed[i] || len(failed) == 1 {
			saveTrace(t, fmt.Sprint("age-", cfg.Seed), r)
		}
	})
	var seeds []int
	for i := range failed {
		if failed[i] {
			seeds = append(seeds, from+i)
		}
	}
	if len(seeds) > 0 {
		t.Errorf("%d of %d seeds failed: %v; repeat one with make age SEED=n", len(seeds), len(failed), seeds)
	}
}
