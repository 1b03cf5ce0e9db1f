//go:build mutants

package engine

import (
	"testing"

	"dyno/internal/mutant"
)

// crashMutants lists mutants that each disable one WAL guarantee, with a seed of TestCrashPowerCuts that detects the
// mutant.
var crashMutants = []struct {
	what, name string
	seed       uint64
}{
	{"a skipped fdatasync", "no-sync", 8},
	{"corruption below the durable watermark, treated as a torn write", "no-watermark", 59},
	{"a segment whose directory entry is not synced", "no-dirsync", 0},
	{"a stale record in a recycled segment", "no-seq", 8},
}

const (
	// crashAttempts is the maximum number of runs of one seed, whose outcome also depends on the scheduler. Each seed
	// detects its mutant in at least a third of the runs.
	crashAttempts = 50
	// crashSearchMax bounds the seeds that are tried for one mutant.
	crashSearchMax = 200
)

// TestCrashMutants disables one WAL guarantee at a time. The mutant's seed must fail with the mutant and pass without
// it.
func TestCrashMutants(t *testing.T) {
	for _, m := range crashMutants {
		t.Run(m.name, func(t *testing.T) {
			wantCrash(t, m.what, m.name, m.seed)
			if err := runCrash(m.seed); err != nil {
				t.Errorf("the seed also fails without the mutant: %v", err)
			}
		})
	}
}

// wantCrash fails the test unless seed detects the mutant. On failure it searches for a seed that does.
func wantCrash(t *testing.T, what, name string, seed uint64) {
	t.Helper()
	if err := mutant.Set(name); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := mutant.Set(""); err != nil {
			t.Fatal(err)
		}
	}()
	for range crashAttempts {
		if err := runCrash(seed); err != nil {
			t.Logf("seed %d detects %s: %v", seed, what, err)
			return
		}
	}
	for other := range uint64(crashSearchMax) {
		if err := runCrash(other); err != nil {
			t.Fatalf("seed %d no longer detects %s; use seed %d, which reports: %v", seed, what, other, err)
		}
	}
	t.Fatalf("no seed below %d detects %s", crashSearchMax, what)
}
