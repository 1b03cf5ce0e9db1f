//go:build mutants

package mutant_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dyno/engine/coordinator"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/mutant"
	"dyno/internal/slowdown"
	"dyno/wal"
)

// symbol matches the names of this package, and of the functions and variables that only hooks use. A binary ends each
// name with a zero byte, and also lists the functions that were inlined.
var symbol = regexp.MustCompile(`dyno/(engine|wal|internal)[\w/.()*]*[mM]utant[\w/.()*]*\x00`)

// secretNames returns the names of the mutants that a binary has no other reason to contain. It omits ordinary words,
// and the names that --mutant offers.
func secretNames() []string {
	return slices.DeleteFunc(mutant.Names(), func(name string) bool {
		return !strings.Contains(name, "-") ||
			slices.ContainsFunc(slowdown.All, func(m slowdown.Slowdown) bool { return m.Name == name })
	})
}

// traces returns the symbols and the names of mutants that a binary contains.
func traces(t *testing.T, path string) (symbols, names []string) {
	t.Helper()
	binary, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range symbol.FindAll(binary, -1) {
		// The line tables can name On and its file although no instruction of On is left. A call of On that remains is
		// still found, because it needs the symbol of the mutant's variable.
		name := string(s[:len(s)-1])
		if name != "dyno/internal/mutant.(*Mutant).On" && !strings.HasSuffix(name, ".go") {
			symbols = append(symbols, name)
		}
	}
	return symbols, slices.DeleteFunc(secretNames(), func(name string) bool {
		return !bytes.Contains(binary, []byte(name))
	})
}

// TestMutantsAreNotReleased builds dyno without the tag, and searches the binary for mutants. The same search must find
// the mutants in the test's own binary, which has the tag.
func TestMutantsAreNotReleased(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	symbols, names := traces(t, self)
	for _, want := range []string{"dyno/internal/mutant.SetIn", "dyno/wal.SetMutant"} {
		if !slices.Contains(symbols, want) {
			t.Errorf("the search misses %s in a binary with mutants; it finds %q", want, symbols)
		}
	}
	if want := secretNames(); len(names) == 0 || !slices.Equal(names, want) {
		t.Errorf("the search finds the names %q in a binary with mutants, want %q", names, want)
	}

	dyno := filepath.Join(t.TempDir(), "dyno")
	build := exec.CommandContext(t.Context(), "go", "build", "-tags=", "-buildvcs=false", "-o", dyno, "dyno/cmd/dyno")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	if symbols, names := traces(t, dyno); len(symbols)+len(names) > 0 {
		t.Errorf("dyno contains the symbols %q and the names %q, want no mutant; if a hook was not inlined, move it "+
			"out of its closure", symbols, names)
	}
}

// The exported SetMutant of a package switches only the mutants of that package.
func TestMutantsOfOnePackage(t *testing.T) {
	defer mutant.Set("")
	const foreign = "no-fencing"
	for spec, c := range map[string]struct {
		set  func(string) error
		want *mutant.Mutant
	}{
		"no-sync":      {wal.SetMutant, mutant.NoSync},
		"early-ack":    {replica.SetMutant, mutant.EarlyAck},
		"linger:1":     {multiraft.SetMutant, mutant.Linger},
		"copy-reads":   {partition.SetMutant, mutant.CopyReads},
		"forget-level": {metadata.SetMutant, mutant.ForgetLevel},
		"zombies":      {coordinator.SetMutant, mutant.Zombies},
		"delay:1":      {kafka.SetMutant, mutant.Delay},
	} {
		if err := mutant.Set(foreign); err != nil {
			t.Fatal(err)
		}
		if err := c.set(spec); err != nil || !c.want.On() {
			t.Errorf("SetMutant(%q) did not enable the mutant: %v", spec, err)
		}
		if err := c.set(""); err != nil || c.want.On() {
			t.Errorf(`SetMutant("") did not disable %s: %v`, spec, err)
		}
		if c.set(foreign) == nil || !mutant.NoFencing.On() {
			t.Errorf("the package of %s accepted or disabled %s, a mutant of another package", spec, foreign)
		}
	}
}
