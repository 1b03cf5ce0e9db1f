//go:build mutants

package wal_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"dyno/internal/mutant"
	"dyno/wal"
	"dyno/wal/vfs"
)

// mutants lists the deliberate bugs, each with a seed of crashCycles that detects it. The crash tests of other packages
// use the same names.
var mutants = []struct {
	what, name string
	seed       uint64
}{
	{"an fdatasync that is left out", "no-sync", 2},
	{"damage below the durable watermark, taken for a tear", "no-watermark", 1},
	{"a segment's name that is not synced", "no-dirsync", 10},
	{"an fdatasync that is left out where space was only allocated", "fresh-no-sync", 21},
	{"a record of an older use of its segment", "no-seq", 32},
}

const (
	// mutantTries is how often a seed is run, because the outcome also depends on the scheduler. Each seed above
	// detected its mutant on the first try in 40 of 40 runs, with and without the race detector.
	mutantTries = 10
	// searchMax bounds the seeds that are tried for one mutant.
	searchMax = 200
)

// detects runs a seed up to mutantTries times and returns the first error, or nil if all runs pass.
func detects(seed uint64) error {
	for range mutantTries {
		if err := crashCycles(seed); err != nil {
			return err
		}
	}
	return nil
}

// wantDetected fails the test if the seed does not detect the mutant, and then reports a seed that does.
func wantDetected(t *testing.T, what string, seed uint64) {
	t.Helper()
	if err := detects(seed); err != nil {
		t.Logf("seed %d detects %s: %v", seed, what, err)
		return
	}
	for other := range uint64(searchMax) {
		if err := crashCycles(other + 1); err != nil {
			t.Fatalf("seed %d no longer detects %s; use seed %d, which fails with: %v", seed, what, other+1, err)
		}
	}
	t.Fatalf("no seed up to %d detects %s", searchMax, what)
}

// TestMutants checks that the crash test covers each guarantee: the listed seed must fail with the mutant and pass
// without it.
func TestMutants(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			defer mutant.Set("")
			must(t, mutant.Set(m.name))
			wantDetected(t, m.what, m.seed)
			must(t, mutant.Set(""))
			if err := crashCycles(m.seed); err != nil {
				t.Errorf("the seed also fails without the mutant: %v", err)
			}
		})
	}
}

func TestSalvageMutants(t *testing.T) {
	defer mutant.Set("")
	for _, name := range []string{"skip-uncovered", "any-copy", "ignore-catalog"} {
		must(t, mutant.Set(name))
		var err error
		for seed := uint64(0); seed < 5000 && err == nil; seed++ {
			if _, err = salvageCycles(seed); err != nil {
				t.Logf("seed %d detects %s: %v", seed, name, err)
			}
		}
		if err == nil {
			t.Errorf("no seed detects %s", name)
		}
	}
}

// TestMutantsLostNewestSegment shows that the log of TestLostNewestSegment loses entries if Open accepts it.
func TestMutantsLostNewestSegment(t *testing.T) {
	defer mutant.Set("")
	withLostNewestSegment(t, func(what string, o wal.Options) {
		must(t, mutant.Set("ignore-newest"))
		if in, _ := mustOpen(t, o).Info(1); in.Last >= 80 {
			t.Errorf("%s: the mutant has lost no entry: %+v", what, in)
		}
		must(t, mutant.Set(""))
	})
}

// TestMutantsZerosBehind shows that the log of TestZerosBehindTheEnd is corrupt if zero-filling ignores the end of the
// records.
func TestMutantsZerosBehind(t *testing.T) {
	defer mutant.Set("")
	must(t, mutant.Set("zeros-behind"))
	synctest.Test(t, func(t *testing.T) {
		if _, err := wal.Open(writeBeforeZeros(t)); !errors.Is(err, wal.ErrCorrupt) {
			t.Errorf("Open returned %v after zeros were written over records, want %v", err, wal.ErrCorrupt)
		}
	})
}

// TestMutantsByName checks that a mutant that the exported SetMutant enables is detected too.
func TestMutantsByName(t *testing.T) {
	defer wal.SetMutant("")
	if wal.SetMutant("no-such") == nil {
		t.Error("an unknown mutant was accepted")
	}
	for _, m := range mutants {
		must(t, wal.SetMutant(m.name))
		wantDetected(t, m.what, m.seed)
	}
}

// TestMutantsLockSync counts the syncs during which nothing can be submitted.
func TestMutantsLockSync(t *testing.T) {
	defer mutant.Set("")
	for _, name := range []string{"", "locked-sync"} {
		must(t, mutant.Set(name))
		var l *wal.Log
		syncs, locked := 0, 0
		fsys := vfs.NewFaulty(vfs.NewMem(1), counted(vfs.OpDatasync, func(int) vfs.Fault {
			if l != nil { // nil during Open
				syncs++
				if wal.QueueLocked(l) {
					locked++
				}
			}
			return vfs.Fault{}
		}))
		opened := mustOpen(t, small(fsys, "/wal"))
		must(t, do(opened, entry(1, 1, 1, 10)))
		l = opened
		for i := range uint64(10) {
			must(t, do(opened, entry(1, i+2, 1, 10)))
		}
		want := 0
		if name != "" {
			want = syncs
		}
		if syncs < 10 || locked != want {
			t.Errorf("%q: nothing could be submitted during %d of %d syncs, want %d", name, locked, syncs, want)
		}
		must(t, l.Close())
	}
}

// TestMutantsShared shows that TestSharedPowerCut depends on each guarantee of shared segments.
func TestMutantsShared(t *testing.T) {
	defer mutant.Set("")
	for _, name := range []string{
		"share-no-dirsync", "reuse-shared", "punch-too-much", "pack-no-sync", "pack-no-dirsync", "open-reuses",
		"pack-moves",
	} {
		must(t, mutant.Set(name))
		err := cutSharingEverywhere(200) // stops at the first failure, which occurs with an early seed
		if err == nil {
			t.Errorf("no power cut detects %s", name)
		}
		t.Logf("%s: %v", name, err)
	}
}

// TestMutantsSharedGuarantees shows that each scenario of TestSharedGuarantees fails without its guarantee.
func TestMutantsSharedGuarantees(t *testing.T) {
	defer mutant.Set("")
	for name, scenario := range sharedGuarantees {
		must(t, mutant.Set(name))
		if scenario(t) == nil {
			t.Errorf("the scenario passes with %s", name)
		}
	}
}

// TestMutantsSortRaces shows that the scenarios of TestSortRaces fail without their guarantees.
func TestMutantsSortRaces(t *testing.T) {
	defer mutant.Set("")
	for name, scenario := range sortRaces {
		if bug, _, ok := strings.Cut(name, ":"); ok {
			if must(t, mutant.Set(bug)); runSortRace(t, scenario) == nil {
				t.Errorf("the scenario %q passes with its mutant", name)
			}
		}
	}
}

func TestMutantsNoDirectory(t *testing.T) {
	defer mutant.Set("")
	must(t, mutant.Set("no-directory"))
	if tableReadsAreBounded(t) == nil {
		t.Error("the scenario passes without the directory")
	}
}
