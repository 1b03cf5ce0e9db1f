//go:build mutants

package mutant_test

import (
	"os/exec"
	"path"
	"strings"
	"testing"

	"dyno/internal/mutant"
	"dyno/internal/slowdown"
)

// Each listed mutant must exist in a package of the name that it gives.
func TestMutantsAreKnown(t *testing.T) {
	defer mutant.Set("")
	for _, m := range slowdown.All {
		name := m.Name
		if m.Size != "" {
			name += ":2"
		}
		if err := mutant.SetIn(path.Base(m.Package), name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The variable that --mutant sets must enable a mutant. The linker would silently ignore a misspelt variable.
func TestMutantsAreLinked(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "test", "-tags", slowdown.Tag, "-vet=off", "-run", "^$",
		"-ldflags", "-X "+slowdown.Package+".linked=no-such", "dyno/wal").CombinedOutput()
	if want := `unknown mutant "no-such"`; err == nil || !strings.Contains(string(out), want) {
		t.Errorf("a program that was linked with an unknown mutant returned %v, want %q in:\n%s", err, want, out)
	}
}
