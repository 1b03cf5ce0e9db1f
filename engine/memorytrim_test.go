package engine

import (
	"testing"
)

// TestMemoryTrimmer checks that an idle period first trims the free lists and then releases memory. This happens once,
// and repeats only after new activity.
func TestMemoryTrimmer(t *testing.T) {
	var trimmed, freed int
	r := memoryTrimmer{trimLists: func() { trimmed++ }, free: func() {
		freed++
		if freed > trimmed {
			t.Errorf("memory is freed before the lists are empty")
		}
	}}
	check := func(n int, appends uint64, wantTrimmed, wantFreed int) {
		t.Helper()
		for range n {
			r.check(appends)
		}
		if trimmed != wantTrimmed || freed != wantFreed {
			t.Errorf("trimmed %d and freed %d times, want %d and %d", trimmed, freed, wantTrimmed, wantFreed)
		}
	}
	check(1+trimRounds-1, 5, 0, 0)
	check(1, 5, 1, 0)
	check(1, 5, 1, 1)
	check(10*trimRounds, 5, 1, 1)
	check(1+trimRounds-1, 6, 1, 1)
	check(1, 7, 1, 1)
	check(trimRounds, 7, 2, 1)
	check(1, 8, 2, 1)
	check(trimRounds+1, 8, 3, 2)
}
