//go:build mutants

package partition

import (
	"maps"
	"slices"
	"testing"
	"unsafe"

	"dyno/internal/mutant"
)

// TestMutantsCopyReads counts the copies from the allocations of a read, and checks that the result does not alias the
// log's memory.
func TestMutantsCopyReads(t *testing.T) {
	defer func() {
		if err := mutant.Set(""); err != nil {
			t.Error(err)
		}
	}()
	l := newFakeLog(t, Config{})
	l.lead()
	l.put(plain(2))
	read := func() []byte {
		res, err := l.p.Read(ReadArgs{MaxBytes: 1 << 20})
		if err != nil || len(res.Batches) != 1 {
			t.Fatalf("%d batches, %v", len(res.Batches), err)
		}
		return res.Batches[0]
	}
	shared := unsafe.SliceData(read())
	plainly := testing.AllocsPerRun(100, func() { read() })
	for _, c := range []struct {
		name   string
		copies float64
	}{{"copy-reads", 1}, {"copy-reads:3", 3}} {
		if err := mutant.Set(c.name); err != nil {
			t.Fatal(err)
		}
		if unsafe.SliceData(read()) == shared {
			t.Errorf("%s: the result aliases the log's memory", c.name)
		}
		if n := testing.AllocsPerRun(100, func() { read() }) - plainly; n != c.copies {
			t.Errorf("%s: %v more allocations, want %v", c.name, n, c.copies)
		}
	}
	if mutant.Set("copy-reads:0") == nil || mutant.Set("allocate:2") == nil {
		t.Error("an invalid size was accepted")
	}
}

// TestMutantsOfTransactions removes one guarantee of transactions or of compaction at a time.
func TestMutantsOfTransactions(t *testing.T) {
	defer func() { _ = mutant.Set("") }()
	for _, name := range []string{
		"zombie-writes", "unverified", "late-marker", "show-aborted", "show-open", "clean-open", "clean-aborted",
		"drop-tombstones",
	} {
		if err := mutant.Set(name); err != nil {
			t.Fatal(err)
		}
		err := runTransactionCases(t, false)
		if err == nil {
			err = runHistories(t, 25)
		}
		if t.Logf("%s: %v", name, err); err == nil {
			t.Errorf("the tests pass with the mutant %s", name)
		}
	}
}

// TestMutantsOfSteps removes one guarantee of compaction in steps at a time.
func TestMutantsOfSteps(t *testing.T) {
	defer func() { _ = mutant.Set("") }()
	for _, name := range []string{
		"clean-open", "clean-aborted", "drop-tombstones", "keep-deleted", "forget-garbage", "widen-round",
		"restart-round", "no-rest", "serve-hollow", "free-originals", "lazy-aborted", "sketch-forgets",
		"sketch-deleted",
	} {
		if err := mutant.Set(name); err != nil {
			t.Fatal(err)
		}
		err := runAllSteps(t, steppedSeeds)
		for _, name := range slices.Sorted(maps.Keys(roundCases)) {
			if err == nil {
				err = roundCases[name](t)
			}
		}
		if t.Logf("%s: %v", name, err); err == nil {
			t.Errorf("the tests pass with the mutant %s", name)
		}
	}
}
