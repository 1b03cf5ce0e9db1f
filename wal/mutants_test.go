//go:build mutants

package wal_test

import (
	"testing"

	"dyno/wal"
	"dyno/wal/vfs"
)

// TestMutantsByName checks that a mutant enabled by name is detected like one enabled through Options. The crash tests
// of other packages rely on that.
func TestMutantsByName(t *testing.T) {
	defer wal.SetMutant("")
	if wal.SetMutant("no-such") == nil {
		t.Error("an unknown mutant was accepted")
	}
	for _, m := range mutants {
		must(t, wal.SetMutant(m.name))
		wantDetected(t, m.what, m.seed, unbroken)
	}
}

// TestMutantsLockSync counts the syncs during which nothing can be submitted.
func TestMutantsLockSync(t *testing.T) {
	defer wal.SetMutant("")
	for _, name := range []string{"", "locked-sync"} {
		must(t, wal.SetMutant(name))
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
	defer wal.SetMutant("")
	for _, name := range []string{
		"share-no-dirsync", "reuse-shared", "punch-too-much", "pack-no-sync", "pack-no-dirsync", "open-reuses",
		"pack-moves",
	} {
		must(t, wal.SetMutant(name))
		err := cutSharingEverywhere(200, unbroken) // stops at the first failure, which occurs with an early seed
		if err == nil {
			t.Errorf("no power cut detects %s", name)
		}
		t.Logf("%s: %v", name, err)
	}
}

// TestMutantsSharedGuarantees shows that each scenario of TestSharedGuarantees fails without its guarantee.
func TestMutantsSharedGuarantees(t *testing.T) {
	defer wal.SetMutant("")
	for name, scenario := range sharedGuarantees {
		must(t, wal.SetMutant(name))
		if scenario(t) == nil {
			t.Errorf("the scenario passes with %s", name)
		}
	}
}
