//go:build mutants

package mutant

import (
	"slices"
	"testing"
)

// enabled returns the names of the enabled mutants.
func enabled() (names []string) {
	for _, m := range all {
		if m.On() {
			names = append(names, m.name)
		}
	}
	return names
}

// Each name enables one mutant and disables the previous mutant.
func TestMutantsAreSetByName(t *testing.T) {
	defer Set("")
	for i, name := range Names() {
		spec := name
		if all[i].unit != unsized {
			spec += ":7"
		}
		if err := Set(spec); err != nil || !all[i].On() || len(enabled()) != 1 {
			t.Errorf("Set(%q) returned %v and left %q enabled, want only %s", spec, err, enabled(), name)
		}
	}
	if err := Set(""); err != nil || enabled() != nil {
		t.Errorf(`Set("") returned %v and left %q enabled, want no mutant`, err, enabled())
	}
}

func TestMutantsRejectBadSpecs(t *testing.T) {
	defer Set("")
	if err := Set("linger:7"); err != nil {
		t.Fatal(err)
	}
	for _, spec := range []string{
		"no-such", ":1", "no-sync:1", "no-sync:", "linger", "linger:0", "spin-batch:x", "copy-reads:", "copy-reads:-1",
	} {
		if err := Set(spec); err == nil || !slices.Equal(enabled(), []string{"linger"}) || Linger.Size() != 7 {
			t.Errorf("Set(%q) returned %v and left %q enabled, want an error and no change", spec, err, enabled())
		}
	}
}

func TestMutantsDoNotAllocate(t *testing.T) {
	if n := testing.AllocsPerRun(100, func() { NoSync.On() }); n != 0 {
		t.Errorf("a disabled hook makes %v allocations, want 0", n)
	}
}
