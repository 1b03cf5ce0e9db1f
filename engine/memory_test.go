package engine

import (
	"testing"
)

// TestMemoryTrimmer: a quiet time has the lists emptied and then frees memory, once, and
// again only after something happened.
func TestMemoryTrimmer(t *testing.T) {
	var shed, freed int
	r := memoryTrimmer{trimLists: func() { shed++ }, free: func() {
		if freed++; freed > shed {
			t.Errorf("memory is freed before the lists are empty")
		}
	}}
	looks := func(n int, appends uint64, wantShed, wantFreed int) {
		t.Helper()
		for range n {
			r.check(appends)
		}
		if shed != wantShed || freed != wantFreed {
			t.Errorf("shed %d and freed %d times, want %d and %d", shed, freed, wantShed, wantFreed)
		}
	}
	looks(1+trimRounds-1, 5, 0, 0)
	looks(1, 5, 1, 0)
	looks(1, 5, 1, 1)
	looks(10*trimRounds, 5, 1, 1)
	looks(1+trimRounds-1, 6, 1, 1)
	looks(1, 7, 1, 1)
	looks(trimRounds, 7, 2, 1)
	looks(1, 8, 2, 1)
	looks(trimRounds+1, 8, 3, 2)
}
